//! A change of voters is cut short when its last entry has reached only the node that loses its vote by it.

use openraft::raft::{AppendEntriesRequest, VoteRequest};
use openraft::{EntryPayload, LeaderId};

use super::super::message::{Reply, Request, decode, encode};
use super::super::types::{Entry, LogId, Vote};
use super::cluster::{ids, three};
use super::*;

/// Does this request carry an entry by which `node` does not vote?
pub(super) fn dismisses(request: &[u8], node: NodeId) -> bool {
    let Ok(Request::Append(append)) = decode(request) else { return false };
    append.entries.iter().any(|entry| {
        matches!(&entry.payload, EntryPayload::Membership(members) if members.voter_ids().all(|id| id != node.0))
    })
}

/// `leader` takes the vote from `dismissed` and stops, when nobody else has heard the end of that.
async fn cut_short(net: &Net, leader: &Consensus, dismissed: &Consensus) {
    let mut goal = leader.voters().voters;
    goal.remove(&dismissed.me);
    *net.dismissed_in_secret.lock().unwrap() = Some(dismissed.me);
    let mut metrics = dismissed.metrics.clone();
    let has_heard =
        metrics.wait_for(|metrics| metrics.membership_config.voter_ids().map(NodeId).eq(goal.clone()));
    tokio::select! {
        result = leader.set_voters(goal.clone()) => panic!("it has ended, with {result:?}"),
        heard = timeout(SOON, has_heard) => drop(heard.expect("it hears of it").expect("Raft runs")),
    }
    leader.shutdown().await;
    *net.dismissed_in_secret.lock().unwrap() = None;
}

/// Three nodes of which the first leads, and has given its vote up.
async fn two_voters(net: &Arc<Net>, home: &Path) -> [Arc<Consensus>; 3] {
    let nodes = three(net, home).await;
    nodes[0].set_voters(ids([2, 3])).await.expect("are voters");
    nodes
}

/// The node that was losing its vote, when all others have stopped; and the joint entry of that change.
async fn dismissed_and_alone(home: &Path) -> (Arc<Consensus>, LogId) {
    let net = Arc::default();
    let [one, two, three] = two_voters(&net, home).await;
    cut_short(&net, &one, &three).await;
    two.shutdown().await;
    (three, two.log.last().expect("it has a log"))
}

/// Does `voter` vote for a candidate of a later term whose log ends so?
async fn votes_for(voter: &Consensus, last: LogId) -> bool {
    let request = VoteRequest::new(Vote::new(voter.term() + 10, 2), Some(last));
    let reply = decode(&voter.handle(encode(&Request::Vote(request))).await);
    matches!(reply, Ok(Reply::Vote(reply)) if reply.vote_granted)
}

async fn until_it_votes_for(voter: &Consensus, last: LogId) {
    let deadline = Instant::now() + SOON;
    while !votes_for(voter, last).await {
        assert!(Instant::now() < deadline, "the old leader's lease has long run out");
        sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn the_two_that_a_drained_leader_leaves_elect_another() {
    let (home, net) = (TempDir::new().unwrap(), Arc::default());
    let [one, two, three] = two_voters(&net, home.path()).await;
    cut_short(&net, &one, &three).await;
    assert!(three.last_entry() > two.last_entry());
    propose_somewhere(&[&two], setting("after", "1"), SOON).await;
    two.set_voters(ids([2])).await.expect("the change is ended");
    until_view(&three, "what was agreed since", |view| view.map.settings.contains_key("after")).await;
}

#[tokio::test]
async fn three_of_four_elect_another_while_one_of_them_is_replaced() {
    let (home, net) = (TempDir::new().unwrap(), Arc::default());
    let [one, two, three] = three(&net, home.path()).await;
    let four = start(&net, home.path(), 4).await;
    one.add_learner(NodeId(4), address_of(NodeId(4))).await.expect("is added");
    one.set_voters(ids([1, 2, 3, 4])).await.expect("are voters");
    cut_short(&net, &one, &two).await;
    propose_somewhere(&[&three, &four], setting("after", "1"), SOON).await;
}

#[tokio::test]
async fn a_leader_that_ended_while_it_handed_the_only_vote_over_gives_it_when_it_is_back() {
    let (home, net) = (TempDir::new().unwrap(), Arc::default());
    let [one, two, _three] = three(&net, home.path()).await;
    one.set_voters(ids([1, 2])).await.expect("are voters");
    cut_short(&net, &one, &one).await;
    let (term, mut metrics) = (two.term(), two.metrics.clone());
    let stands = timeout(SOON, metrics.wait_for(|metrics| metrics.current_term > term)).await;
    drop(stands.expect("it stands for election").expect("Raft runs"));
    let _one = start(&net, home.path(), 1).await;
    propose_somewhere(&[&two], setting("after", "1"), SOON).await;
}

#[tokio::test]
async fn the_last_vote_is_only_for_who_has_the_beginning_of_the_change() {
    let home = TempDir::new().unwrap();
    let (three, joint) = dismissed_and_alone(home.path()).await;
    until_it_votes_for(&three, joint).await;
    assert!(!votes_for(&three, LogId::new(joint.leader_id, joint.index - 1)).await, "its log ends before");
    assert!(
        !votes_for(&three, LogId::new(LeaderId::new(0, 2), joint.index)).await,
        "it has another entry there"
    );
    assert!(votes_for(&three, joint).await);
}

#[tokio::test]
async fn the_last_vote_is_also_for_who_has_more_of_the_leader_that_began_the_change() {
    let home = TempDir::new().unwrap();
    let (three, joint) = dismissed_and_alone(home.path()).await;
    let last = three.log.last().expect("it has a log");
    let later = Vote::new_committed(three.term() + 1, 2);
    let blank = Entry { log_id: LogId::new(later.leader_id, last.index + 1), payload: EntryPayload::Blank };
    let entries = vec![blank];
    let append = AppendEntriesRequest { vote: later, prev_log_id: Some(last), entries, leader_commit: None };
    three.handle(encode(&Request::Append(append))).await;
    assert!(three.log.last() > Some(last));
    until_it_votes_for(&three, LogId::new(joint.leader_id, last.index + 1)).await;
}
