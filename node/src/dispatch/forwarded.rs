//! What other nodes send.
//!
//! For: running a forwarded request, and telling which commands of Korum's own name their partition themselves.
//! Not here: the connection that they come on (`net::forward`), who listens at this node (`publish`).

use korum_protocol::command::{CommandId, CommandSpec, Flags, ResolveError};
use korum_protocol::map::{PartitionId, View};
use korum_protocol::placement::slot::SLOTS;
use korum_protocol::resp::Args;

use super::batch::Batch;
use super::caller::Caller;
use super::parts::{Into, TaskRequest};
use super::{brief, sizes, vacant};
use crate::admin::load::Load;
use crate::admin::{metrics, notable};
use crate::command::korum;
use crate::command::script::answer_peer;
use crate::node::Node;

impl Batch {
    /// Runs a request that another node forwards: nothing but keys, parts of whole-cluster commands, and
    /// what this node tells of itself.
    pub fn run_forwarded(
        &mut self,
        node: &Node,
        view: &View,
        spec: &Result<&'static CommandSpec, ResolveError>,
        args: &Args<'_>,
        caller: Caller,
    ) {
        let spec = match spec {
            Ok(spec) => *spec,
            Err(error) => return self.reply(caller.version).error_bytes(&error.clone().reply()),
        };
        if spec.id == CommandId::KorumScript {
            return answer_peer(args, &node.scripts, &mut self.reply(caller.version));
        }
        match spec.id {
            CommandId::Info => return sizes::tell_sums(node, view, caller, &mut self.reply(caller.version)),
            CommandId::KorumVacant => return vacant::tell(node, args, &mut self.reply(caller.version)),
            CommandId::KorumLoad => {
                return korum::load(*args, || Load::of(node), &mut self.reply(caller.version));
            }
            CommandId::KorumHotkeys => {
                return notable::write(
                    &node.stats.hot_keys(node.clock().now()),
                    &mut self.reply(caller.version),
                );
            }
            CommandId::KorumMetrics => {
                let page = metrics::page(&metrics::Figures::of(node));
                return self.reply(caller.version).bulk(page.as_bytes());
            }
            _ => {}
        }
        if let Some(id) = internal_partition(view, spec, args) {
            let Some(id) = id else { return self.reply(caller.version).error("ERR no such partition") };
            match brief::take(node, spec.id, args) && self.execute(node, id, spec, args, caller, Into::Out) {
                true => {}
                false if self.wants_turn() => self.postpone(spec, id, TaskRequest::Whole, false),
                false => self.hand_back(),
            }
        } else if spec.flags.contains(Flags::PUBSUB) {
            self.run_told(node, view, spec, args, caller);
        } else if !self.run(node, view, spec, args, caller) {
            self.reply(caller.version).error("ERR only commands with keys are forwarded");
        }
    }
}

/// Commands of Korum's own whose argument 2 is a slot, and whose reply is that of a whole command.
pub(super) fn is_unit(id: CommandId) -> bool {
    matches!(
        id,
        CommandId::KorumExec
            | CommandId::KorumExecRo
            | CommandId::KorumWatch
            | CommandId::KorumReady
            | CommandId::KorumEval
            | CommandId::KorumEvalRo
            | CommandId::KorumFCall
            | CommandId::KorumFCallRo
            | CommandId::KorumLibraries
            | CommandId::KorumChangeLibraries
    )
}

/// The partition that a command of Korum's own names; `None` for any other command, `Some(None)` if there is none such.
fn internal_partition(view: &View, spec: &CommandSpec, args: &Args<'_>) -> Option<Option<PartitionId>> {
    let number = || std::str::from_utf8(args.get(2)?).ok()?.parse::<u16>().ok();
    match spec.id {
        CommandId::KorumPart | CommandId::KorumClear | CommandId::KorumExport => {
            Some(number().filter(|&id| u32::from(id) < view.map.partitions))
        }
        id if is_unit(id) => {
            Some(number().filter(|&slot| slot < SLOTS).map(|slot| view.partition_of_slot(slot)))
        }
        _ => None,
    }
}
