//! The relayed commands that join no batch: WATCH, EXEC, and those for several shards.

use std::sync::Arc;

use bytes::Bytes;
use kelp_redis::Reply;
use kelp_redis::command::Command;
use kelp_redis::route::{DirectCommand, Route};
use kelp_state::shard::Target;

use super::round::turn_back;
use super::{answer_relayed, invalidate, relayed};
use crate::ports::redis_port::execute::Call;
use crate::ports::redis_port::mark::Mark;
use crate::ports::redis_port::relay::spread_of;
use crate::ports::redis_port::run::parts::Parts;
use crate::ports::redis_port::run::transaction::finish_transaction;
use crate::ports::redis_port::run::view::scan::scan_all_shards;
use crate::ports::redis_port::state::Queued;
use crate::ports::relay::Exchange;

pub(crate) fn spread(
    parts: &mut Parts,
    mut mark: Mark,
    command: &'static Command,
    arguments: Vec<Bytes>,
) {
    mark.is_relayed = true;
    let spread = spread_of(
        &parts.context,
        parts.connection.origin(),
        parts.connection.database,
    );
    if command.route == Route::Direct(DirectCommand::Scan) {
        return scan_all_shards(parts, mark, spread, arguments);
    }
    let work = async move { (spread.command(command, &arguments).await, arguments) };
    parts.alone(mark, work, move |parts, (result, arguments)| {
        match result {
            Ok(reply) if !command.may_write() => {
                parts.answer_read(mark, reply.encode(mark.version));
            }
            result => parts.answer(mark, result),
        }
        invalidate(&parts.connection, mark.command, &arguments);
    });
}

/// The keys stay watched in the serving session, as long as its exchange is open.
pub(crate) fn watch_elsewhere(parts: &mut Parts, mut mark: Mark, call: Arc<Call>, target: Target) {
    if parts.connection.numbers.is_some() {
        return turn_back(parts, mark, target);
    }
    let mut relayed = relayed(&parts.connection, &mut mark, target, &call);
    relayed.pin(
        parts
            .connection
            .transaction
            .watch(&parts.context)
            .take_exchange(),
    );
    let work = async move { (relayed.next().await, relayed.into_exchange()) };
    parts.alone(mark, work, move |parts, (result, exchange)| {
        match exchange.filter(|_| result.as_ref().is_ok_and(|own| own.reply.starts_with(b"+"))) {
            Some(exchange) => parts
                .connection
                .transaction
                .watch(&parts.context)
                .note_relayed(&call, exchange),
            None => parts.connection.fail_watch(),
        }
        answer_relayed(parts, mark, result);
    });
}

/// Revisions of two shards cannot be compared, so keys that are watched in another count as changed.
pub(crate) fn exec_elsewhere(
    parts: &mut Parts,
    mut mark: Mark,
    call: &Arc<Call>,
    queue: Vec<Queued>,
    target: Target,
    exchange: Option<Exchange>,
) {
    if exchange.is_none() && !call.request.watches.is_empty() {
        return parts.answer(mark, Ok(Reply::NullArray));
    }
    if parts.connection.numbers.is_some() {
        return turn_back(parts, mark, target);
    }
    let mut relayed = relayed(&parts.connection, &mut mark, target, call);
    relayed.pin(exchange);
    parts.alone(
        mark,
        async move { relayed.next().await },
        move |parts, result| {
            for queued in &queue {
                invalidate(&parts.connection, Some(queued.command), &queued.arguments);
            }
            finish_transaction(parts, mark, queue, result, answer_relayed);
        },
    );
}
