//! The relayed commands that join no batch: WATCH, EXEC, and those for several shards.

use std::sync::Arc;

use bytes::Bytes;
use kelp_redis::Reply;
use kelp_redis::command::Command;
use kelp_redis::route::{DirectCommand, Route};
use kelp_state::shard::Target;

use super::round::turn_back;
use super::{answer_relayed, relayed};
use crate::ports::redis_port::command_meta::CommandMeta;
use crate::ports::redis_port::connection::Connection;
use crate::ports::redis_port::execute::Call;
use crate::ports::redis_port::relay::spread_of;
use crate::ports::redis_port::run::Next;
use crate::ports::redis_port::run::transaction::finish_transaction;
use crate::ports::redis_port::run::view::scan::scan_all_shards;
use crate::ports::redis_port::state::Queued;
use crate::ports::relay::Exchange;

pub(crate) fn spread(
    connection: &Connection,
    meta: &mut CommandMeta,
    command: &'static Command,
    arguments: Vec<Bytes>,
) -> Next {
    meta.is_relayed = true;
    let spread = spread_of(
        &connection.context,
        connection.origin(),
        connection.database,
    );
    if command.route == Route::Direct(DirectCommand::Scan) {
        return scan_all_shards(connection, meta.version, spread, arguments);
    }
    Next::alone(async move {
        let result = spread.command(command, &arguments).await;
        Next::then(move |scheduler, meta| {
            let recipient = &scheduler.connection.recipient;
            recipient.invalidate_read(command, &arguments);
            match result {
                Ok(reply) if !command.may_write() => Next::EncodedRead(reply.encode(meta.version)),
                result => Next::reply(result),
            }
        })
    })
}

/// The keys stay watched in the serving session, as long as its exchange is open.
pub(crate) fn watch_elsewhere(
    connection: &mut Connection,
    meta: &mut CommandMeta,
    call: Arc<Call>,
    target: Target,
) -> Next {
    if connection.numbers.is_some() {
        return turn_back(connection, target);
    }
    let mut relayed = relayed(connection, meta, target, &call);
    let watched = connection.transaction.watch(&connection.context);
    relayed.pin(watched.take_exchange());
    Next::alone(async move {
        let (result, exchange) = (relayed.next().await, relayed.into_exchange());
        Next::then(move |scheduler, _| {
            let connection = &mut scheduler.connection;
            let is_watched = result.as_ref().is_ok_and(|own| own.reply.starts_with(b"+"));
            if let Some(exchange) = exchange.filter(|_| is_watched) {
                let watched = connection.transaction.watch(&connection.context);
                watched.note_relayed(&call, exchange);
            } else {
                connection.fail_watch();
            }
            answer_relayed(result)
        })
    })
}

/// Revisions of two shards cannot be compared, so keys that are watched in another count as changed.
pub(crate) fn exec_elsewhere(
    connection: &Connection,
    meta: &mut CommandMeta,
    call: &Arc<Call>,
    queue: Vec<Queued>,
    target: Target,
    exchange: Option<Exchange>,
) -> Next {
    if exchange.is_none() && !call.request.watches.is_empty() {
        return Next::Reply(Reply::NullArray);
    }
    if connection.numbers.is_some() {
        return turn_back(connection, target);
    }
    let mut relayed = relayed(connection, meta, target, call);
    relayed.pin(exchange);
    Next::alone(async move {
        let result = relayed.next().await;
        Next::then(|scheduler, _| {
            let recipient = &scheduler.connection.recipient;
            for queued in &queue {
                recipient.invalidate_read(queued.command, &queued.arguments);
            }
            finish_transaction(queue, result, answer_relayed)
        })
    })
}
