//! The client of a connection: its address, its user and its connection slot.

use std::sync::Arc;

use kelp_redis::acl::{KeyAccess, MissingRight, Rights, Selector};
use kelp_redis::command::{Command, Group};
use kelp_redis::table::Handler;
use kelp_seams::Monotonic;

use crate::access::{AccessGate, AccessRefusal, Verdict};
use crate::ports::connections::caller::Caller;
use crate::ports::connections::connection_slots::ClientSlot;
use crate::ports::failure::Result;
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::answer::access_failure;
use crate::ports::redis_port::node::clients::Client;
use crate::ports::redis_port::outage::keeps_waiting;

/// Invariants:
/// - The slot is taken with the first user, and kept when that user changes or is lost.
///   Transcript: `login_slot`.
/// - Without a user, each command that needs a right is refused. Transcript: `login_slot`.
pub(crate) struct Login {
    pub(crate) caller: Caller,
    pub(crate) gate: AccessGate,
    /// Since when the next command waits for a leader to confirm its rights.
    unconfirmed_since: Option<Monotonic>,
    slot: Option<ClientSlot>,
}

impl Login {
    pub(crate) fn new(caller: Caller, gate: AccessGate, slot: Option<ClientSlot>) -> Self {
        Self {
            caller,
            gate,
            unconfirmed_since: None,
            slot,
        }
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.slot.is_some() && self.gate.user().is_some()
    }

    /// Takes a client slot if the connection has its first user. Without a free one it quits, and
    /// returns false.
    pub(crate) fn take_slot(&mut self, context: &RedisContext, client: &Client) -> bool {
        if self.slot.is_some() || self.gate.user().is_none() || client.is_quitting() {
            return true;
        }
        self.slot = context.port.slots.slot();
        if self.slot.is_none() {
            client.quit();
        }
        self.slot.is_some()
    }

    /// Whether the command is allowed, judging by its first argument. If not, `check` decides.
    #[inline]
    pub(crate) fn is_surely_allowed(
        &self,
        database: u8,
        command: &Command,
        first_argument: &[u8],
    ) -> bool {
        !runs_on_node(command)
            && self.gate.counted_user().is_some_and(|user| {
                user.rights
                    .surely_allow_in(database, command, first_argument)
            })
    }

    /// Whether the next command is checked again, because the cluster was too busy to confirm its
    /// rights in time.
    pub(crate) fn waits_for_rights(
        &mut self,
        verdict: &Verdict,
        context: &RedisContext,
        now: impl FnOnce() -> Monotonic,
    ) -> bool {
        if *verdict == Verdict::Later {
            return false;
        }
        let since = self.unconfirmed_since.take();
        if *verdict != Verdict::Refused(AccessRefusal::Unconfirmed)
            || self.gate.counted_user().is_none()
        {
            return false;
        }
        let now = now();
        let since = since.unwrap_or(now);
        // Without a leader the check fails at once, and would be repeated without a pause.
        let waits = !context.replica().leadership.is_lost() && keeps_waiting(context, since, now);
        if waits {
            self.unconfirmed_since = Some(since);
            self.gate.input_came();
        }
        waits
    }

    pub(crate) fn outcome_of(verdict: Verdict) -> Option<Result<()>> {
        match verdict {
            Verdict::Allowed => Some(Ok(())),
            Verdict::Later => None,
            Verdict::Refused(refusal) => Some(Err(access_failure(&refusal))),
        }
    }

    /// Checks a command that has waited since `check`.
    pub(crate) fn check_again<E: Into<MissingRight>>(
        &self,
        check: impl Fn(&Rights) -> Result<(), E>,
    ) -> Result<()> {
        let checked = self.gate.check_again(check);
        checked.map_err(|refusal| access_failure(&refusal))
    }

    /// The rights for a read that has passed [`Login::check_again`].
    pub(crate) fn checked_rights(&self) -> &Arc<Rights> {
        &self.gate.user().expect("the check has found a user").rights
    }

    /// Whether a message may name this key of a database. Without one, any selector counts.
    pub(crate) fn may_read(&self, database: Option<u8>, key: &[u8]) -> bool {
        self.selectors().any(|own| {
            own.allow_key(key, KeyAccess::Read)
                && database.is_none_or(|database| own.allow_database(database))
        })
    }

    /// Whether an invalidation may name this key, which may have changed in any database. Without
    /// selectors, a user with a limit on databases has no BCAST, and so has read the key itself.
    pub(crate) fn may_track(&self, key: &[u8]) -> bool {
        let is_root_alone = self.selectors().nth(1).is_none();
        self.selectors().any(|own| {
            (is_root_alone || own.allow_all_databases()) && own.allow_key(key, KeyAccess::Read)
        })
    }

    pub(crate) fn may_read_all(&self) -> bool {
        self.selectors()
            .any(|own| own.allow_all_keys(KeyAccess::Read) && own.allow_all_databases())
    }

    fn selectors(&self) -> impl Iterator<Item = &Selector> {
        let user = self.gate.user().into_iter();
        user.flat_map(|user| user.rights.selectors())
    }
}

/// Whether it needs neither a view nor the log, at least outside a transaction.
#[inline]
pub(crate) fn runs_on_node(command: &Command) -> bool {
    !matches!(command.handler, Handler::Data(_)) || command.group == Group::PubSub
}
