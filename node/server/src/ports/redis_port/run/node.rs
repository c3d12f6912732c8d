//! Starts the commands that the node executes. Those about the connection end here; the others
//! continue in a `NodeCall`.

pub(crate) mod rdb;

use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelp_admin::logs::AUDIT_TARGET;
use kelp_redis::Reply;
use kelp_redis::arguments::{is, shown};
use kelp_redis::command::{Command, Property};
use kelp_redis::route::{
    ClientCommand, ConnectionCommand, DirectCommand, NodeCommand, Route, ServerCommand,
};
use kelp_redis::subscribers::Topic;
use kelp_redis::table::Flag;
use kelp_wire::RespEncoder;

use super::parts::Parts;
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::connection::Connection;
use crate::ports::redis_port::mark::Mark;
use crate::ports::redis_port::messages::send_messages_first;
use crate::ports::redis_port::node::encoded;
use crate::ports::redis_port::node::range::range;
use crate::ports::redis_port::order::Turn;
use crate::ports::redis_port::outage::in_time;
use crate::ports::redis_port::peers::{BODY_BYTES_MAX, too_large};
use crate::ports::redis_port::publish::publish_message;
use crate::ports::redis_port::record::audit_node_command;
use crate::ports::redis_port::replies::Replies;
use crate::ports::redis_port::state::{Queued, Subscribed};
use crate::ports::redis_port::subscriptions::Message;

use rdb::Rdb;

const NOT_COUNTED: &str = "no leader has recorded the subscription; connect and subscribe again";

#[derive(Default)]
pub(crate) struct NodeCommands {
    pub(crate) rdb: Rdb,
}

impl NodeCommands {
    /// Runs a command whose turn has come.
    pub(crate) fn start(
        &mut self,
        parts: &mut Parts,
        mark: Mark,
        turn: Turn,
        command: &'static Command,
        node: NodeCommand,
        words: Vec<Bytes>,
    ) {
        let password = match node {
            NodeCommand::Server(ServerCommand::Sync) => return self.rdb.start(parts, mark),
            NodeCommand::Server(ServerCommand::ConfigSet) => {
                let (pairs, _) = words[2..].as_chunks();
                let pair = pairs.iter().find(|[name, _]| is(name, "requirepass"));
                pair.map(|[_, password]| password.clone())
            }
            _ => None,
        };
        let reply = self.execute(parts, mark, command, node, words);
        match password {
            Some(password) => change_password(parts, mark, password, reply),
            None if turn == Turn::Alone => parts.reply_alone(mark, reply, Parts::answer_work),
            None => parts.spawn(reply, move |parts, reply| parts.answer_work(mark, reply)),
        }
    }

    /// Runs the node's commands, and inserts their replies into the array `replies`.
    pub(crate) fn finish_transaction(
        &mut self,
        parts: &mut Parts,
        mark: Mark,
        queue: Vec<Queued>,
        mut replies: Bytes,
    ) {
        replies.advance(
            replies
                .iter()
                .position(|byte| *byte == b'\n')
                .map_or(0, |at| at + 1),
        );
        let (mut items, mut has_tracking_changed) = (Vec::new(), false);
        for Queued {
            command, arguments, ..
        } in queue
        {
            if let Route::Node(node) = command.route {
                has_tracking_changed |= matches!(
                    node,
                    NodeCommand::Client(ClientCommand::Tracking | ClientCommand::Caching)
                );
                items.push(self.execute(parts, mark, command, node, arguments));
                continue;
            }
            if has_tracking_changed {
                let recipient = &parts.connection.recipient;
                recipient.invalidate_read(command, &arguments);
                if command.runs_script() && recipient.tracking.tracks_next_read() {
                    recipient.invalidate_all();
                }
            }
            parts.connection.database = command
                .selected_database(&arguments)
                .unwrap_or(parts.connection.database);
            let before = replies.clone();
            Reply::decode(&mut replies);
            items.push(
                std::future::ready(Ok(before[..before.len() - replies.len()].into())).boxed(),
            );
        }
        if let Some(exec) = mark.command {
            parts.connection.forget_caching(exec);
        }
        let joined = async move {
            let mut out = BytesMut::new();
            RespEncoder::new(&mut out, mark.version).array(items.len());
            for part in items {
                out.unsplit(
                    part.await
                        .unwrap_or_else(|failure| Reply::from(failure).encode(mark.version)),
                );
            }
            out
        };
        parts.reply_alone(mark, joined, Parts::answer_encoded);
    }

    /// Changes the connection now, and returns the rest of the work with the encoded reply.
    fn execute(
        &mut self,
        parts: &mut Parts,
        mark: Mark,
        command: &'static Command,
        node: NodeCommand,
        mut arguments: Vec<Bytes>,
    ) -> BoxFuture<'static, Result<BytesMut>> {
        // INFO and CLIENT LIST must show the earlier commands of this pass.
        parts.replies.recorder.update_metrics(&parts.context);
        parts.update_details();
        let version = parts.connection.version;
        if let Err(error) = admit_node_command(&parts.connection, command, &arguments) {
            return encoded(std::future::ready(Err(error)), version);
        }
        let connection = &mut parts.connection;
        let call = |words| connection.node_call(command, words);
        let result = match node {
            NodeCommand::Acl(own) => return encoded(call(arguments).acl(own), version),
            NodeCommand::AllNodes(own) => return encoded(call(arguments).all_nodes(own), version),
            NodeCommand::Cluster(own) => return encoded(call(arguments).cluster(own), version),
            NodeCommand::Sentinel(own) => return encoded(call(arguments).sentinel(own), version),
            NodeCommand::Server(ServerCommand::ReplicationOptions) => {
                self.rdb.configure(&arguments[1..])
            }
            NodeCommand::Server(own) => return encoded(call(arguments).server(own), version),
            NodeCommand::Range => {
                let page = range(call(arguments), connection.database, connection.origin());
                return encoded(page, version);
            }
            NodeCommand::Changes => unreachable!("it blocks, and no transaction queues it"),
            NodeCommand::Slow(slow) => {
                return encoded(call(arguments).slow(slow), version);
            }
            NodeCommand::Client(client) => {
                connection.client_command(&mut parts.replies, mark, client, &arguments[2..])
            }
            NodeCommand::Connection(own) => connection_command(
                &mut parts.connection,
                &mut parts.replies,
                mark,
                own,
                &arguments[1..],
            ),
            NodeCommand::Subscribe(topic) => {
                let names = &arguments[1..];
                match parts.may_hold(names.iter().map(Subscribed::bytes_of).sum()) {
                    Ok(()) => {
                        let now = parts.now();
                        let replies = parts
                            .connection
                            .recipient
                            .subscribe(command, topic, names, version, now);
                        parts.replies.slots.force_reply(mark.slot);
                        return once_counted(&parts.connection, replies);
                    }
                    Err(error) => Err(error),
                }
            }
            NodeCommand::Unsubscribe(topic) => {
                let names = arguments.split_off(1);
                let replies = connection
                    .recipient
                    .unsubscribe(command, topic, names, version);
                // After these replies, a client in RESP2 would take a message for the reply to a command.
                send_messages_first(&mut parts.connection, &mut parts.replies);
                parts.replies.slots.force_reply(mark.slot);
                return std::future::ready(Ok(replies)).boxed();
            }
            // Only UNWATCH is queued, and EXEC has already forgotten the keys.
            NodeCommand::Transaction(_) => Ok(Reply::ok()),
        };
        // HELLO and RESET reply in the version that they have set.
        std::future::ready(result.map(|reply| reply.encode(parts.connection.version))).boxed()
    }
}

/// SELECT, and the commands whose handlers need no state.
pub(crate) fn answer_at_once(parts: &mut Parts, mark: Mark, command: &Command, words: Vec<Bytes>) {
    let connection = &mut parts.connection;
    match command.route {
        Route::Direct(DirectCommand::Select) => {
            let selected = kelp_redis::arguments::database(&words[1])
                .map(|database| connection.database = database);
            parts.answer(mark, selected.map(|()| Reply::ok()).map_err(Into::into));
        }
        Route::Direct(DirectCommand::Ping) if connection.only_receives() && words.len() <= 2 => {
            let text = words.get(1).cloned().unwrap_or_default();
            parts.answer(mark, Ok(Reply::bulks(["pong".into(), text])));
        }
        _ => match connection.single_call(words).without_state() {
            Ok(outcome) => parts.answer_read(mark, outcome.reply.encode(mark.version)),
            Err(failure) => parts.fail(mark, failure),
        },
    }
}

pub(crate) fn publish(
    parts: &mut Parts,
    mark: Mark,
    turn: Turn,
    command: &'static Command,
    topic: Topic,
    arguments: &[Bytes],
) {
    if mark.bytes > BODY_BYTES_MAX {
        return parts.refuse(mark, too_large());
    }
    let (channel, payload, is_sharded) = (
        arguments[1].clone(),
        arguments[2].clone(),
        topic == Topic::Shard,
    );
    let database = parts.connection.database;
    let send = move |parts: &mut Parts| {
        let words = [command.name.into(), channel.clone()];
        if let Err(error) = parts
            .connection
            .login
            .check_again(|own| own.check_in(database, command, &words))
        {
            return parts.refuse(mark, error);
        }
        let sent = parts.context.port.clock.monotonic();
        let count = publish_message(
            &parts.context,
            &Message {
                channel,
                payload,
                is_sharded,
                sent,
            },
        );
        parts.spawn(count.boxed(), move |parts, count| {
            parts.answer(mark, Ok(count));
        });
    };
    parts.in_turn(mark, turn, send);
}

/// CONFIG SET requirepass ends each login of `default`. The client that has sent it knows the new
/// password, so the node logs it in with that, and it stays connected as in Redis. It gains no right
/// by this: it could send AUTH.
fn change_password(
    parts: &mut Parts,
    mark: Mark,
    password: Bytes,
    reply: BoxFuture<'static, Result<BytesMut>>,
) {
    // Until the work has ended, the connection runs no command and gets no message.
    let login = parts.connection.login.gate.hold_default(password);
    let work = async move {
        let reply = reply.await;
        let credential = match login {
            Some(login) if reply.is_ok() => login.await,
            _ => None,
        };
        (reply, credential)
    };
    parts.alone(mark, work, move |parts, (reply, credential)| {
        parts.answer_work(mark, reply);
        if parts.connection.login.gate.end_hold(credential) {
            parts.connection.follow_user(&mut parts.replies);
        }
    });
}

/// Checks the rights again, because the command has waited. An allowed one leaves its audit record.
fn admit_node_command(
    connection: &Connection,
    command: &Command,
    arguments: &[Bytes],
) -> Result<()> {
    if !command.has(Flag::NoAuth) {
        connection.check_again(command, arguments)?;
    }
    audit_node_command(&connection.context, &connection.login, command, arguments);
    let count_max = command.arity.unsigned_abs() + 1;
    if command.is(Property::OneOptionalArgument) && arguments.len() as u64 > count_max {
        return Err(Failure::new(format!(
            "ERR unknown subcommand or wrong number of arguments for '{}'. Try {} HELP.",
            shown(&arguments[1]),
            shown(&arguments[0]).to_uppercase()
        )));
    }
    Ok(())
}

fn connection_command(
    connection: &mut Connection,
    replies: &mut Replies,
    mark: Mark,
    command: ConnectionCommand,
    arguments: &[Bytes],
) -> Result<Reply> {
    match command {
        // The login was a part of its check.
        ConnectionCommand::Auth => {}
        ConnectionCommand::Hello => return connection.hello(arguments),
        ConnectionCommand::WhoAmI => {
            return Ok(Reply::bulk(connection.login.gate.user_name().to_owned()));
        }
        ConnectionCommand::Quit => connection.client.quit(),
        ConnectionCommand::Reset => {
            if connection.recipient.is_subscribed() {
                send_messages_first(connection, replies);
            }
            connection.reset();
            replies.slots.reset_mode();
            connection.login.gate.log_out();
            connection.show_user();
            replies.slots.force_reply(mark.slot);
            return Ok(Reply::simple("RESET"));
        }
        ConnectionCommand::Monitor if mark.command.is_some_and(Command::is_exec) => {
            return Err(Failure::of(
                "ERR MONITOR isn't allowed for DENY BLOCKING client",
            ));
        }
        ConnectionCommand::Monitor => {
            if connection.recipient.start_monitoring() {
                tracing::info!(target: AUDIT_TARGET, by = %connection.login.caller, "a client monitors Redis commands");
            }
        }
    }
    Ok(Reply::ok())
}

/// Starts a subscription once this node has applied all that was acknowledged before it arrived, so
/// that it gets no message of an earlier script or notification.
pub(super) fn once_caught_up(
    parts: &mut Parts,
    mark: Mark,
    turn: Turn,
    start: impl FnOnce(&mut Parts) + Send + 'static,
) {
    if parts.pass.is_caught_up()
        || parts.connection.is_sentinel()
        || parts.context.replica().raft.view_alone().is_some()
    {
        return parts.in_turn(mark, turn, start);
    }
    let (context, arrived) = (Arc::clone(&parts.context), parts.pass.arrived());
    let caught_up = async move { context.catch_up().await };
    parts.alone(mark, caught_up, move |parts, caught_up| {
        if caught_up.is_ok() {
            parts.pass.note_caught_up(arrived);
            return start(parts);
        }
        parts.connection.client.quit();
        parts.fail(mark, Failure::unavailable(NOT_COUNTED));
    });
}

/// Delays the replies to new subscriptions until scripts count them. If that takes too long, the
/// connection is closed after the error, because it may already have received messages.
fn once_counted(
    connection: &Connection,
    replies: BytesMut,
) -> BoxFuture<'static, Result<BytesMut>> {
    if connection.is_sentinel() {
        return std::future::ready(Ok(replies)).boxed();
    }
    let logged = connection.context.registry().subscriber_counts.logged();
    let client = Arc::clone(&connection.client);
    let context = Arc::clone(&connection.context);
    async move {
        if in_time(&context, logged).await.is_some() {
            return Ok(replies);
        }
        client.quit();
        Err(Failure::unavailable(NOT_COUNTED))
    }
    .boxed()
}
