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

use super::Next;
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::command_meta::CommandMeta;
use crate::ports::redis_port::connection::Connection;
use crate::ports::redis_port::input_pass::InputPass;
use crate::ports::redis_port::messages::send_messages_first;
use crate::ports::redis_port::node::encoded;
use crate::ports::redis_port::node::range::range;
use crate::ports::redis_port::order::StartRule;
use crate::ports::redis_port::outage::in_time;
use crate::ports::redis_port::peers::{BODY_BYTES_MAX, too_large};
use crate::ports::redis_port::publish::publish_message;
use crate::ports::redis_port::record::audit_node_command;
use crate::ports::redis_port::replies::Replies;
use crate::ports::redis_port::scheduler::Scheduler;
use crate::ports::redis_port::state::{Queued, StaleReads, Subscribed};
use crate::ports::redis_port::subscriptions::Message;

const NOT_COUNTED: &str = "no leader has recorded the subscription; connect and subscribe again";

/// Runs a command of the node when its turn has come. A subscription also waits until this node has
/// applied all that was acknowledged before it arrived, so that it gets no message of an earlier
/// script or notification.
pub(crate) fn start(
    connection: &Connection,
    pass: &InputPass,
    rule: StartRule,
    command: &'static Command,
    node: NodeCommand,
    words: Vec<Bytes>,
) -> Next {
    let run = move |own: &mut Scheduler, meta: &mut CommandMeta| {
        let (connection, replies, pass) = (&mut own.connection, &mut own.replies, &mut own.pass);
        let password = match node {
            NodeCommand::Server(ServerCommand::Sync) => return rdb::start(connection),
            NodeCommand::Server(ServerCommand::ConfigSet) => new_password(&words[2..]),
            _ => None,
        };
        let reply = execute(connection, replies, pass, meta, command, node, words);
        match password {
            Some(password) => change_password(connection, password, reply),
            None if rule == StartRule::Alone => Next::alone(reply.map(Next::encoded)),
            None => Next::Spawn(reply.map(Next::encoded).boxed()),
        }
    };
    if !matches!(node, NodeCommand::Subscribe(_))
        || pass.is_caught_up()
        || connection.is_sentinel()
        || connection.context.replica().raft.view_alone().is_some()
    {
        return Next::in_turn(rule, run);
    }
    let ((context, client), arrived) = (connection.handles(), pass.arrived());
    Next::alone(async move {
        let caught_up = context.catch_up().await;
        Next::then(move |scheduler, meta| {
            if caught_up.is_err() {
                client.quit();
                return Next::Fail(Failure::unavailable(NOT_COUNTED));
            }
            scheduler.pass.note_caught_up(arrived);
            run(scheduler, meta)
        })
    })
}

/// Runs the node's commands, and inserts their replies into `array`.
pub(crate) fn finish_transaction(
    connection: &mut Connection,
    replies: &mut Replies,
    pass: &mut InputPass,
    meta: &CommandMeta,
    queue: Vec<Queued>,
    mut array: Bytes,
) -> Next {
    let header_end = array.iter().position(|byte| *byte == b'\n');
    array.advance(header_end.map_or(0, |at| at + 1));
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
            let reply = execute(connection, replies, pass, meta, command, node, arguments);
            items.push(reply);
            continue;
        }
        if has_tracking_changed {
            let recipient = &connection.recipient;
            recipient.invalidate_read(command, &arguments);
            if command.runs_script() && recipient.tracking.tracks_next_read() {
                recipient.invalidate_all();
            }
        }
        connection.database = command
            .selected_database(&arguments)
            .unwrap_or(connection.database);
        let before = array.clone();
        Reply::decode(&mut array);
        items.push(std::future::ready(Ok(before[..before.len() - array.len()].into())).boxed());
    }
    if let Some(exec) = meta.command {
        connection.forget_caching(exec);
    }
    let version = meta.version;
    Next::alone(async move {
        let mut out = BytesMut::new();
        RespEncoder::new(&mut out, version).array(items.len());
        for part in items {
            let encode = |failure| Reply::from(failure).encode(version);
            out.unsplit(part.await.unwrap_or_else(encode));
        }
        Next::Encoded(out)
    })
}

/// Changes the connection now, and returns the rest of the work with the encoded reply.
fn execute(
    connection: &mut Connection,
    replies: &mut Replies,
    pass: &mut InputPass,
    meta: &CommandMeta,
    command: &'static Command,
    node: NodeCommand,
    mut arguments: Vec<Bytes>,
) -> BoxFuture<'static, Result<BytesMut>> {
    // INFO and CLIENT LIST must show the earlier commands of this pass.
    replies.recorder.update_metrics(&connection.context);
    connection.update_details(pass);
    let version = connection.version;
    if let Err(error) = admit_node_command(connection, command, &arguments) {
        return encoded(std::future::ready(Err(error)), version);
    }
    let call = |words| connection.node_call(command, words);
    let result = match node {
        NodeCommand::Acl(own) => return encoded(call(arguments).acl(own), version),
        NodeCommand::AllNodes(own) => return encoded(call(arguments).all_nodes(own), version),
        NodeCommand::Cluster(own) => return encoded(call(arguments).cluster(own), version),
        NodeCommand::Sentinel(own) => return encoded(call(arguments).sentinel(own), version),
        NodeCommand::Server(ServerCommand::ReplicationOptions) => {
            connection.sync_options.configure(&arguments[1..])
        }
        NodeCommand::Server(own) => return encoded(call(arguments).server(own), version),
        NodeCommand::Range => {
            let page = range(call(arguments), connection.database, connection.origin());
            return encoded(page, version);
        }
        NodeCommand::Changes => unreachable!("it blocks, and no transaction queues it"),
        NodeCommand::Slow(own) => return encoded(call(arguments).slow(own), version),
        NodeCommand::Client(client) => {
            connection.client_command(replies, meta, client, &arguments[2..])
        }
        NodeCommand::Connection(own) => {
            connection_command(connection, replies, meta, own, &arguments[1..])
        }
        NodeCommand::Subscribe(topic) => {
            let names = &arguments[1..];
            let bytes = names.iter().map(Subscribed::bytes_of).sum();
            if let Err(error) = connection.may_hold(bytes, &replies.memory) {
                return std::future::ready(Err(error)).boxed();
            }
            let (now, recipient) = (pass.now(&connection.context), &mut connection.recipient);
            let reply = recipient.subscribe(command, topic, names, version, now);
            replies.slots.force_reply(meta.slot);
            return once_counted(connection, reply);
        }
        NodeCommand::Unsubscribe(topic) => {
            let names = arguments.split_off(1);
            let reply = connection
                .recipient
                .unsubscribe(command, topic, names, version);
            // After these replies, a client in RESP2 would take a message for the reply to a command.
            send_messages_first(connection, replies);
            replies.slots.force_reply(meta.slot);
            return std::future::ready(Ok(reply)).boxed();
        }
        // Only UNWATCH is queued, and EXEC has already forgotten the keys.
        NodeCommand::Transaction(_) => Ok(Reply::ok()),
    };
    // HELLO and RESET reply in the version that they have set.
    std::future::ready(result.map(|reply| reply.encode(connection.version))).boxed()
}

/// SELECT, and the commands whose handlers need no state.
pub(crate) fn answer_at_once(
    connection: &mut Connection,
    command: &Command,
    words: Vec<Bytes>,
) -> Next {
    match command.route {
        Route::Direct(DirectCommand::Select) => {
            let selected = kelp_redis::arguments::database(&words[1])
                .map(|database| connection.database = database);
            Next::reply(selected.map(|()| Reply::ok()).map_err(Into::into))
        }
        Route::Direct(DirectCommand::Ping) if connection.only_receives() && words.len() <= 2 => {
            let text = words.get(1).cloned().unwrap_or_default();
            Next::Reply(Reply::bulks(["pong".into(), text]))
        }
        _ => match connection.single_call(words).without_state() {
            Ok(outcome) => Next::EncodedRead(outcome.reply.encode(connection.version)),
            Err(failure) => Next::Fail(failure),
        },
    }
}

pub(crate) fn publish(
    connection: &Connection,
    meta: &CommandMeta,
    rule: StartRule,
    command: &'static Command,
    topic: Topic,
    arguments: &[Bytes],
) -> Next {
    if meta.bytes > BODY_BYTES_MAX {
        return Next::Refuse(too_large());
    }
    let (channel, payload) = (arguments[1].clone(), arguments[2].clone());
    let database = connection.database;
    Next::in_turn(rule, move |scheduler, _| {
        let (context, login) = (&scheduler.connection.context, &scheduler.connection.login);
        let words = [command.name.into(), channel.clone()];
        if let Err(error) = login.check_again(|own| own.check_in(database, command, &words)) {
            return Next::Refuse(error);
        }
        let message = Message {
            channel,
            payload,
            is_sharded: topic == Topic::Shard,
            sent: context.port.clock.monotonic(),
        };
        Next::Spawn(publish_message(context, &message).map(Next::Reply).boxed())
    })
}

/// The value of `requirepass` among the pairs of CONFIG SET.
fn new_password(pairs: &[Bytes]) -> Option<Bytes> {
    let (pairs, _) = pairs.as_chunks();
    let pair = pairs.iter().find(|[name, _]| is(name, "requirepass"));
    pair.map(|[_, password]| password.clone())
}

/// CONFIG SET requirepass ends each login of `default`. The client that has sent it knows the new
/// password, so the node logs it in with that, and it stays connected as in Redis. It gains no right
/// by this: it could send AUTH.
fn change_password(
    connection: &mut Connection,
    password: Bytes,
    reply: BoxFuture<'static, Result<BytesMut>>,
) -> Next {
    // Until the work has ended, the connection runs no command and gets no message.
    let login = connection.login.gate.hold_default(password);
    Next::alone(async move {
        let reply = reply.await;
        let credential = match login {
            Some(login) if reply.is_ok() => login.await,
            _ => None,
        };
        Next::then(move |scheduler, meta| {
            scheduler.proceed(meta, Next::encoded(reply));
            if scheduler.connection.login.gate.end_hold(credential) {
                scheduler.connection.follow_user(&mut scheduler.replies);
            }
            Next::Pending
        })
    })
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
    meta: &CommandMeta,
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
        ConnectionCommand::Reads => connection.stale_reads = StaleReads::parse(arguments)?,
        ConnectionCommand::Reset => {
            if connection.recipient.is_subscribed() {
                send_messages_first(connection, replies);
            }
            connection.reset();
            replies.slots.reset_mode();
            connection.login.gate.log_out();
            connection.show_user();
            replies.slots.force_reply(meta.slot);
            return Ok(Reply::simple("RESET"));
        }
        ConnectionCommand::Monitor if meta.command.is_some_and(Command::is_exec) => {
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
