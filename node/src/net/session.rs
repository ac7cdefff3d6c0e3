//! What a connection remembers between its commands.
//!
//! For: the state that `HELLO`, `AUTH`, `CLIENT`, `READONLY` and kin change, and that the dispatcher reads.
//! Not here: the socket and its buffers (`connection`), what other connections may see (`clients`).

use std::sync::Arc;

use korum_protocol::acl::{User, Users};
use korum_protocol::id::Epoch;
use korum_protocol::resp::ProtocolVersion;

use crate::acl::Gate;
use crate::command::tracking;
use crate::config::Consistency;
use crate::dispatch::caller::Spared;
use crate::dispatch::transaction::Transaction;
use crate::dispatch::written::Written;
use crate::dispatch::{Caller, Port};

/// Which of the two client-facing ports a connection came through.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum PortKind {
    /// Behaves as one Redis: keys that live elsewhere are forwarded.
    Client,
    /// Behaves as a node of Redis Cluster: keys that live elsewhere are redirected.
    Cluster,
}

/// Whether replies are sent (`CLIENT REPLY`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ReplyMode {
    /// They are.
    #[default]
    On,
    /// They are not, until `CLIENT REPLY ON`.
    Off,
    /// Not for this command, nor for the next one.
    SkipNext,
    /// Not for this command.
    Skip,
}

/// One connection's state. Owned by its task; no one else reads it.
#[derive(Clone, Debug)]
pub struct Session {
    /// Its id in the registry.
    pub id: u64,
    /// The port it came through.
    pub port: PortKind,
    /// It speaks TLS, and so it is told ports for that.
    pub with_tls: bool,
    /// The RESP version of its replies.
    pub version: ProtocolVersion,
    /// It gave the password, or none is asked for.
    pub authenticated: bool,
    /// Its user may not do everything: each command is checked.
    pub is_restricted: bool,
    user: Arc<User>,
    /// All users, when it looked last.
    users: Arc<Users>,
    /// It may read from replicas.
    pub readonly: bool,
    /// The next command was redirected here by `ASK`.
    pub asking: bool,
    /// Whether replies are sent.
    pub reply_mode: ReplyMode,
    /// Its reads do not count as uses for eviction.
    pub no_touch: bool,
    /// The database that it has chosen.
    pub database: u8,
    /// What its writes wait for; `None`: what the node's settings say.
    pub consistency: Option<Consistency>,
    /// What it has written with the weaker promise.
    pub written: Written,
    /// What it has queued since `MULTI`, and what it watches.
    pub transaction: Transaction,
    /// `EXEC` runs: its reply is not finished.
    pub is_executing: bool,
    /// The reply to the command that runs consists of confirmations and messages, which `CLIENT REPLY` does not swallow.
    pub is_pushing: bool,
    /// It keeps what it reads, and is told of changes.
    pub tracking: Option<tracking::Options>,
    /// Close it once what was written so far is sent.
    pub closing: bool,
}

impl Session {
    /// A fresh connection.
    #[must_use]
    pub fn new(id: u64, port: PortKind, gate: &Gate) -> Self {
        let user = gate.users.default_user();
        Self {
            id,
            port,
            with_tls: false,
            version: ProtocolVersion::Resp2,
            authenticated: gate.is_open(),
            is_restricted: !user.rules.allow_everything(),
            user: Arc::clone(user),
            users: Arc::clone(&gate.users),
            readonly: false,
            asking: false,
            reply_mode: ReplyMode::On,
            no_touch: false,
            database: 0,
            consistency: None,
            written: Written::default(),
            transaction: Transaction::default(),
            is_executing: false,
            is_pushing: false,
            tracking: None,
            closing: false,
        }
    }

    /// On which terms it asks at this moment; `default` is what writes wait for unless it was told.
    #[must_use]
    pub fn caller(&self, default: Consistency) -> Caller {
        Caller {
            port: match self.port {
                PortKind::Client => Port::Client,
                PortKind::Cluster => Port::Cluster,
            },
            with_tls: self.with_tls,
            version: self.version,
            is_strong: self.consistency.unwrap_or(default) == Consistency::Strong,
            reads_copies: self.readonly && self.port == PortKind::Cluster,
            marks_access: !self.no_touch,
            database: self.database,
            user: if self.is_restricted { self.user.since } else { Epoch(0) },
            spared: self.tracking.filter(|it| it.no_loop).map(|_| Spared { node: None, client: self.id }),
        }
    }

    /// Call after each command: whether its reply has to be thrown away.
    pub fn end_command(&mut self) -> bool {
        let is_pushing = std::mem::take(&mut self.is_pushing);
        self.reply_mode = match self.reply_mode {
            ReplyMode::On => return false,
            ReplyMode::Off => ReplyMode::Off,
            ReplyMode::SkipNext => ReplyMode::Skip,
            ReplyMode::Skip => ReplyMode::On,
        };
        !is_pushing
    }

    /// Back to a fresh connection, as `RESET` does.
    pub fn reset(&mut self, gate: &Gate) {
        let written = std::mem::take(&mut self.written);
        *self = Self { with_tls: self.with_tls, written, ..Self::new(self.id, self.port, gate) };
    }

    /// Who it is.
    #[must_use]
    pub fn user(&self) -> &Arc<User> {
        &self.user
    }

    /// All users, as far as it knows.
    #[must_use]
    pub fn users(&self) -> &Users {
        &self.users
    }

    /// It gave a user's name and password.
    pub fn log_in(&mut self, user: &Arc<User>) {
        self.authenticated = true;
        self.become_user(user);
    }

    fn become_user(&mut self, user: &Arc<User>) {
        (self.user, self.is_restricted) = (Arc::clone(user), !user.rules.allow_everything());
    }

    /// Takes over the rights that its user has now. False if there is no such user any more, or unless it `goes_on`
    /// from the old rights to the new.
    #[inline]
    pub fn keep_up(&mut self, users: &Arc<Users>, goes_on: impl FnOnce(&User, &User) -> bool) -> bool {
        Arc::ptr_eq(users, &self.users) || self.look_up(users, goes_on)
    }

    #[cold]
    fn look_up(&mut self, users: &Arc<Users>, goes_on: impl FnOnce(&User, &User) -> bool) -> bool {
        let Some(user) = users.get(&self.user.name).filter(|user| user.created == self.user.created) else {
            return false;
        };
        if user.since != self.user.since {
            if !goes_on(&self.user, user) {
                return false;
            }
            self.become_user(user);
            // What was queued was checked by the old rules.
            self.transaction.fail();
        }
        self.users = Arc::clone(users);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl::gate::testing::gate;

    #[test]
    fn skip_silences_itself_and_the_next_command_only() {
        let mut session = Session::new(1, PortKind::Client, &gate("", &[]));
        session.reply_mode = ReplyMode::SkipNext;
        let muted: Vec<bool> = (0..3).map(|_| session.end_command()).collect();
        assert_eq!(muted, [true, true, false]);
    }
}
