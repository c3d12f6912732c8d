//! A connection as a recipient of messages: its subscriptions, its tracking and MONITOR.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use bytes::{Bytes, BytesMut};
use kelp_admin::lock::lock;
use kelp_redis::Reply;
use kelp_redis::acl::Rights;
use kelp_redis::command::{Command, Group};
use kelp_redis::subscribers::Topic;
use kelp_redis::table::Flag;
use kelp_seams::Monotonic;
use kelp_state::Revision;
use kelp_wire::RespVersion;

use super::login::Login;
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::node::clients::{Client, Delivery};
use crate::ports::redis_port::node::parameters::Local;
use crate::ports::redis_port::node::sentinel::{EVENT_CHANNELS, check_rights};
use crate::ports::redis_port::state::{Subscribed, Tracking, TrackingOptions};
use crate::ports::redis_port::subscriptions::Subscriptions;

const INVALIDATION_CHANNEL: &str = "__redis__:invalidate";

/// Invariants:
/// - The registry and CLIENT LIST have exactly these subscriptions and this tracking.
///   Transcript: `recipient_registry`.
/// - After [`Recipient::stop`], nothing in the registry delivers to the client.
///   Transcript: `recipient_registry`.
pub(crate) struct Recipient {
    context: Arc<RedisContext>,
    client: Arc<Client>,
    /// On the Sentinel port it receives only events, and PUBLISH and PUBSUB do not count it.
    is_sentinel: bool,
    subscribed: Subscribed,
    /// Only this type turns it on and off.
    pub(crate) tracking: Tracking,
}

impl Recipient {
    pub(crate) fn new(
        context: &Arc<RedisContext>,
        client: &Arc<Client>,
        is_sentinel: bool,
    ) -> Self {
        client.details().refuses_redirects = is_sentinel;
        Self {
            context: Arc::clone(context),
            client: Arc::clone(client),
            is_sentinel,
            subscribed: Subscribed::default(),
            tracking: Tracking::default(),
        }
    }

    #[inline]
    pub(crate) fn is_subscribed(&self) -> bool {
        !self.subscribed.is_empty()
    }

    #[inline]
    pub(crate) fn bytes(&self) -> usize {
        self.subscribed.bytes() + self.tracking.bytes()
    }

    /// Ends subscriptions, tracking and MONITOR, and drops their unsent messages.
    pub(crate) fn stop(&mut self) {
        for topic in [Topic::Channel, Topic::Pattern, Topic::Shard] {
            for name in self.subscribed.names(topic) {
                self.remove_subscription(topic, &name);
            }
        }
        self.client.details().subscriptions = [0; 3];
        self.client.details().refuses_redirects = self.is_sentinel;
        self.stop_tracking();
        if std::mem::take(&mut self.client.details().is_monitor) {
            let count = &self.context.registry().clients.monitor_count;
            count.fetch_sub(1, Ordering::Relaxed);
        }
        while self.client.next_delivery().is_some() {}
    }

    /// Whether the user may run the commands by which the connection has subscribed, monitors or tracks.
    pub(crate) fn is_allowed(&self, login: &Login, database: u8) -> bool {
        let monitor = self.client.details().is_monitor;
        let monitor = monitor.then(|| vec!["monitor".into()]);
        let others = monitor.into_iter().chain(self.tracking.command());
        let commands: Vec<_> = self.subscribed.commands().chain(others).collect();
        let check = |rights: &Rights| {
            commands
                .iter()
                .try_for_each(|arguments| match Command::resolve(arguments) {
                    Ok(command) => {
                        check_rights(rights, database, command, arguments, self.is_sentinel)
                    }
                    Err(_) => unreachable!("the connection has run this command"),
                })
        };
        login.gate.check_again(check).is_ok()
    }

    /// Returns whether the connection was no monitor before.
    pub(crate) fn start_monitoring(&self) -> bool {
        let is_new = !std::mem::replace(&mut self.client.details().is_monitor, true);
        if is_new {
            let count = &self.context.registry().clients.monitor_count;
            count.fetch_add(1, Ordering::Relaxed);
        }
        is_new
    }

    /// Starts subscriptions. There is a reply for each name.
    pub(crate) fn subscribe(
        &mut self,
        command: &Command,
        topic: Topic,
        names: &[Bytes],
        version: RespVersion,
        now: Monotonic,
    ) -> BytesMut {
        let (registry, mut out) = (self.context.registry(), BytesMut::new());
        for name in names {
            // The copy does not keep the command's other arguments in memory.
            let own = Bytes::copy_from_slice(name);
            if self.subscribed.add(topic, &own) {
                if !self.is_sentinel {
                    registry.subscriber_counts.add(topic, &own);
                }
                lock(self.subscriptions()).add(topic, own, &self.client, now);
            }
            let reply = self.confirm(command, topic, Some(name.clone()), version);
            reply.encode_into(version, &mut out);
        }
        out
    }

    /// Ends the named subscriptions, or all of a topic. There is a reply for each, and at least one.
    pub(crate) fn unsubscribe(
        &mut self,
        command: &Command,
        topic: Topic,
        mut names: Vec<Bytes>,
        version: RespVersion,
    ) -> BytesMut {
        if names.is_empty() {
            names = self.subscribed.names(topic);
        }
        if names.is_empty() {
            return self.confirm(command, topic, None, version).encode(version);
        }
        let mut out = BytesMut::new();
        for name in names {
            self.remove_subscription(topic, &name);
            let reply = self.confirm(command, topic, Some(name), version);
            reply.encode_into(version, &mut out);
        }
        out
    }

    /// Shows the new counts in CLIENT LIST, and returns the reply about one name.
    fn confirm(
        &self,
        command: &Command,
        topic: Topic,
        name: Option<Bytes>,
        version: RespVersion,
    ) -> Reply {
        self.client.details().refuses_redirects = self.mistakes_invalidations(version);
        self.client.details().subscriptions = self.subscribed.counts();
        let count = Reply::count(self.subscribed.count_in_reply(topic));
        Reply::Push(vec![
            Reply::bulk(command.name),
            Reply::optional(name),
            count,
        ])
    }

    fn remove_subscription(&mut self, topic: Topic, name: &Bytes) {
        if self.subscribed.remove(topic, name) {
            lock(self.subscriptions()).remove(topic, name, self.client.id);
            if !self.is_sentinel {
                self.context
                    .registry()
                    .subscriber_counts
                    .remove(topic, name);
            }
        }
    }

    /// The subscribers among which it is.
    fn subscriptions(&self) -> &Mutex<Subscriptions> {
        let registry = self.context.registry();
        if self.is_sentinel {
            &registry.sentinel.subscriptions
        } else {
            &registry.subscriptions
        }
    }

    /// Whether it may take a redirected invalidation for an event of Sentinel. Any user can redirect
    /// to it, and a library that subscribes only to events may ignore the channel of a message.
    pub(crate) fn mistakes_invalidations(&self, version: RespVersion) -> bool {
        let has = |channel: &&str| self.subscribed.has(Topic::Channel, channel.as_bytes());
        self.is_sentinel
            || (version == RespVersion::V2
                && EVENT_CHANNELS.iter().any(has)
                && !has(&INVALIDATION_CHANNEL))
    }

    pub(crate) fn start_tracking(&mut self, options: TrackingOptions) {
        let (prefixes, is_no_loop) = (options.prefixes().clone(), options.is_no_loop());
        lock(&self.context.registry().tracking).enable(&self.client, prefixes, is_no_loop);
        self.tracking.turn_on(options);
        self.client.details().redirect = self.tracking.redirect();
    }

    pub(crate) fn stop_tracking(&mut self) {
        if self.tracking.turn_off() {
            lock(&self.context.registry().tracking).disable(self.client.id);
            self.client.details().redirect = None;
        }
    }

    /// Registers the keys that a command is about to read. For a script these are the declared ones.
    pub(crate) fn track(&self, command: &Command, arguments: &[Bytes]) {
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
    pub(crate) fn invalidate_read(&self, command: &Command, arguments: &[Bytes]) {
        if self.tracking.is_on() && is_cacheable(command) {
            let keys = command.keys_of(arguments).into_iter();
            self.invalidate_keys(keys.map(|key| Bytes::copy_from_slice(key)).collect());
        }
    }

    /// Invalidates keys after the reply that has read them.
    pub(crate) fn invalidate_keys(&self, keys: Vec<Bytes>) {
        for key in keys {
            self.client
                .deliver(Delivery::Invalidation(Some(vec![key]), Revision::ABSENT));
        }
    }

    /// Makes a tracking client drop all that it has cached.
    pub(crate) fn invalidate_all(&self) {
        if self.tracking.is_on() {
            self.client
                .deliver(Delivery::Invalidation(None, Revision::ABSENT));
        }
    }

    /// Like `route_invalidation`. After the connection's own write the key stays tracked.
    pub(crate) fn route_change(
        &mut self,
        key: Bytes,
        revision: Revision,
        login: &Login,
        version: RespVersion,
    ) -> Option<Reply> {
        if !self.tracking.reports(revision)
            || !lock(&self.context.registry().tracking).forget(self.client.id, &key)
        {
            return None;
        }
        self.route_invalidation(Reply::bulks([key]), revision, login, version)
    }

    /// Drops or redirects an invalidation, or returns the message for this connection.
    pub(crate) fn route_invalidation(
        &mut self,
        keys: Reply,
        revision: Revision,
        login: &Login,
        version: RespVersion,
    ) -> Option<Reply> {
        let keys = only_readable(keys, login)?;
        let redirect = self
            .tracking
            .redirect()
            .filter(|_| self.tracking.reports(revision))?;
        if redirect == 0 {
            return self
                .invalidation(keys, login, version)
                .filter(|_| version == RespVersion::V3);
        }
        if let Some(target) = self.context.registry().clients.get(redirect) {
            target.deliver(Delivery::Redirected(keys, self.client.id));
            return None;
        }
        self.tracking.note_broken_redirect();
        (version == RespVersion::V3).then(|| {
            Reply::Push(vec![
                Reply::bulk("tracking-redir-broken"),
                self.tracking.redirect_reply(),
            ])
        })
    }

    /// In RESP2, only a subscriber can receive one.
    pub(crate) fn invalidation(
        &self,
        keys: Reply,
        login: &Login,
        version: RespVersion,
    ) -> Option<Reply> {
        let keys = only_readable(keys, login)?;
        match version {
            RespVersion::V3 => Some(Reply::Push(vec![Reply::bulk("invalidate"), keys])),
            RespVersion::V2 => self.is_subscribed().then(|| {
                Reply::Push(vec![
                    Reply::bulk("message"),
                    Reply::bulk(INVALIDATION_CHANNEL),
                    keys,
                ])
            }),
        }
    }
}

fn is_cacheable(command: &Command) -> bool {
    command.has(Flag::ReadOnly) || command.group == Group::Scripting
}

/// The keys of an invalidation that the user may read; `None` if there are none. It becomes that of
/// all keys if the user may read one that it must not name.
fn only_readable(keys: Reply, login: &Login) -> Option<Reply> {
    let Reply::Array(mut keys) = keys else {
        return Some(keys);
    };
    keys.retain(|key| matches!(key, Reply::Bulk(key) if login.may_read(None, key)));
    if !keys
        .iter()
        .all(|key| matches!(key, Reply::Bulk(key) if login.may_track(key)))
    {
        return Some(Reply::Null);
    }
    (!keys.is_empty()).then_some(Reply::Array(keys))
}
