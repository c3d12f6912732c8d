//! Runs MULTI, EXEC and WATCH on the `Transaction` of a connection.
//!
//! The connection queues and checks. EXEC is one request with the watched revisions, which apply
//! compares. Commands of the node, such as CLIENT SETNAME, run after it if it was executed.

use std::sync::Arc;

use bytes::Bytes;
use kelp_redis::command::Command;
use kelp_redis::route::{DirectCommand, NodeCommand, Route, TransactionCommand};
use kelp_redis::shard::check_transaction;
use kelp_redis::table::Flag;
use kelp_redis::{Reply, Request};
use kelp_state::LARGE_COMMAND_BYTES_MAX;
use kelp_state::shard::Target;

use super::log::hand_to_log;
use super::node::NodeCommands;
use super::parts::Parts;
use super::relay::{Relay, exec_elsewhere, watch_elsewhere};
use super::script_calls::Observers;
use super::view::read;
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::connection::Connection;
use crate::ports::redis_port::connection::STATE_BYTES_FREE;
use crate::ports::redis_port::execute::{Call, Executed, request_too_large};
use crate::ports::redis_port::mark::Mark;
use crate::ports::redis_port::proposal::Purpose;
use crate::ports::redis_port::read::Read;
use crate::ports::redis_port::record::audit_queue;
use crate::ports::redis_port::replies::Replies;
use crate::ports::redis_port::state::{Queued, WatchedKeys};
use crate::ports::relay::Exchange;
use crate::ports::shard::{self, Locality};

pub(crate) const WATCH: Route = Route::Node(NodeCommand::Transaction(TransactionCommand::Watch));

/// A transaction between its EXEC and its start.
struct Exec {
    mark: Mark,
    queue: Vec<Queued>,
    watched: Option<WatchedKeys>,
    call: Arc<Call>,
    may_write: bool,
    observers: Option<Observers>,
}

pub(crate) fn control(parts: &mut Parts, mark: Mark, control: TransactionCommand) {
    let result = match control {
        TransactionCommand::Exec => return exec(parts, mark),
        TransactionCommand::Watch => unreachable!("it starts with its keys"),
        TransactionCommand::Multi => parts.connection.transaction.begin(),
        TransactionCommand::Discard => parts.connection.transaction.discard(),
        // An open transaction queues it, so there are only watched keys to forget.
        TransactionCommand::Unwatch => {
            parts.connection.transaction.clear();
            Ok(())
        }
    };
    parts.answer(mark, result.map(|()| Reply::ok()));
}

pub(crate) fn queue(
    parts: &mut Parts,
    mark: Mark,

    command: &'static Command,
    arguments: Vec<Bytes>,
) {
    let queued = Queued::new(command, arguments, mark.bytes);
    if let Err(error) = parts.may_hold(queued.bytes) {
        let error = long_transaction_error(&parts.connection, &queued).unwrap_or(error);
        return parts.reject(mark, error);
    }
    parts.connection.transaction.push(queued);
    parts.answer(mark, Ok(Reply::simple("QUEUED")));
}

pub(crate) fn watch(
    parts: &mut Parts,
    mark: Mark,
    locality: Locality,
    command: &'static Command,
    arguments: Vec<Bytes>,
) {
    if parts.connection.transaction.is_open() {
        return parts.answer(
            mark,
            Err(Failure::of("ERR WATCH inside MULTI is not allowed")),
        );
    }
    let keys = &arguments[1..];
    if let Err(error) = parts.may_hold(keys.iter().map(WatchedKeys::bytes_of).sum()) {
        parts.connection.fail_watch();
        return parts.refuse(mark, error);
    }
    let (context, database) = (Arc::clone(&parts.context), parts.connection.database);
    let credential = parts.connection.login.gate.actor().credential;
    let watched = parts.connection.transaction.watch(&context);
    let keys: Vec<_> = keys
        .iter()
        .filter_map(|key| watched.add((database, Bytes::copy_from_slice(key))))
        .collect();
    if let Locality::Elsewhere(target) = locality {
        return watch_elsewhere(parts, mark, parts.connection.single_call(arguments), target);
    }
    let read = async move {
        let checked = context.view_for(credential, database, command, &arguments);
        WatchedKeys::read(&context, checked.await?.view, keys).await
    };
    // The revisions must include the connection's earlier writes, and none of its later ones.
    parts.alone(mark, read, move |parts, seen| {
        let result = seen.map(|seen| {
            if let Some(watched) = parts.connection.transaction.watched_mut() {
                watched.note_read(seen);
            }
            Reply::ok()
        });
        parts.answer(mark, result);
    });
}

fn exec(parts: &mut Parts, mut mark: Mark) {
    let may_write = parts.connection.transaction.may_write();
    let (queue, watched) = match parts.connection.transaction.finish() {
        Ok(finished) => finished,
        Err(error) => return parts.answer(mark, Err(error)),
    };
    if let Some(text) = slot_refusal_of_queue(&parts.connection, &queue, watched.as_ref()) {
        return parts.refuse(mark, Failure::new(text));
    }
    hold_until_answered(&mut parts.replies, &mut mark, &queue);
    let call = transaction_call(&parts.connection, &queue, watched.as_ref());
    let observers = Observers::of(&parts.connection, queue.iter().map(|queued| queued.command));
    Exec {
        mark,
        queue,
        watched,
        call,
        may_write,
        observers,
    }
    .start(parts);
}

impl Exec {
    fn start(mut self, parts: &mut Parts) {
        let slots = parts.facts().slots;
        let Request {
            commands, watches, ..
        } = &self.call.request;
        if slots.is_some_and(|slots| !slots.served.has_databases)
            && parts.connection.hops == 0
            && watches.is_empty()
            && shard::begins_in_first_shard(commands.iter().map(Vec::as_slice))
        {
            return self.run_elsewhere(parts, Target::FirstShard, None);
        }
        let Some(slots) = slots.filter(|_| !parts.connection.is_cluster()) else {
            return self.run_here(parts);
        };
        let exchange = self
            .watched
            .as_mut()
            .and_then(WatchedKeys::take_complete_exchange);
        let exchange = exchange.filter(|exchange| exchange.origin == parts.connection.origin());
        let target = match Locality::of_transaction(slots, self.call.database, &self.call.request) {
            Locality::Elsewhere(target) => target,
            // A split was aborted under its WATCH, which this node has then relayed to itself.
            _ if exchange.is_some()
                && let Some(watch) = self.call.request.watches.first() =>
            {
                Target::of_key(watch.database, &watch.key)
            }
            Locality::MayMove => {
                return parts.hand_to(|relay: &mut Relay, parts| {
                    relay.keep(parts, self.mark, Arc::clone(&self.call), self.queue.clone());
                    self.run_here(parts);
                });
            }
            Locality::Here | Locality::Spread => return self.run_here(parts),
        };
        self.run_elsewhere(parts, target, exchange);
    }

    fn run_elsewhere(self, parts: &mut Parts, target: Target, exchange: Option<Exchange>) {
        if let Some(observers) = self.observers {
            observers.note_unknown(&parts.connection);
        }
        exec_elsewhere(parts, self.mark, &self.call, self.queue, target, exchange);
    }

    fn run_here(self, parts: &mut Parts) {
        let Self {
            mark,
            queue,
            watched,
            mut call,
            may_write: writes,
            observers,
        } = self;
        let observers = observers.and_then(|own| own.ask(&parts.connection, &mut call));
        audit_queue(&parts.connection, &queue);
        let absent = watched.filter(WatchedKeys::has_absent);
        // Only trials limit the number of scripts that run on a view.
        let needs_trial = !writes
            && queue
                .iter()
                .any(|queued| queued.command.has(Flag::MayWrite));
        if is_simple(&queue) && absent.is_none() && !needs_trial && observers.is_none() {
            return if writes {
                hand_to_log(parts, mark, call);
            } else {
                read(parts, mark, Read::Request(call));
            };
        }
        let context = Arc::clone(&parts.context);
        let observed = observers.map(|own| (own, Arc::clone(&call)));
        let work = async move {
            if let Some(watched) = absent {
                return watched.propose(Arc::unwrap_or_clone(call)).await;
            }
            if writes {
                context.propose(&call, Purpose::Command).await
            } else {
                context.execute(&call, Purpose::Command).await
            }
        };
        parts.alone(mark, work, move |parts, mut result| {
            if let Some((observers, call)) = observed {
                observers.take(&parts.connection, &call, &mut result);
            }
            finish_transaction(parts, mark, queue, result, Parts::executed);
        });
    }
}

/// Takes the result of the request of EXEC. `answer` replies if nothing else is left to do.
pub(crate) fn finish_transaction(
    parts: &mut Parts,
    mark: Mark,
    queue: Vec<Queued>,
    result: Result<Executed>,
    answer: fn(&mut Parts, Mark, Result<Executed>),
) {
    match result {
        Ok(Executed { reply, .. })
            if !is_simple(&queue) && matches!(reply[..], [b'*', b'0'..=b'9', ..]) =>
        {
            parts.hand_to(move |node: &mut NodeCommands, parts| {
                node.finish_transaction(parts, mark, queue, reply);
            });
        }
        result => answer(parts, mark, result),
    }
}

fn slot_refusal_of_queue(
    connection: &Connection,
    queue: &[Queued],
    watched: Option<&WatchedKeys>,
) -> Option<String> {
    shard::refusal(&connection.context.port, &connection.login.caller, || {
        let keys = watched.map_or_default(WatchedKeys::watches);
        let in_request = queue.iter().filter(|queued| !queued.is_of_node());
        check_transaction(
            connection.database,
            &keys,
            in_request.map(|queued| &queued.arguments[..]),
        )
    })
}

fn transaction_call(
    connection: &Connection,
    queue: &[Queued],
    watched: Option<&WatchedKeys>,
) -> Arc<Call> {
    let in_request = queue.iter().filter(|queued| !queued.is_of_node());
    let commands = in_request.map(|queued| {
        connection
            .recipient
            .track(queued.command, &queued.arguments);
        queued.arguments.clone()
    });
    connection.call_of(Request {
        is_transaction: true,
        watches: watched.map_or_default(WatchedKeys::watches),
        commands: commands.collect(),
        ..Request::command(Vec::new(), connection.version)
    })
}

/// The error for a write that makes the open transaction too long for the log.
fn long_transaction_error(connection: &Connection, next: &Queued) -> Option<Failure> {
    let queued = connection.transaction.queued().iter().chain([next]);
    let is_over = || argument_bytes(queued) > LARGE_COMMAND_BYTES_MAX;
    (next.command.may_write() && is_over()).then(request_too_large)
}

/// Counts the commands of a long transaction towards the memory of its EXEC.
fn hold_until_answered(replies: &mut Replies, mark: &mut Mark, queue: &[Queued]) {
    let bytes = argument_bytes(queue.iter());
    if bytes > STATE_BYTES_FREE {
        mark.held_bytes += bytes;
        replies.memory.in_flight_bytes += bytes;
    }
}

fn argument_bytes<'a>(queued: impl Iterator<Item = &'a Queued>) -> usize {
    let arguments = queued.flat_map(|queued| &queued.arguments);
    arguments.map(Bytes::len).sum()
}

/// Whether no command changes the connection. Later commands must wait for one that does.
fn is_simple(queue: &[Queued]) -> bool {
    !queue.iter().any(|queued| {
        matches!(
            queued.command.route,
            Route::Node(_) | Route::Direct(DirectCommand::Select)
        )
    })
}
