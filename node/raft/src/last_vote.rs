//! The vote of a node that is about to have none.
//!
//! For: electing a leader when the one before has ended in the middle of a change of voters.
//! Not here: the change (`membership`), any other vote (openraft).
//!
//! A change has two entries: a joint one, under which the old and the new voters each need a majority, and the last one, which
//! names the new ones alone. If that has reached only the node that loses its vote, the others still need that vote, and would
//! never get it, since their logs are shorter. Raft has such a node stand itself (Ongaro's thesis, section 4.2.2); openraft 0.9
//! lets only voters stand. So it votes for them although it has more.
//!
//! That loses nothing. The joint entry was agreed before the last one was written, and a candidate that has it needs a majority
//! of the new voters too, where everything is that was agreed since.

use openraft::raft::VoteRequest;

use super::log_store::LogReader;
use super::types::Raft;

/// The request as this node's Raft is to judge it: if the candidate has the joint entry of a change that takes this node's vote,
/// with a log as long as this node's.
pub(super) async fn as_judged(
    raft: &Raft,
    log: &LogReader,
    me: u64,
    mut request: VoteRequest<u64>,
) -> VoteRequest<u64> {
    let joint = raft.with_raft_state(move |state| {
        let (agreed, latest) = (state.membership_state.committed(), state.membership_state.effective());
        let is_dismissed = agreed.voter_ids().any(|id| id == me) && latest.voter_ids().all(|id| id != me);
        agreed.log_id().filter(|_| is_dismissed)
    });
    if let (Ok(Some(joint)), Some(last)) = (joint.await, request.last_log_id)
        && last.index >= joint.index
        // These leaders had it. One of a later term need not: it may have been elected before that was agreed.
        && (last.leader_id == joint.leader_id || log.has_entry_of(last.leader_id, joint.index))
    {
        request.last_log_id = log.last();
    }
    request
}
