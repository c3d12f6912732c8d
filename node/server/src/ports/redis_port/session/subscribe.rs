//! PUBLISH and the commands that subscribe, in their order with the connection's other commands.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelp_redis::Class;
use kelp_redis::command::Command;
use kelp_redis::route::NodeCommand;
use kelp_redis::subscribers::Topic;
use kelp_redis::table::Flag;

use super::{Mark, Session};
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::execute::Call;
use crate::ports::redis_port::peers::{BODY_BYTES_MAX, too_large};
use crate::ports::redis_port::subscriptions::Message;

const NOT_COUNTED: &str = "no leader has recorded the subscription; connect and subscribe again";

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
        let database = self.database;
        let send = move |session: &mut Self| {
            let words = [command.name.into(), channel.clone()];
            if let Err(error) = session
                .login
                .check_again(|own| own.check_in(database, command, &words))
            {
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
        // The notifications of later writes must not overtake the message.
        let notifies = self.settings().is_some_and(|settings| {
            settings.notifies(Class::Keyspace) || settings.notifies(Class::Keyevent)
        });
        if notifies && !self.have_earlier_run() {
            self.after_earlier(mark, send);
        } else {
            self.trail(mark, send);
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
                session.answer_work(mark, reply);
            });
        };
        if self.have_earlier_run() {
            start(self);
        } else {
            self.after_earlier(mark, start);
        }
    }

    /// Delays the replies to new subscriptions until scripts count them. If that takes too long, the
    /// connection is closed after the error, because it may already have received messages.
    pub(super) fn once_counted(&self, replies: BytesMut) -> BoxFuture<'static, Result<BytesMut>> {
        let logged = (!self.is_sentinel).then(|| self.context.subscriptions_logged());
        let Some(logged) = logged.flatten() else {
            return std::future::ready(Ok(replies)).boxed();
        };
        let client = Arc::clone(&self.client);
        let context = Arc::clone(&self.context);
        async move {
            if context.in_time(logged).await.is_some() {
                return Ok(replies);
            }
            client.quit();
            Err(Failure::unavailable(NOT_COUNTED))
        }
        .boxed()
    }
}

/// Whether the request has a script or a PUBLISH, whose messages apply delivers.
pub(super) fn may_publish(call: &Call) -> bool {
    let mut commands = call.request.commands.iter();
    commands.any(|words| {
        Command::resolve(words).is_ok_and(|command| command.innermost(words).0.has(Flag::MayWrite))
    })
}
