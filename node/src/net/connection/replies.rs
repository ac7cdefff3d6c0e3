//! From a batch that has run to its replies in the output buffer.
//!
//! For: waiting for what it depends on, and learning from its replies how long the next one may be.
//! Not here: running it (`take`), what it waits for (`dispatch::finish`), writing (`talk`).

use super::{After, BATCH_COMMANDS, Connection, Taken};
use crate::env::Tick;
use crate::executor::worker_number;
use crate::net::measure::note_late;
use crate::net::portion::PORTION_BYTES_MIN;

/// A batch may have so many times the commands of the one before.
const GROWTH: usize = 4;
/// What the short strings among its replies may take, as far as the batch before tells. They are copied, or count as if they
/// were: all of that at once, when they are put together.
const BATCH_COPIED_BYTES: usize = 2 << 20;

impl Connection {
    /// Moves the replies of a batch to the output buffer, if it is all of the input and nothing has to be waited for or
    /// put together; else false, with nothing done.
    pub(super) fn answer_at_once(&mut self, taken: &Taken) -> bool {
        let is_done = matches!(taken.after, After::Continue)
            && taken.consumed == self.input.len()
            && (self.batch.is_short() || self.batch.is_plain() && !self.batch.has_published())
            && self.batch.is_settled(&self.node, taken.done_at);
        if is_done {
            self.batch.count_looks(&self.node);
            self.take_plain_replies();
            self.input.clear();
        }
        is_done
    }

    fn take_plain_replies(&mut self) {
        self.session.written.add_batch(&self.node, &self.batch);
        if !self.batch.is_short() {
            let stats = self.node.stats.of(worker_number());
            for (command, reply) in self.batch.plain_errors() {
                stats.add_error_reply(reply);
                self.batch.count_error(command, &stats.commands);
            }
        }
        let earlier = self.output.len();
        if earlier == 0 {
            std::mem::swap(&mut self.output, self.batch.plain_mut());
        } else {
            self.output.append(self.batch.plain_mut());
        }
        self.batch.forget_replies();
        self.pace(earlier);
    }

    /// Waits for what the batch depends on, whose requests are in `input`, and moves its replies to the output
    /// buffer. `done_at`: a look at the clock after the last of it was executed. False if those are only the first ones,
    /// since other nodes answer so much: they are to be written before this is called again. A single command is whole.
    pub(in crate::net) async fn answer_batch(&mut self, input: &[u8], done_at: Tick) -> bool {
        let mut deadline = done_at + self.node.config().limits.patience(input.len());
        let is_settled = self.batch.is_settled(&self.node, done_at);
        self.has_waited = !is_settled || self.batch.has_tasks() || self.batch.has_published();
        if self.has_waited {
            self.fit_buffers();
            let waiting = self.node.portions.wait();
            let for_memory = self
                .node
                .puts_writes_off()
                .then(|| self.node.clients.intake.note_wait(input.len() / self.batch.len().max(1), done_at));
            let ticket = std::mem::take(&mut self.has_rested)
                .then(|| self.node.rounds.join_batch(&self.node, self.batch.len(), input.len()));
            // Boxed, or the task of each connection would take 3 KB more.
            deadline =
                Box::pin(self.batch.finish_part(&self.node, input, deadline, self.node.portion())).await;
            drop((waiting, for_memory));
            ticket.iter().for_each(|ticket| self.node.rounds.leave(ticket));
            self.note_reads();
            if self.batch.is_unfinished() {
                // What does not fit a portion is forwarded again for each.
                self.commands_max = self.commands_max.min(self.batch.len()).div_ceil(2);
                self.take_replies(input, deadline).await;
                return false;
            }
            let client = &self.place.client;
            let whose = || (client.address.to_string(), client.name());
            note_late(&self.node, &self.batch, input, whose, |id, took| self.count_call(id, Some(took)));
        }
        self.batch.count_looks(&self.node);
        if self.batch.is_plain() {
            self.take_plain_replies();
        } else {
            let earlier = self.output.len();
            self.take_replies(input, deadline).await;
            if !self.batch.has_parts() {
                self.pace(earlier);
            }
        }
        true
    }

    async fn take_replies(&mut self, input: &[u8], deadline: Tick) {
        let mut repeated = self.batch.repeat(&self.node, input, deadline).await;
        self.session.written.add_batch(&self.node, &self.batch);
        self.widen_output_for_batch();
        let stats = self.node.stats.of(worker_number());
        self.batch.assemble_telling(
            &mut self.output,
            |command| repeated.remove(&command),
            |command, reply| {
                stats.add_error_reply(reply);
                self.batch.count_error(command, &stats.commands);
            },
        );
        self.batch.forget_replies();
    }

    /// How many commands the next batch may have: more than the last, unless their replies were large. A single request
    /// tells nothing of the pipeline that follows it. So many `earlier` bytes of the output buffer are none of them.
    fn pace(&mut self, earlier: usize) {
        let (is_single, bytes) =
            (self.batch.len() == 1 && self.commands_max > 1, self.output.len() - earlier);
        self.reply_bytes = bytes / self.batch.len().max(1);
        self.commands_max = (self.commands_max * GROWTH).min(BATCH_COMMANDS);
        if bytes >= PORTION_BYTES_MIN && !is_single {
            let fitting = |most: usize, bytes: usize| most / (bytes / self.batch.len().max(1)).max(1);
            let copied = fitting(BATCH_COPIED_BYTES, self.output.short_bytes());
            self.commands_max = fitting(self.node.portion(), bytes).min(copied).clamp(1, self.commands_max);
        }
    }
}
