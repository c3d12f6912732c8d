//! A connection's subscriptions, and PUBLISH.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelp_redis::command::Command;
use kelp_redis::route::NodeCommand;
use kelp_redis::subscribers::Topic;
use kelp_redis::{Error, Reply, Result};

use super::{Mark, Session};
use crate::base::lock::lock;
use crate::ports::redis_port::peers::{BODY_BYTES_MAX, too_large};
use crate::ports::redis_port::state::Subscribed;
use crate::ports::redis_port::subscriptions::Message;

const NOT_COUNTED: &str =
    "TRYAGAIN no leader has recorded the subscription; connect and subscribe again";

impl Session {
    /// A subscriber that reads after the message sees the publisher's earlier writes. Later commands
    /// do not wait.
    pub(super) fn publish(
        &mut self,
        mark: Mark,
        command: &'static Command,
        topic: Topic,
        arguments: &[Bytes],
    ) {
        if mark.bytes > BODY_BYTES_MAX {
            return self.refuse(mark, too_large());
        }
        let (channel, payload, is_sharded) = (
            arguments[1].clone(),
            arguments[2].clone(),
            topic == Topic::Shard,
        );
        let send = move |session: &mut Self| {
            let (database, words) = (session.database, [command.name.into(), channel.clone()]);
            if let Err(error) = session.check_again(|own| own.check_in(database, command, &words)) {
                return session.refuse(mark, error);
            }
            let sent = session.context.port.clock.monotonic();
            let count = session.context.publish(&Message {
                channel,
                payload,
                is_sharded,
                sent,
            });
            session.spawn(count.boxed(), move |session, count| {
                session.answer(mark, Ok(count));
            });
        };
        if self.lane.in_flight_count() == 0 {
            send(self);
        } else {
            self.after_earlier(mark, send);
        }
    }

    /// SUBSCRIBE, PSUBSCRIBE or SSUBSCRIBE. Later commands do not wait, so a pipeline of these needs
    /// few log entries. Messages still follow the reply.
    pub(super) fn start_subscribing(
        &mut self,
        mark: Mark,
        command: &'static Command,
        node: NodeCommand,
        arguments: Vec<Bytes>,
    ) {
        let start = move |session: &mut Self| {
            let reply = session.node_command(mark, command, node, arguments);
            session.spawn(reply, move |session, reply| {
                session.answer_encoded(mark, reply);
            });
        };
        if self.lane.in_flight_count() == 0 {
            start(self);
        } else {
            self.after_earlier(mark, start);
        }
    }

    /// Delays the replies to new subscriptions until scripts count them. If that takes too long, the
    /// connection is closed after the error, because it may already have received messages.
    pub(super) fn once_counted(&self, replies: BytesMut) -> BoxFuture<'static, BytesMut> {
        let Some(logged) = self.context.subscriptions_logged() else {
            return std::future::ready(replies).boxed();
        };
        let (client, version) = (Arc::clone(&self.client), self.version);
        let context = Arc::clone(&self.context);
        async move {
            if context.in_time(logged).await.is_some() {
                return replies;
            }
            client.quit();
            Reply::from(Error::of(NOT_COUNTED)).encode(version)
        }
        .boxed()
    }

    /// Starts subscriptions. There is a reply for each name.
    pub(super) fn subscribe_to(
        &mut self,
        command: &Command,
        topic: Topic,
        names: &[Bytes],
    ) -> Result<BytesMut> {
        self.may_hold(names.iter().map(Subscribed::bytes_of).sum())?;
        let mut out = BytesMut::new();
        for name in names {
            self.subscribe(topic, Bytes::copy_from_slice(name));
            self.confirm(command, topic, Some(name.clone()), &mut out);
        }
        Ok(out)
    }

    /// Ends the named subscriptions, or all of a topic. There is a reply for each, and at least one.
    pub(super) fn unsubscribe_from(
        &mut self,
        command: &Command,
        topic: Topic,
        mut names: Vec<Bytes>,
    ) -> BytesMut {
        if names.is_empty() {
            names = self.subscribed.names(topic);
        }
        let mut out = BytesMut::new();
        if names.is_empty() {
            self.confirm(command, topic, None, &mut out);
        }
        for name in names {
            self.unsubscribe(topic, &name);
            self.confirm(command, topic, Some(name), &mut out);
        }
        // After these replies, a client in RESP2 would take a message for the reply to a command.
        self.send_messages_first();
        out
    }

    /// Appends the reply about one name, and shows the new counts in CLIENT LIST.
    fn confirm(&self, command: &Command, topic: Topic, name: Option<Bytes>, out: &mut BytesMut) {
        self.client.details().subscriptions = self.subscribed.counts();
        let count = self.subscribed.count_in_reply(topic);
        let items = vec![
            Reply::bulk(command.name),
            Reply::optional(name),
            Reply::count(count),
        ];
        Reply::Push(items).encode_into(self.version, out);
    }

    pub(super) fn unsubscribe_all(&mut self) {
        for topic in [Topic::Channel, Topic::Pattern, Topic::Shard] {
            for name in self.subscribed.names(topic) {
                self.unsubscribe(topic, &name);
            }
        }
        self.client.details().subscriptions = [0; 3];
    }

    fn subscribe(&mut self, topic: Topic, name: Bytes) {
        if self.subscribed.add(topic, &name) {
            let (now, registry) = (self.now(), self.context.registry());
            registry.subscriber_counts.add(topic, &name);
            lock(&registry.subscriptions).add(topic, name, &self.client, now);
        }
    }

    fn unsubscribe(&mut self, topic: Topic, name: &Bytes) {
        if self.subscribed.remove(topic, name) {
            let registry = self.context.registry();
            lock(&registry.subscriptions).remove(topic, name, self.client.id);
            registry.subscriber_counts.remove(topic, name);
        }
    }
}
