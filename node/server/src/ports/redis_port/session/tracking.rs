//! Connects the `Tracking` of a connection with the registry: the keys that it reads, and its
//! invalidations.

use bytes::Bytes;
use kelp_raft::Revision;
use kelp_redis::command::{Command, Group, Property};
use kelp_redis::table::Flag;
use kelp_redis::{Reply, Result};
use kelp_wire::RespVersion;

use super::Session;
use crate::base::lock::lock;
use crate::ports::redis_port::clients::Delivery;
use crate::ports::redis_port::parameters::Local;

impl Session {
    /// CLIENT TRACKING. A refused one changes nothing.
    pub(super) fn set_tracking(&mut self, arguments: &[Bytes]) -> Result<()> {
        let registry = self.context.registry();
        let exists = |client| registry.clients.get(client).is_some();
        let Some(options) = self.tracking.parse(arguments, exists)? else {
            self.stop_tracking();
            return Ok(());
        };
        self.may_hold(options.bytes())?;
        lock(&registry.tracking).enable(
            &self.client,
            options.prefixes().clone(),
            options.is_no_loop(),
        );
        self.tracking.turn_on(options);
        self.client.details().redirect = self.tracking.redirect();
        Ok(())
    }

    pub(super) fn stop_tracking(&mut self) {
        if self.tracking.turn_off() {
            lock(&self.context.registry().tracking).disable(self.client.id);
            self.client.details().redirect = None;
        }
    }

    /// CLIENT CACHING holds for one command or transaction.
    pub(super) fn forget_caching(&mut self, command: &Command) {
        if !self.transaction.is_open() && !command.is(Property::KeepsCaching) {
            self.tracking.forget_caching();
        }
    }

    /// Registers the keys that a command is about to read. For a script these are the declared ones.
    pub(super) fn track(&self, command: &Command, arguments: &[Bytes]) {
        if self.tracking.tracks_next_read() && is_cacheable(command) {
            for key in command.keys_of(arguments) {
                lock(&self.context.registry().tracking).remember(
                    self.client.id,
                    key,
                    self.context.parameters.get(Local::TrackedKeysMax),
                );
            }
        }
    }

    /// Invalidates the keys of a read after its reply, because they may not be registered.
    pub(super) fn invalidate_read(&self, command: &Command, arguments: &[Bytes]) {
        if self.tracking.is_on() && is_cacheable(command) {
            for key in command.keys_of(arguments) {
                let keys = vec![Bytes::copy_from_slice(key)];
                self.client
                    .deliver(Delivery::Invalidation(Some(keys), Revision::ABSENT));
            }
        }
    }

    /// Makes a tracking client drop all that it has cached.
    pub(super) fn invalidate_all(&self) {
        if self.tracking.is_on() {
            self.client
                .deliver(Delivery::Invalidation(None, Revision::ABSENT));
        }
    }

    /// With NOLOOP, invalidations wait until the revisions of the connection's writes are known.
    pub(super) fn holds_invalidations(&self) -> bool {
        self.messages.are_waiting && self.lane.is_writing() && self.tracking.is_no_loop()
    }

    /// Like `route_invalidation`. After the connection's own write the key stays tracked.
    pub(super) fn route_change(&mut self, key: Bytes, revision: Revision) -> Option<Reply> {
        if !self.tracking.reports(revision)
            || !lock(&self.context.registry().tracking).forget(self.client.id, &key)
        {
            return None;
        }
        self.route_invalidation(Reply::bulks([key]), revision)
    }

    /// Drops or redirects an invalidation, or returns the message for this connection.
    pub(super) fn route_invalidation(&mut self, keys: Reply, revision: Revision) -> Option<Reply> {
        let keys = self.only_readable(keys)?;
        let redirect = self
            .tracking
            .redirect()
            .filter(|_| self.tracking.reports(revision))?;
        if redirect == 0 {
            return self
                .invalidation(keys)
                .filter(|_| self.version == RespVersion::V3);
        }
        if let Some(target) = self.context.registry().clients.get(redirect) {
            target.deliver(Delivery::Redirected(keys));
            return None;
        }
        self.tracking.note_broken_redirect();
        (self.version == RespVersion::V3).then(|| {
            Reply::Push(vec![
                Reply::bulk("tracking-redir-broken"),
                self.tracking.redirect_reply(),
            ])
        })
    }

    /// In RESP2, only a subscriber can receive one.
    pub(super) fn invalidation(&self, keys: Reply) -> Option<Reply> {
        let keys = self.only_readable(keys)?;
        match self.version {
            RespVersion::V3 => Some(Reply::Push(vec![Reply::bulk("invalidate"), keys])),
            RespVersion::V2 => self.only_receives().then(|| {
                Reply::Push(vec![
                    Reply::bulk("message"),
                    Reply::bulk("__redis__:invalidate"),
                    keys,
                ])
            }),
        }
    }

    /// The keys of an invalidation that the user may read; `None` if there are none.
    fn only_readable(&self, keys: Reply) -> Option<Reply> {
        let Reply::Array(mut keys) = keys else {
            return Some(keys);
        };
        keys.retain(|key| matches!(key, Reply::Bulk(key) if self.may_read(key)));
        (!keys.is_empty()).then_some(Reply::Array(keys))
    }
}

fn is_cacheable(command: &Command) -> bool {
    command.has(Flag::ReadOnly) || command.group == Group::Scripting
}
