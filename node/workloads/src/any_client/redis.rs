//! Executes operations with a Redis client.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::{InvalidReply, outcome_of_error};
use crate::redis::RedisClient;
use kelp_history::{Change, Condition, Operation, Outcome, Seen};
use kelp_redis::Reply;

pub(super) async fn ask(
    client: &mut RedisClient,
    operation: &Operation,
    time_limit: Duration,
) -> Result<Outcome, InvalidReply> {
    let Some(command) = command(operation) else {
        let reason = format!("no command of Redis is a {}", operation.kind());
        return Ok(Outcome::Fail(reason));
    };
    let arguments: Vec<&[u8]> = command.iter().map(Bytes::as_ref).collect();
    let called = client.call(&arguments, Instant::now() + time_limit).await;
    let reply = match called {
        Ok(reply) => reply,
        Err(error) => {
            return Ok(outcome_of_error(
                operation.is_write(),
                error.executed,
                error.text,
            ));
        }
    };
    let seen = seen(operation, &reply).map(kelp_history::Reply::new);
    seen.map(Outcome::Ok).ok_or_else(|| {
        let kind = operation.kind();
        InvalidReply(format!("{kind} was answered with {reply:?}"))
    })
}

/// The command that does this, if there is one.
fn command(operation: &Operation) -> Option<Vec<Bytes>> {
    let name = |name: &'static str| Bytes::from_static(name.as_bytes());
    let named = |first: &'static str, rest: Vec<Bytes>| {
        let mut command = vec![name(first)];
        command.extend(rest);
        command
    };
    Some(match operation {
        Operation::Read { key } => vec![name("GET"), key.clone()],
        Operation::ReadMany { keys } => named("MGET", keys.clone()),
        Operation::Write { key, value } => vec![name("SET"), key.clone(), value.clone()],
        Operation::Delete { key } => vec![name("DEL"), key.clone()],
        Operation::CompareAndSwap {
            key,
            condition,
            value: Some(value),
        } => {
            let condition = match condition {
                Condition::Exists => name("XX"),
                Condition::Absent => name("NX"),
                Condition::Value(_) | Condition::Revision(_) => return None,
            };
            vec![name("SET"), key.clone(), value.clone(), condition]
        }
        Operation::Increment { key, delta } => {
            vec![name("INCRBY"), key.clone(), delta.to_string().into()]
        }
        Operation::Append { key, value } => vec![name("APPEND"), key.clone(), value.clone()],
        Operation::Batch(changes) => match puts(changes) {
            Some(pairs) => named("MSET", pairs),
            None => named("DEL", deletes(changes)?),
        },
        // Redis `SCAN` gives too few guarantees to check.
        Operation::Scan(_)
        | Operation::CompareAndSwap { value: None, .. }
        | Operation::StaleRead { .. }
        | Operation::Lease { .. }
        | Operation::Expire { .. }
        | Operation::Transact { .. }
        | Operation::Redis { .. } => return None,
    })
}

/// The keys and values, if all changes are puts.
fn puts(changes: &[Change]) -> Option<Vec<Bytes>> {
    let mut pairs = Vec::new();
    for change in changes {
        let Change::Put { key, value } = change else {
            return None;
        };
        pairs.extend([key.clone(), value.clone()]);
    }
    Some(pairs)
}

/// The keys, if all changes are deletes.
fn deletes(changes: &[Change]) -> Option<Vec<Bytes>> {
    let key = |change: &Change| match change {
        Change::Delete { key } => Some(key.clone()),
        Change::Put { .. } => None,
    };
    changes.iter().map(key).collect()
}

/// Converts a reply; `None` if it does not match the operation.
fn seen(operation: &Operation, reply: &Reply) -> Option<Seen> {
    let seen = match (operation, reply) {
        (Operation::CompareAndSwap { .. }, Reply::Null) => Seen::Applied(false),
        (Operation::CompareAndSwap { .. }, reply) if is_ok(reply) => Seen::Applied(true),
        (Operation::Increment { .. } | Operation::Append { .. }, Reply::Integer(number)) => {
            Seen::Number(*number)
        }
        (Operation::ReadMany { .. }, Reply::Array(values)) => {
            let mut found = Vec::new();
            for value in values {
                found.push(match value {
                    Reply::Bulk(value) => Some(value.clone()),
                    Reply::Null => None,
                    _ => return None,
                });
            }
            Seen::Values(found)
        }
        (_, Reply::Bulk(value)) => Seen::Value(Some(value.clone())),
        (_, Reply::Null) => Seen::Value(None),
        (_, Reply::Integer(count)) => Seen::Deleted(u64::try_from(*count).ok()?),
        (_, reply) if is_ok(reply) => Seen::Done,
        _ => return None,
    };
    operation.is_answered_by(&seen).then_some(seen)
}

fn is_ok(reply: &Reply) -> bool {
    *reply == Reply::ok()
}
