//! A connection's subscriptions, and PUBLISH.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelp_redis::arguments::is;
use kelp_redis::table::Spec;
use kelp_redis::{Error, Reply, Result};

use super::{Mark, Session};
use crate::base::lock::lock;
use crate::ports::redis_port::peers::{BODY_BYTES_MAX, too_large};
use crate::ports::redis_port::subscriptions::{Message, Scope};

/// The memory of a subscription besides its name.
const SUBSCRIPTION_BYTES: usize = 512;

const NOT_COUNTED: &str =
    "TRYAGAIN no leader has recorded the subscription; connect and subscribe again";

#[derive(Default)]
pub(super) struct Subscribed {
    names: [BTreeSet<Bytes>; 3],
    /// Their memory; 0 without any.
    pub(super) bytes: usize,
}

impl Subscribed {
    /// The commands that make these subscriptions.
    pub(super) fn commands(&self) -> impl Iterator<Item = Vec<Bytes>> {
        let commands = ["subscribe", "psubscribe", "ssubscribe"].into_iter();
        let used = commands
            .zip(&self.names)
            .filter(|(_, names)| !names.is_empty());
        used.map(|(command, names)| {
            let name = std::iter::once(command.into());
            name.chain(names.iter().cloned()).collect()
        })
    }
}

impl Session {
    /// A subscriber that reads after the message sees the publisher's earlier writes. Later commands
    /// do not wait.
    pub(super) fn publish(&mut self, mark: Mark, spec: &'static Spec, arguments: &[Bytes]) {
        if mark.bytes > BODY_BYTES_MAX {
            return self.refuse(mark, too_large());
        }
        let (channel, payload, is_sharded) = (
            arguments[1].clone(),
            arguments[2].clone(),
            is(&arguments[0], "spublish"),
        );
        let send = move |session: &mut Self| {
            let (database, command) = (session.database, [spec.name.into(), channel.clone()]);
            if let Err(error) = session.check_again(|own| own.check_in(database, spec, &command)) {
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
        spec: &'static Spec,
        arguments: Vec<Bytes>,
    ) {
        let start = move |session: &mut Self| {
            let reply = session.node_command(mark, spec, arguments);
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
    pub(super) fn once_counted(
        &self,
        command: &str,
        replies: BytesMut,
    ) -> BoxFuture<'static, BytesMut> {
        let logged = self.context.subscriptions_logged();
        let Some(logged) = logged.filter(|_| !command.ends_with("unsubscribe")) else {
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

    /// Runs one of the six commands that start or end subscriptions. It has a reply for each name.
    pub(super) fn change_subscriptions(
        &mut self,
        command: &'static str,
        names: &[Bytes],
    ) -> Result<BytesMut> {
        let scope = match command {
            "subscribe" | "unsubscribe" => Scope::Channel,
            "psubscribe" | "punsubscribe" => Scope::Pattern,
            _ => Scope::Shard,
        };
        let ends = command.ends_with("unsubscribe");
        if !ends {
            self.may_hold(
                names
                    .iter()
                    .map(|name| SUBSCRIPTION_BYTES + name.len())
                    .sum(),
            )?;
        }
        let names = if names.is_empty() {
            self.subscribed.names[scope as usize]
                .iter()
                .cloned()
                .collect()
        } else {
            names.to_vec()
        };
        let mut out = BytesMut::new();
        for name in names
            .iter()
            .map(Some)
            .chain(names.is_empty().then_some(None))
        {
            match name {
                Some(name) if ends => self.unsubscribe(scope, name),
                Some(name) => self.subscribe(scope, Bytes::copy_from_slice(name)),
                None => {}
            }
            let counts @ [channels, patterns, shards] =
                self.subscribed.names.each_ref().map(BTreeSet::len);
            self.client.details().subscriptions = counts;
            let count = if scope == Scope::Shard {
                shards
            } else {
                channels + patterns
            };
            Reply::Push(vec![
                Reply::bulk(command),
                Reply::optional(name.cloned()),
                Reply::count(count),
            ])
            .encode_into(self.version, &mut out);
        }
        if ends {
            self.send_messages_first();
        }
        Ok(out)
    }

    pub(super) fn unsubscribe_all(&mut self) {
        for scope in [Scope::Channel, Scope::Pattern, Scope::Shard] {
            while let Some(name) = self.subscribed.names[scope as usize].first().cloned() {
                self.unsubscribe(scope, &name);
            }
        }
        self.client.details().subscriptions = [0; 3];
    }

    fn subscribe(&mut self, scope: Scope, name: Bytes) {
        if self.subscribed.names[scope as usize].insert(name.clone()) {
            self.subscribed.bytes += SUBSCRIPTION_BYTES + name.len();
            let (now, registry) = (self.now(), self.context.registry());
            registry.subscriber_counts.add(scope.topic(), &name);
            lock(&registry.subscriptions).add(scope, name, &self.client, now);
        }
    }

    fn unsubscribe(&mut self, scope: Scope, name: &Bytes) {
        if self.subscribed.names[scope as usize].remove(name) {
            self.subscribed.bytes -= SUBSCRIPTION_BYTES + name.len();
            let registry = self.context.registry();
            lock(&registry.subscriptions).remove(scope, name, self.client.id);
            registry.subscriber_counts.remove(scope.topic(), name);
        }
    }
}
