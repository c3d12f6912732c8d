//! Runs MULTI, EXEC and WATCH on the `Transaction` of a connection.
//!
//! The connection queues and checks. EXEC is one request with the watched revisions, which apply
//! compares. Commands of the node, such as CLIENT SETNAME, run after it if it was executed.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use kelp_redis::command::Command;
use kelp_redis::route::{DirectCommand, NodeCommand, Route, TransactionCommand};
use kelp_redis::shard::check_transaction;
use kelp_redis::table::Flag;
use kelp_redis::{Reply, Request};
use kelp_state::LARGE_COMMAND_BYTES_MAX;
use kelp_state::shard::Target;

use super::relay::{exec_elsewhere, watch_elsewhere};
use super::script_calls::Observers;
use super::{Next, node};
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::command_meta::CommandMeta;
use crate::ports::redis_port::connection::{Connection, STATE_BYTES_FREE};
use crate::ports::redis_port::execute::{Call, Executed, request_too_large};
use crate::ports::redis_port::input_pass::InputPass;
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
    queue: Vec<Queued>,
    watched: Option<WatchedKeys>,
    call: Arc<Call>,
    may_write: bool,
    observers: Option<Observers>,
}

pub(crate) fn control(connection: &mut Connection, control: TransactionCommand) -> Next {
    let result = match control {
        TransactionCommand::Exec | TransactionCommand::Watch => unreachable!("it needs more state"),
        TransactionCommand::Multi => connection.transaction.begin(),
        TransactionCommand::Discard => connection.transaction.discard(),
        // An open transaction queues it, so there are only watched keys to forget.
        TransactionCommand::Unwatch => {
            connection.transaction.clear();
            Ok(())
        }
    };
    Next::reply(result.map(|()| Reply::ok()))
}

pub(crate) fn queue(
    connection: &mut Connection,
    replies: &Replies,
    meta: &CommandMeta,
    command: &'static Command,
    arguments: Vec<Bytes>,
) -> Next {
    let queued = Queued::new(command, arguments, meta.bytes);
    if let Err(error) = connection.may_hold(queued.bytes, &replies.memory) {
        let error = long_transaction_error(connection, &queued).unwrap_or(error);
        return Next::Reject(error);
    }
    connection.transaction.push(queued);
    Next::Reply(Reply::simple("QUEUED"))
}

pub(crate) fn watch(
    connection: &mut Connection,
    replies: &Replies,
    meta: &mut CommandMeta,
    locality: Locality,
    command: &'static Command,
    arguments: Vec<Bytes>,
) -> Next {
    if connection.transaction.is_open() {
        return Next::Fail(Failure::of("ERR WATCH inside MULTI is not allowed"));
    }
    let keys = &arguments[1..];
    let bytes = keys.iter().map(WatchedKeys::bytes_of).sum();
    if let Err(error) = connection.may_hold(bytes, &replies.memory) {
        connection.fail_watch();
        return Next::Refuse(error);
    }
    let (context, database) = (Arc::clone(&connection.context), connection.database);
    let credential = connection.login.gate.actor().credential;
    let watched = connection.transaction.watch(&context);
    let keys: Vec<_> = keys
        .iter()
        .filter_map(|key| watched.add((database, Bytes::copy_from_slice(key))))
        .collect();
    if let Locality::Elsewhere(target) = locality {
        let call = connection.single_call(arguments);
        return watch_elsewhere(connection, meta, call, target);
    }
    let read = async move {
        let checked = context.view_for(credential, database, command, &arguments);
        WatchedKeys::read(&context, checked.await?.view, keys).await
    };
    // The revisions must include the connection's earlier writes, and none of its later ones.
    Next::alone(read.map(|seen| match seen {
        Ok(seen) => Next::then(|scheduler, _| {
            if let Some(watched) = scheduler.connection.transaction.watched_mut() {
                watched.note_read(seen);
            }
            Next::Reply(Reply::ok())
        }),
        Err(failure) => Next::Fail(failure),
    }))
}

pub(crate) fn exec(
    connection: &mut Connection,
    replies: &mut Replies,
    pass: &mut InputPass,
    meta: &mut CommandMeta,
) -> Next {
    let may_write = connection.transaction.may_write();
    let (queue, watched) = match connection.transaction.finish() {
        Ok(finished) => finished,
        Err(error) => return Next::Fail(error),
    };
    if let Some(text) = slot_refusal_of_queue(connection, &queue, watched.as_ref()) {
        return Next::Refuse(Failure::new(text));
    }
    hold_until_answered(replies, meta, &queue);
    let call = transaction_call(connection, &queue, watched.as_ref());
    let observers = Observers::of(connection, queue.iter().map(|queued| queued.command));
    Exec {
        queue,
        watched,
        call,
        may_write,
        observers,
    }
    .start(connection, pass, meta)
}

impl Exec {
    fn start(
        mut self,
        connection: &Connection,
        pass: &mut InputPass,
        meta: &mut CommandMeta,
    ) -> Next {
        let slots = pass.facts(&connection.context).slots;
        let Request {
            commands, watches, ..
        } = &self.call.request;
        if slots.is_some_and(|slots| !slots.served.has_databases)
            && connection.hops == 0
            && watches.is_empty()
            && shard::begins_in_first_shard(commands.iter().map(Vec::as_slice))
        {
            return self.run_elsewhere(connection, meta, Target::FirstShard, None);
        }
        let Some(slots) = slots.filter(|_| !connection.is_cluster()) else {
            return self.run_here(connection);
        };
        let exchange = self
            .watched
            .as_mut()
            .and_then(WatchedKeys::take_complete_exchange);
        let exchange = exchange.filter(|exchange| exchange.origin == connection.origin());
        let target = match Locality::of_transaction(slots, self.call.database, &self.call.request) {
            Locality::Elsewhere(target) => target,
            // A split was aborted under its WATCH, which this node has then relayed to itself.
            _ if exchange.is_some()
                && let Some(watch) = self.call.request.watches.first() =>
            {
                Target::of_key(watch.database, &watch.key)
            }
            Locality::MayMove => {
                return Next::then(|own, meta| {
                    let (call, queue) = (Arc::clone(&self.call), self.queue.clone());
                    own.relay
                        .keep(&mut own.order, &own.replies, meta, call, queue);
                    self.run_here(&own.connection)
                });
            }
            Locality::Here | Locality::Spread => return self.run_here(connection),
        };
        self.run_elsewhere(connection, meta, target, exchange)
    }

    fn run_elsewhere(
        self,
        connection: &Connection,
        meta: &mut CommandMeta,
        target: Target,
        exchange: Option<Exchange>,
    ) -> Next {
        if let Some(observers) = self.observers {
            observers.note_unknown(connection);
        }
        exec_elsewhere(connection, meta, &self.call, self.queue, target, exchange)
    }

    fn run_here(self, connection: &Connection) -> Next {
        let (queue, mut call, writes) = (self.queue, self.call, self.may_write);
        let observers = self
            .observers
            .and_then(|own| own.ask(connection, &mut call));
        audit_queue(connection, &queue);
        let absent = self.watched.filter(WatchedKeys::has_absent);
        // Only trials limit the number of scripts that run on a view.
        let needs_trial = !writes
            && queue
                .iter()
                .any(|queued| queued.command.has(Flag::MayWrite));
        // The lane may give it a stale view, on which a watched key can look unchanged.
        let avoids_lane =
            !writes && connection.stale_reads.is_some() && !call.request.watches.is_empty();
        if is_simple(&queue)
            && absent.is_none()
            && !needs_trial
            && observers.is_none()
            && !avoids_lane
        {
            return if writes {
                Next::Propose(call)
            } else {
                Next::Read(Read::Request(call))
            };
        }
        let context = Arc::clone(&connection.context);
        let observed = observers.map(|own| (own, Arc::clone(&call)));
        Next::alone(async move {
            let mut result = match absent {
                Some(watched) => watched.propose(Arc::unwrap_or_clone(call)).await,
                None if writes => context.propose(&call, Purpose::Command).await,
                None => context.execute(&call, Purpose::Command).await,
            };
            Next::then(move |scheduler, _| {
                if let Some((observers, call)) = observed {
                    observers.take(&scheduler.connection, &call, &mut result);
                }
                finish_transaction(queue, result, Next::executed)
            })
        })
    }
}

/// Takes the result of the request of EXEC. `answer` replies if nothing else is left to do.
pub(crate) fn finish_transaction(
    queue: Vec<Queued>,
    result: Result<Executed>,
    answer: fn(Result<Executed>) -> Next,
) -> Next {
    match result {
        Ok(Executed { reply, .. })
            if !is_simple(&queue) && matches!(reply[..], [b'*', b'0'..=b'9', ..]) =>
        {
            Next::then(|own, meta| {
                let (connection, replies) = (&mut own.connection, &mut own.replies);
                node::finish_transaction(connection, replies, &mut own.pass, meta, queue, reply)
            })
        }
        result => answer(result),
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
fn hold_until_answered(replies: &mut Replies, meta: &mut CommandMeta, queue: &[Queued]) {
    let bytes = argument_bytes(queue.iter());
    if bytes > STATE_BYTES_FREE {
        meta.held_bytes += bytes;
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
