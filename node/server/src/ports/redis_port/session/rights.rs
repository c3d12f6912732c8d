//! The check of each command against the rights of the connection's user, and what follows when
//! those change.
//!
//! The gate's table may lag. Reads and writes are checked again on their view or in apply, so only
//! what the node executes itself, and each refusal, waits for the newest table.

use bytes::Bytes;
use kelp_redis::acl::is_free;
use kelp_redis::command::{Command, Group, Property};
use kelp_redis::route::{ConnectionCommand, NodeCommand, Route};
use kelp_redis::shard::needs_map;
use kelp_redis::table::Flag;

use super::Session;
use super::login::runs_on_node;
use crate::access::RightsCheck;
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::answer::FULL;
use crate::ports::redis_port::clients::Interrupt;
use crate::ports::redis_port::state::Queued;

impl Session {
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
        let verdict = self.login.gate.decide(|rights| {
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
        let needs_map =
            || Command::resolve(arguments).is_ok_and(|own| needs_map(own.innermost(arguments).0));
        let verdict = self.login.gate.with_map(verdict, needs_map);
        let now = || self.pass.now(&self.context);
        if self.login.waits_for_rights(&verdict, &self.context, now) {
            self.client.wake();
            return None;
        }
        self.login.outcome_of(verdict)
    }

    /// Takes a table that has changed within this pass. Call it between taking a view or a message
    /// and using it. Returns whether the user has changed.
    pub(super) fn follow_table(&mut self) -> bool {
        let has_changed = self.login.gate.refresh();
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
        if !self.login.take_slot(&self.context, &self.client) {
            self.closing_message(&Failure::new(FULL));
        }
        if self.login.gate.user().is_none() {
            self.tasks.paused = None;
            self.recipient.stop();
            return self.interrupt(Some(Failure::NO_LOGIN));
        }
        if !self.recipient.is_allowed(&self.login, self.database) {
            self.recipient.stop();
            self.client.quit();
            return self.interrupt(None);
        }
        if !self.login.may_read_all() {
            // The client may cache keys whose changes it no longer receives.
            self.recipient.invalidate_all();
        }
        if let Some(call) = &self.tasks.blocked
            && let Err(error) = self
                .login
                .check_again(|rights| rights.check_request_in(call.database, &call.request))
        {
            self.interrupt(Some(error));
        }
    }

    /// Updates the user that CLIENT LIST shows.
    pub(super) fn show_user(&self) {
        self.login
            .gate
            .user_name()
            .clone_into(&mut self.client.details().user);
    }

    /// Ends a blocking command with an error, or without a reply.
    fn interrupt(&self, error: Option<Failure>) {
        let sender = self.client.details().interrupt.take();
        if let Some((sender, error)) = sender.zip(error) {
            let _sent_or_served = sender.send(Interrupt::Refused(error));
        }
    }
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
