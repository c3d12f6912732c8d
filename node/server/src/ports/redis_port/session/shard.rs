//! Commands whose keys this shard does not serve. The cluster-mode port redirects them, and the
//! ordinary port relays them (`relay`). Both first wait for the decision about a split.
//!
//! A command is checked when it arrives, and again on its view or in apply. One that fails there
//! is repeated only if no later command of its pipeline can have run.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use kelp_raft::shard::{Coverage, Served, Target};
use kelp_redis::cluster::SLOT_COUNT;
use kelp_redis::command::{Command, Group};
use kelp_redis::route::{DirectCommand, NodeCommand, Route, ServerCommand};
use kelp_redis::shard::has_only_one_key;
use kelp_wire::RespArguments;

use super::audit::{audit_deletion, log_deletion};
use super::dispatch::copied;
use super::{Mark, Session};
use crate::ports::failure::Failure;
use crate::ports::redis_port::read::Read;
use crate::ports::shard::{self, Locality, Owner, SHARED_ALONE, check_read, is_shared};
use crate::ports::shard::{OwnSlots, is_flush};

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

    /// Takes over a command that has passed the check of rights. Returns false if it can run as
    /// usual, and `None` if it must be presented again.
    #[inline(never)]
    pub(super) fn divert(
        &mut self,
        command: &Command,
        arguments: RespArguments<'_>,
        bytes: usize,
    ) -> Option<bool> {
        let database = self.next_database();
        let is_usual = |key| match self.pass.served {
            Some(served) if self.is_cluster => served.check_key(database, key).is_ok(),
            _ => {
                !self.relay.has_batch()
                    && self.own_slots().is_none_or(|slots| {
                        Locality::of_key(slots, database, key) == Locality::Here
                    })
            }
        };
        if has_only_one_key(command) && arguments.get(1).is_some_and(is_usual) {
            return Some(false);
        }
        let mut words = copied(arguments);
        let Ok(command) = Command::resolve(&words) else {
            return Some(false);
        };
        let locality = self.locality_of(command, &words);
        if self.waits_for_batch(command, locality) {
            return None;
        }
        if let Some(text) = self.refusal_among_shards(command, &words) {
            self.reject_unopened(
                Some(command),
                arguments,
                bytes,
                Failure::new(format!("ERR {text}")),
            );
            return Some(true);
        }
        let unserved = self
            .pass
            .served
            .filter(|_| self.is_cluster && !is_shared(command, &words));
        let unserved = unserved.and_then(|served| {
            Some((
                served,
                served
                    .check_command(database, command, &words, Coverage::OwnShard)
                    .err()?,
            ))
        });
        // KELP.RANGE merges the shards on both ports.
        let is_range = command.route == Route::Node(NodeCommand::Range);
        if let Some((served, target)) =
            unserved.filter(|(_, target)| !is_range || *target != Target::AllSlots)
        {
            let mark = self.open(Some(command), arguments, bytes);
            self.wait_or_turn_away(mark, command, words, served, target);
            return Some(true);
        }
        if locality == Locality::Here
            && command.group != Group::Scripting
            && !is_shared(command, &words)
            && !finds_keys(command)
        {
            return Some(false);
        }
        let command = self.complete_script(command, &mut words, locality);
        let mark = self.open(Some(command), arguments, bytes);
        // The serving node records what is relayed to it.
        self.admit_audited(
            Mark {
                is_major: mark.is_major && !matches!(locality, Locality::Elsewhere(_)),
                ..mark
            },
            command,
            words,
        );
        Some(true)
    }

    /// The locality of a command of the ordinary port.
    pub(super) fn locality_of(&self, command: &'static Command, arguments: &[Bytes]) -> Locality {
        let Some(slots) = self.own_slots() else {
            return Locality::Here;
        };
        Locality::of_command(slots, self.next_database(), command, arguments)
    }

    /// Whether the state of this shard, such as a full disk, concerns the command.
    pub(super) fn is_for_own_shard(&self, command: &'static Command, arguments: &[Bytes]) -> bool {
        matches!(
            self.locality_of(command, arguments),
            Locality::Here | Locality::MayMove
        )
    }

    pub(super) fn own_slots(&self) -> Option<OwnSlots> {
        let served = self.pass.served.filter(|_| !self.is_cluster)?;
        Some(OwnSlots::new(&self.context.replica().raft, served))
    }

    fn next_database(&self) -> u8 {
        self.transaction.selected().unwrap_or(self.database)
    }

    fn refusal_among_shards(
        &self,
        command: &'static Command,
        words: &[Bytes],
    ) -> Option<&'static str> {
        if command.route == Route::Node(NodeCommand::Server(ServerCommand::Sync)) {
            return Some(
                "no node of a cluster with several shards has all keys; `kelp export` writes an RDB file",
            );
        }
        (self.transaction.is_open() && is_shared(command, words)).then_some(SHARED_ALONE)
    }

    /// Gives EVALSHA the source of its script, if its shard may lack that.
    fn complete_script(
        &mut self,
        command: &'static Command,
        words: &mut [Bytes],
        locality: Locality,
    ) -> &'static Command {
        if self.is_cluster || command.group != Group::Scripting {
            return command;
        }
        let owner = match locality {
            Locality::Elsewhere(target) => self.owner_of(target),
            _ => Owner::Here,
        };
        let is_changed = self.relay.scripts.complete(command, words, owner);
        is_changed
            .then(|| Command::find(&words[0]))
            .flatten()
            .unwrap_or(command)
    }

    fn admit_audited(&mut self, mark: Mark, command: &'static Command, words: Vec<Bytes>) {
        let is_audited = mark.is_major && !self.transaction.is_open();
        let has_parts =
            || is_flush(command) && self.locality_of(command, &words) == Locality::Spread;
        if is_audited && has_parts() && self.context.port.access.has_flush_ids() {
            // Each shard writes its record.
            log_deletion(&self.login, command, words.len() - 1, self.database);
        } else if is_audited {
            audit_deletion(
                &self.context,
                &self.login,
                command,
                words.len() - 1,
                self.database,
            );
        }
        self.stores
            .note(command, mark.bytes, self.transaction.is_open());
        self.admit(mark, command, words);
    }

    /// On the cluster-mode port, takes a command for a `target` that is not among those `served`.
    fn wait_or_turn_away(
        &mut self,
        mark: Mark,
        command: &'static Command,
        words: Vec<Bytes>,
        served: Served,
        target: Target,
    ) {
        let refused = Mark {
            is_major: false,
            ..mark
        };
        if !served.is_paused(target) {
            return self.turn_away(refused, target);
        }
        let context = Arc::clone(&self.context);
        let decided = async move {
            context
                .owner(target, Coverage::OwnShard, mark.started)
                .await
        };
        self.alone(mark, decided, move |session, owner| {
            // A flush or a listing was meant for the child's slots too.
            let has_shrunk = session.context.served_slots().end < served.paused_end.into();
            if owner != Owner::Here || (target == Target::AllSlots && has_shrunk) {
                return session.turn_away(refused, target);
            }
            let started = session.now();
            session.admit_audited(Mark { started, ..mark }, command, words);
        });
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
        let arguments = self.relay_command(mark, command, arguments)?;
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
            // A listing may have arrived just before the first split was planned.
            _ if served.slots().len() == SLOT_COUNT => Ok(()),
            Read::Get(database, key) => served.check_key(*database, key),
            Read::Request(call) => {
                served.check_request(call.database, &call.request, Coverage::Cluster)
            }
            Read::Size(database) | Read::Keys(database, _) => {
                served.check_database(*database, Coverage::Cluster)
            }
            Read::Scan(database, job) => {
                job.filter.slots = self.is_cluster.then(|| self.context.own_slots());
                served.check_database(*database, self.coverage())
            }
        })
    }

    /// Replies with the place of `target`, once that is known.
    pub(super) fn redirect(&mut self, mark: Mark, target: Target) {
        if self.follow_slot(mark, target).is_some() {
            return;
        }
        let (context, coverage) = (Arc::clone(&self.context), self.coverage());
        let error = async move { context.redirection(target, coverage, mark.started).await };
        self.spawn(error.boxed(), move |session, error| {
            if let Some(watched) = session
                .transaction
                .watched_mut()
                .filter(|_| session.is_cluster)
            {
                watched.forget_redirected();
            }
            session.refuse(mark, error);
        });
    }

    /// A WATCH of another shard's key must not fail the connection's next transaction. Its own
    /// transaction is refused anyway.
    fn turn_away(&mut self, mark: Mark, target: Target) {
        let owner = Owner::of(&self.context.replica().raft, target, self.coverage());
        if matches!(owner, Owner::Shard(_)) && !self.transaction.is_open() {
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

/// Only a trial hides foreign keys from a handler.
fn finds_keys(command: &Command) -> bool {
    command.name == "randomkey"
}
