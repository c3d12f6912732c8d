//! Commands whose keys this shard does not serve: they wait for a split, or are redirected.
//!
//! A command is checked when it arrives, and again on its view or in apply. One that fails there
//! is not repeated, because later commands of its pipeline may have run.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use kelp_raft::shard::{Coverage, Served, SharedTable, Target};
use kelp_redis::Error;
use kelp_redis::command::Command;
use kelp_redis::route::{DirectCommand, Route};
use kelp_redis::shard::has_only_one_key;
use kelp_wire::RespArguments;

use super::audit::audit_deletion;
use super::dispatch::copied;
use super::{Mark, Session};
use crate::ports::redis_port::read::Read;
use crate::ports::shard::{self, Placement, SHARED_ALONE, check_read};

impl Session {
    /// EXEC checks the data commands of a transaction together.
    #[inline]
    pub(super) fn slot_refusal(
        &self,
        command: &Command,
        arguments: RespArguments<'_>,
    ) -> Option<String> {
        if self.transaction.is_open() && !matches!(command.route, Route::Node(_)) {
            return None;
        }
        shard::refusal(&self.context.port, &self.login.caller, || {
            shard::check_redis(self.database, command, self.is_cluster, || {
                copied(arguments)
            })
        })
    }

    /// Takes over a command that has passed the check of rights, unless it can run as usual.
    #[inline(never)]
    pub(super) fn divert(
        &mut self,
        served: Served,
        command: &Command,
        arguments: RespArguments<'_>,
        bytes: usize,
    ) -> Option<()> {
        let (database, coverage) = (
            self.transaction.selected().unwrap_or(self.database),
            self.coverage(),
        );
        if has_only_one_key(command) && served.check_key(database, arguments.get(1)?).is_ok() {
            return None;
        }
        let words = copied(arguments);
        let command = Command::resolve(&words).ok()?;
        let is_shared = is_shared(command, &words);
        let checked = served.check_command(database, command, &words, coverage);
        if checked.is_ok() && !is_shared && !finds_keys(command) {
            return None;
        }
        let mark = self.open(Some(command), arguments, bytes);
        let refused = Mark {
            is_major: false,
            ..mark
        };
        match checked {
            _ if is_shared && self.transaction.is_open() => {
                self.reject(refused, Error::new(format!("ERR {SHARED_ALONE}")));
            }
            Err(target) if served.is_paused(target) => {
                let context = Arc::clone(&self.context);
                let decided =
                    async move { context.placement(target, coverage, mark.started).await };
                self.alone(mark, decided, move |session, placement| {
                    // A flush or a listing was meant for the child's slots too.
                    let has_shrunk = session.context.served_slots().end < served.paused_end.into();
                    if placement != Placement::Here || (target == Target::AllSlots && has_shrunk) {
                        return session.turn_away(refused, target);
                    }
                    if mark.is_major && !session.transaction.is_open() {
                        audit_deletion(
                            &session.context,
                            &session.login,
                            command,
                            words.len() - 1,
                            database,
                        );
                    }
                    let started = session.now();
                    session.admit(Mark { started, ..mark }, command, words);
                });
            }
            Err(target) if !is_shared => self.turn_away(refused, target),
            _ => self.admit(mark, command, words),
        }
        Some(())
    }

    /// Runs the commands that take another route among shards. Returns the arguments of all others.
    pub(super) fn run_among_shards(
        &mut self,
        mark: Mark,
        command: &'static Command,
        arguments: Vec<Bytes>,
    ) -> Option<Vec<Bytes>> {
        if self.pass.served.is_none() {
            return Some(arguments);
        }
        let waits_anyway =
            self.is_cluster && command.route == Route::Direct(DirectCommand::ChangeLibraries);
        if finds_keys(command) {
            self.try_on_view(mark, self.single_call(arguments));
        } else if is_shared(command, &arguments) && !waits_anyway {
            self.propose_alone(mark, self.single_call(arguments));
        } else {
            return Some(arguments);
        }
        None
    }

    /// Checks a read that has its view.
    #[inline]
    pub(super) fn check_served(&self, read: &mut Read) -> Result<(), Target> {
        check_read(&self.context.replica().raft, |served| match read {
            Read::Get(database, key) => served.check_key(*database, key),
            Read::Request(call) => {
                served.check_request(call.database, &call.request, Coverage::Cluster)
            }
            Read::Size(database) | Read::Keys(database, _) => {
                served.check_database(*database, Coverage::Cluster)
            }
            Read::Scan(database, job) => {
                job.slots = self.is_cluster.then(|| self.context.own_slots());
                served.check_database(*database, self.coverage())
            }
        })
    }

    /// Replies with the place of `target`, once that is known.
    pub(super) fn redirect(&mut self, mark: Mark, target: Target) {
        let (context, coverage) = (Arc::clone(&self.context), self.coverage());
        let error = async move { context.redirection(target, coverage, mark.started).await };
        self.spawn(error.boxed(), move |session, error| {
            if let Some(watched) = session.transaction.watched_mut() {
                watched.forget_redirected();
            }
            session.refuse(mark, error);
        });
    }

    /// A WATCH of another shard's key must not fail the connection's next transaction. Its own
    /// transaction is refused anyway.
    fn turn_away(&mut self, mark: Mark, target: Target) {
        let placement = Placement::of(&self.context.replica().raft, target, self.coverage());
        if matches!(placement, Placement::Shard(_)) && !self.transaction.is_open() {
            self.redirect(mark, target);
        } else {
            self.reject(mark, target.into());
        }
    }

    fn coverage(&self) -> Coverage {
        if self.is_cluster {
            Coverage::OwnShard
        } else {
            Coverage::Cluster
        }
    }
}

fn is_shared(command: &'static Command, arguments: &[Bytes]) -> bool {
    SharedTable::changed_by(command.innermost(arguments).0).is_some()
}

/// Only a trial hides foreign keys from a handler.
fn finds_keys(command: &Command) -> bool {
    command.name == "randomkey"
}
