//! The check of each command against the rights of the connection's user, and what follows when
//! those change.
//!
//! The gate's table may lag. Reads and writes are checked again on their view or in apply, so only
//! what the node executes itself, and each refusal, waits for the newest table.

use bytes::Bytes;
use kelp_raft::OperationRef;
use kelp_raft::access::check_operation;
use kelp_redis::acl::{Action, KeyAccess, MissingRight, Rights, is_free};
use kelp_redis::command::{Command, Group, Property};
use kelp_redis::route::{ConnectionCommand, NodeCommand, Route};
use kelp_redis::table::{Flag, Handler};
use kelp_redis::{Error, Result};

use super::Session;
use crate::access::{RightsCheck, Verdict};
use crate::ports::redis_port::answer::{FULL, NO_LOGIN, refusal_error};
use crate::ports::redis_port::clients::Interrupt;
use crate::ports::redis_port::state::Queued;

impl Session {
    /// Whether the command is allowed, judging by its first argument. If not, `check` decides.
    #[inline]
    pub(super) fn is_surely_allowed(&self, command: &Command, first_argument: &[u8]) -> bool {
        !runs_on_node(command)
            && self.gate.counted_user().is_some_and(|user| {
                user.rights
                    .surely_allow_in(self.database, command, first_argument)
            })
    }

    /// Decides on a command of the right arity, and logs in if it says so. `None`: it must be
    /// presented again.
    pub(super) fn check(&mut self, command: &Command, arguments: &[Bytes]) -> Option<Result<()>> {
        match command.route {
            Route::Node(NodeCommand::Connection(ConnectionCommand::Auth)) => {
                return self.check_auth(&arguments[1..]);
            }
            Route::Node(NodeCommand::Connection(ConnectionCommand::Hello)) => {
                return self.check_hello(&arguments[1..]);
            }
            _ if command.has(Flag::NoAuth) => return Some(Ok(())),
            _ => {}
        }
        let (transaction, database) = (&self.transaction, self.database);
        let verdict = self.gate.decide(|rights| {
            rights.check_in(
                transaction.selected().unwrap_or(database),
                command,
                arguments,
            )?;
            let mut checked = if transaction.is_open() {
                RightsCheck::Repeated
            } else {
                last_check(command)
            };
            if command.is_exec() {
                let mut database = database;
                for Queued {
                    command, arguments, ..
                } in transaction.queued()
                {
                    rights.check_in(database, command, arguments)?;
                    database = command.selected_database(arguments).unwrap_or(database);
                    checked = checked.max(last_check(command));
                }
            }
            Ok(checked)
        });
        if self.waits_for_rights(&verdict) {
            return None;
        }
        self.outcome_of(verdict)
    }

    pub(super) fn outcome_of(&self, verdict: Verdict) -> Option<Result<()>> {
        match verdict {
            Verdict::Allowed => Some(Ok(())),
            Verdict::Later => None,
            Verdict::Refused(refusal) => Some(Err(refusal_error(&refusal, self.gate.user_name()))),
        }
    }

    /// Checks a command that has waited since `check`.
    pub(super) fn check_again<E: Into<MissingRight>>(
        &self,
        check: impl FnOnce(&Rights) -> std::result::Result<(), E>,
    ) -> Result<()> {
        let checked = self.gate.check_again(check);
        checked.map_err(|refusal| refusal_error(&refusal, self.gate.user_name()))
    }

    /// Whether apply, which sees only the opcode, would allow the operation.
    #[inline]
    pub(super) fn may_log(&self, operation: &OperationRef<'_>) -> bool {
        let user = self.gate.user();
        user.is_some_and(|user| check_operation(&user.rights, operation).is_ok())
    }

    /// Like `may_log`, for a batch whose keys are checked.
    pub(super) fn may_log_batch(&self, action: Action) -> bool {
        let user = self.gate.user();
        user.is_some_and(|user| user.rights.allow(action))
    }

    /// Whether a message may name this key.
    pub(super) fn may_read(&self, key: &[u8]) -> bool {
        let user = self.gate.user();
        user.is_some_and(|user| user.rights.allow_key(key, KeyAccess::Read))
    }

    /// Whether a message may name the keys of this database.
    pub(super) fn may_use(&self, database: u8) -> bool {
        let user = self.gate.user();
        user.is_some_and(|user| user.rights.check_database(database).is_ok())
    }

    pub(super) fn may_read_all(&self) -> bool {
        self.gate.user().is_some_and(|user| {
            user.rights.allow_all_keys(KeyAccess::Read) && user.rights.allow_all_databases()
        })
    }

    /// Takes a table that has changed within this pass. Call it between taking a view or a message
    /// and using it. Returns whether the user has changed.
    pub(super) fn follow_table(&mut self) -> bool {
        let has_changed = self.gate.refresh();
        if has_changed {
            self.follow_user();
            // The connection has already had its turn to see that the user is gone.
            self.client.wake();
        }
        has_changed
    }

    /// Ends what the connection's user, which is new or has changed, may no longer do.
    pub(super) fn follow_user(&mut self) {
        self.show_user();
        if !self.take_slot() {
            self.closing_message(FULL);
        }
        if self.gate.user().is_none() {
            self.tasks.paused = None;
            self.stop_receiving();
            return self.interrupt(Some(Error::of(NO_LOGIN)));
        }
        if !self.may_still_receive() {
            self.stop_receiving();
            self.client.quit();
            return self.interrupt(None);
        }
        if !self.may_read_all() {
            // The client may cache keys whose changes it no longer receives.
            self.invalidate_all();
        }
        if let Some(call) = &self.tasks.blocked
            && let Err(error) =
                self.check_again(|rights| rights.check_request_in(call.database, &call.request))
        {
            self.interrupt(Some(error));
        }
    }

    /// Updates the user that CLIENT LIST shows.
    pub(super) fn show_user(&self) {
        self.gate
            .user_name()
            .clone_into(&mut self.client.details().user);
    }

    /// Takes a client slot if the connection has its first user. Without a free one it quits, and
    /// returns false.
    pub(super) fn take_slot(&mut self) -> bool {
        if self.client_slot.is_some() || self.gate.user().is_none() || self.client.is_quitting() {
            return true;
        }
        self.client_slot = self.context.port.slots.slot();
        if self.client_slot.is_none() {
            self.client.quit();
        }
        self.client_slot.is_some()
    }

    /// Whether the user may run the commands by which the connection has subscribed, monitors or tracks.
    fn may_still_receive(&self) -> bool {
        let monitor = self.client.details().is_monitor;
        let monitor = monitor.then(|| vec!["monitor".into()]);
        let others = monitor.into_iter().chain(self.tracking.command());
        let mut commands = self.subscribed.commands().chain(others);
        let check = |rights: &Rights| {
            commands.try_for_each(|arguments| match Command::resolve(&arguments) {
                Ok(command) => rights.check_in(self.database, command, &arguments),
                Err(_) => unreachable!("the connection has run this command"),
            })
        };
        self.gate.check_again(check).is_ok()
    }

    /// Ends a blocking command with an error, or without a reply.
    fn interrupt(&self, error: Option<Error>) {
        let sender = self.client.details().interrupt.take();
        if let Some((sender, error)) = sender.zip(error) {
            let _sent_or_served = sender.send(Interrupt::Refused(error));
        }
    }
}

/// Whether it needs neither a view nor the log, at least outside a transaction.
#[inline]
fn runs_on_node(command: &Command) -> bool {
    !matches!(command.handler, Handler::Data(_)) || command.group == Group::PubSub
}

/// The commands of transactions only lead to a request, which is checked again.
fn last_check(command: &Command) -> RightsCheck {
    if !runs_on_node(command) || is_free(command) || command.group == Group::Transactions {
        RightsCheck::Repeated
    } else if command.is(Property::AffectsOthers) {
        RightsCheck::FinalWithLeader
    } else {
        RightsCheck::Final
    }
}
