//! Executes operations with the Rust client.

use std::time::Duration;

use bytes::Bytes;
use kelp_client::{
    Client, ClientError, Consistency, Executed, Expiry, RequestOptions, ScanOptions, ScanRange,
    Swapped, Transaction,
};

use super::{InvalidReply, outcome_of_error};
use crate::Target;
use kelp_history::{Change, Condition, Operation, Outcome, Page, Record, Reply, Seen, Step};

pub(super) async fn ask(
    client: &Client,
    operation: &Operation,
    time_limit: Duration,
    target: &Target,
) -> Result<Outcome, InvalidReply> {
    let options = request_options(target, time_limit);
    let result = match operation {
        Operation::Read { key } => read(client, key, &options).await,
        Operation::StaleRead { key, age_millis } => {
            let max_age = Duration::from_millis(*age_millis);
            let consistency = Consistency::Stale { max_age };
            let options = RequestOptions {
                consistency,
                ..options
            };
            read(client, key, &options).await
        }
        Operation::Write { key, value } => write(client, key, value, &options).await,
        Operation::Lease { key, value, millis } => {
            let expiry = Expiry::After(Duration::from_millis(*millis));
            let options = RequestOptions { expiry, ..options };
            write(client, key, value, &options).await
        }
        Operation::Expire { key, millis } => {
            let after = |millis: u64| Expiry::After(Duration::from_millis(millis));
            let expiry = millis.map_or(Expiry::Never, after);
            let options = RequestOptions { expiry, ..options };
            let existed = client.expire_with(key, &options).await;
            existed.map(|existed| Reply::new(Seen::Applied(existed)))
        }
        Operation::Delete { key } => delete(client, key, &options).await,
        Operation::Scan(page) => scan(client, page, options).await,
        Operation::ReadMany { keys } => read_many(client, keys, &options).await,
        Operation::CompareAndSwap {
            key,
            condition,
            value,
        } => swap(client, key, condition, value.as_ref(), &options).await,
        Operation::Increment { key, delta } => increment(client, key, *delta, &options).await,
        Operation::Batch(changes) => batch(client, changes, &options).await,
        Operation::Transact { conditions, steps } => {
            transact(client, conditions, steps, &options).await
        }
        Operation::Append { .. } | Operation::Redis { .. } => {
            let reason = format!("the binary protocol has no {}", operation.kind());
            return Ok(Outcome::Fail(reason));
        }
    };
    match result {
        Ok(reply) => Ok(Outcome::Ok(reply)),
        Err(error) => {
            let (executed, text) = (error.executed(), error.to_string());
            let is_invalid = matches!(error, ClientError::UnexpectedReply { .. });
            // A write whose reply was forgotten is answered as executed, without a revision.
            if is_invalid && executed != Executed::Yes {
                return Err(InvalidReply(text));
            }
            Ok(outcome_of_error(operation.is_write(), executed, text))
        }
    }
}

pub(crate) fn request_options(target: &Target, time_limit: Duration) -> RequestOptions {
    RequestOptions {
        database: target.database,
        timeout: Some(time_limit),
        consistency: target
            .stale_reads
            .map_or(Consistency::Linearizable, |max_age| Consistency::Stale {
                max_age,
            }),
        ..RequestOptions::default()
    }
}

async fn read(
    client: &Client,
    key: &Bytes,
    options: &RequestOptions,
) -> Result<Reply, ClientError> {
    let record = client.get_with(key, options).await?;
    Ok(Reply {
        revision: record.as_ref().map(|record| record.revision),
        seen: Seen::Value(record.map(|record| record.value)),
    })
}

async fn write(
    client: &Client,
    key: &Bytes,
    value: &Bytes,
    options: &RequestOptions,
) -> Result<Reply, ClientError> {
    let written = client.put_with(key, value, options).await?;
    Ok(Reply::new(Seen::Done).at(written.revision))
}

async fn delete(
    client: &Client,
    key: &Bytes,
    options: &RequestOptions,
) -> Result<Reply, ClientError> {
    let deleted = client.delete_with(key, options).await?;
    Ok(Reply {
        seen: Seen::Deleted(u64::from(deleted.existed)),
        revision: deleted.revision,
    })
}

/// Reads several keys at once, by a transaction that changes nothing.
async fn read_many(
    client: &Client,
    keys: &[Bytes],
    options: &RequestOptions,
) -> Result<Reply, ClientError> {
    let gets = keys.iter().map(kelp_client::Operation::get);
    let transaction = gets.fold(Transaction::new(), Transaction::then);
    let read = client.transact_with(&transaction, options).await?;
    let values = read.results.into_iter().map(|outcome| match outcome {
        kelp_client::Outcome::Found(record) => record.map(|record| record.value),
        other => unreachable!("a get is answered by a get, not by {other:?}"),
    });
    Ok(Reply::new(Seen::Values(values.collect())))
}

async fn swap(
    client: &Client,
    key: &Bytes,
    condition: &Condition,
    value: Option<&Bytes>,
    options: &RequestOptions,
) -> Result<Reply, ClientError> {
    let condition = condition.borrow();
    let value = value.map(|value| &value[..]);
    let (applied, at) = match client.swap(key, condition, value, options).await? {
        Swapped::Done(written) => (true, written.revision),
        Swapped::NotMet { revision } => (false, revision),
    };
    Ok(Reply {
        seen: Seen::Applied(applied),
        revision: (at.get() > 0).then_some(at),
    })
}

async fn transact(
    client: &Client,
    conditions: &[(Bytes, Condition)],
    steps: &[Step],
    options: &RequestOptions,
) -> Result<Reply, ClientError> {
    let mut transaction = Transaction::new();
    for (key, condition) in conditions {
        transaction = transaction.when(key, condition.borrow());
    }
    for step in steps {
        transaction = transaction.then(match step {
            Step::Read { key } => kelp_client::Operation::get(key),
            Step::Change(change) => operation(change),
        });
    }
    let done = client.transact_with(&transaction, options).await?;
    let values = done
        .results
        .into_iter()
        .filter_map(|outcome| match outcome {
            kelp_client::Outcome::Found(record) => Some(record.map(|record| record.value)),
            _ => None,
        });
    let seen = Seen::Transacted(done.succeeded.then(|| values.collect()));
    Ok(Reply {
        revision: done.revision,
        ..Reply::new(seen)
    })
}

fn operation(change: &Change) -> kelp_client::Operation<'_> {
    match change {
        Change::Put { key, value } => kelp_client::Operation::put(key, value),
        Change::Delete { key } => kelp_client::Operation::delete(key),
    }
}

async fn increment(
    client: &Client,
    key: &Bytes,
    delta: i64,
    options: &RequestOptions,
) -> Result<Reply, ClientError> {
    let sum = client.increment_with(key, delta, options).await?;
    Ok(Reply::new(Seen::Number(sum.value)).at(sum.revision))
}

async fn batch(
    client: &Client,
    changes: &[Change],
    options: &RequestOptions,
) -> Result<Reply, ClientError> {
    let operations: Vec<_> = changes.iter().map(operation).collect();
    let written = client.batch_with(&operations, options).await?;
    Ok(Reply::new(Seen::Done).at(written.revision))
}

async fn scan(client: &Client, page: &Page, options: RequestOptions) -> Result<Reply, ClientError> {
    let mut scan = client.scan(ScanOptions {
        range: ScanRange::Between {
            start: page.start.clone(),
            end: page.end.clone(),
        },
        page_records_max: page.limit,
        reverse: page.reverse,
        request: options,
        ..ScanOptions::default()
    });
    let found = scan.next_page().await?.unwrap_or_default();
    let records: Vec<Record> = found
        .records
        .into_iter()
        .map(|record| Record {
            key: record.key,
            value: record.value,
            revision: Some(record.revision),
        })
        .collect();
    let count = u32::try_from(records.len()).unwrap_or(u32::MAX);
    let more = page.limit.is_some_and(|limit| count >= limit);
    Ok(Reply::new(Seen::Records { records, more }))
}
