//! Conditional writes, increments, batches and transactions.

use std::str;

use bytes::{Bytes, BytesMut};
use kelp_wire::{Operations, Request, Revision, Status, TransactionReply, WriteOptions};

use super::{Client, Record, Written, unexpected};
use crate::connection::Reply;
use crate::error::ClientError;
use crate::options::RequestOptions;
use crate::transaction::Transaction;
use crate::{Condition, Operation, Step};

/// The result of a conditional write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Swapped {
    /// The condition held; the key was written or removed.
    Done(Written),
    /// The condition did not hold; nothing was changed.
    NotMet {
        /// The key's current revision; 0 if it is absent.
        revision: Revision,
    },
}

/// The result of an increment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Incremented {
    /// The key's new value.
    pub value: i64,
    /// Revision that the key has now.
    pub revision: Revision,
}

/// The result of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transacted {
    /// Whether all comparisons held, and so which operations were executed.
    pub succeeded: bool,
    /// The result of each executed operation, in order.
    pub results: Vec<Outcome>,
    /// The revision of all its writes; `None` for a read-only transaction.
    pub revision: Option<Revision>,
}

/// The result of one operation in a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The key was set.
    Put,
    /// The result of a get, or the record that an increment leaves.
    Found(Option<Record>),
    /// The result of a delete.
    Deleted {
        /// Whether the key existed.
        existed: bool,
    },
    /// The result of setting an expiry.
    Expired {
        /// Whether the key existed.
        existed: bool,
    },
    /// The result of a range delete.
    RangeDeleted {
        /// The number of keys deleted.
        keys: u32,
    },
}

impl Client {
    /// Sets a key if `condition` holds.
    ///
    /// # Errors
    /// See [`ClientError`]; after `OutcomeUnknown` the write may have happened.
    pub async fn put_if(
        &self,
        key: impl AsRef<[u8]>,
        condition: Condition<'_>,
        value: impl AsRef<[u8]>,
    ) -> Result<Swapped, ClientError> {
        let options = RequestOptions::default();
        self.swap(key.as_ref(), condition, Some(value.as_ref()), &options)
            .await
    }

    /// As [`Client::put_if`], with options.
    pub async fn put_if_with(
        &self,
        key: impl AsRef<[u8]>,
        condition: Condition<'_>,
        value: impl AsRef<[u8]>,
        options: &RequestOptions,
    ) -> Result<Swapped, ClientError> {
        self.swap(key.as_ref(), condition, Some(value.as_ref()), options)
            .await
    }

    /// Removes a key if `condition` holds. An already absent key counts as removed.
    ///
    /// # Errors
    /// See [`ClientError`]; after `OutcomeUnknown` the key may be gone.
    pub async fn delete_if(
        &self,
        key: impl AsRef<[u8]>,
        condition: Condition<'_>,
    ) -> Result<Swapped, ClientError> {
        let options = RequestOptions::default();
        self.swap(key.as_ref(), condition, None, &options).await
    }

    /// As [`Client::delete_if`], with options.
    pub async fn delete_if_with(
        &self,
        key: impl AsRef<[u8]>,
        condition: Condition<'_>,
        options: &RequestOptions,
    ) -> Result<Swapped, ClientError> {
        self.swap(key.as_ref(), condition, None, options).await
    }

    /// If `condition` holds, sets a key, or removes it when `value` is `None`.
    ///
    /// # Errors
    /// See [`ClientError`]; after `OutcomeUnknown` it may have happened.
    pub async fn swap(
        &self,
        key: &[u8],
        condition: Condition<'_>,
        value: Option<&[u8]>,
        options: &RequestOptions,
    ) -> Result<Swapped, ClientError> {
        let request = Request::Cas {
            database: options.database,
            key,
            condition,
            value,
            options: options.write(),
        };
        let reply = self.call(request, options).await?;
        let revision = reply.revision.unwrap_or_default();
        let token = reply.token;
        match reply.status {
            Status::Ok | Status::NotFound => Ok(Swapped::Done(Written { revision, token })),
            Status::ConditionFalse => Ok(Swapped::NotMet { revision }),
            _ => Err(unexpected(&reply, "status of a conditional write")),
        }
    }

    /// Adds to the decimal integer stored in a key; an absent key counts as 0.
    ///
    /// # Errors
    /// `Refused` when the key holds something else, or the sum does not fit 64 bits; otherwise see
    /// [`ClientError`]. After `OutcomeUnknown` the number may have been added.
    pub async fn increment(
        &self,
        key: impl AsRef<[u8]>,
        delta: i64,
    ) -> Result<Incremented, ClientError> {
        self.increment_with(key, delta, &RequestOptions::default())
            .await
    }

    /// As [`Client::increment`], with options.
    pub async fn increment_with(
        &self,
        key: impl AsRef<[u8]>,
        delta: i64,
        options: &RequestOptions,
    ) -> Result<Incremented, ClientError> {
        let request = Request::Incr {
            database: options.database,
            key: key.as_ref(),
            delta,
            options: options.write(),
        };
        let reply = self.call(request, options).await?;
        let sum = str::from_utf8(&reply.value).ok();
        match (sum.and_then(|sum| sum.parse().ok()), reply.revision) {
            (Some(value), Some(revision)) => Ok(Incremented { value, revision }),
            _ => Err(unexpected(&reply, "answer to an increment")),
        }
    }

    /// Executes puts and deletes atomically, under one revision.
    ///
    /// # Errors
    /// See [`ClientError`]; after `OutcomeUnknown` all of them may have happened.
    pub async fn batch(&self, operations: &[Operation<'_>]) -> Result<Written, ClientError> {
        self.batch_with(operations, &RequestOptions::default())
            .await
    }

    /// As [`Client::batch`], with options.
    pub async fn batch_with(
        &self,
        operations: &[Operation<'_>],
        options: &RequestOptions,
    ) -> Result<Written, ClientError> {
        let mut body = BytesMut::new();
        Operations::encode(operations, &mut body).map_err(ClientError::Invalid)?;
        let request = Request::Batch {
            database: options.database,
            operations: Operations::new(&body).expect("it was encoded just now"),
            options: WriteOptions::default(),
        };
        let reply = self.call(request, options).await?;
        match (reply.status, reply.revision) {
            (Status::Ok, Some(revision)) => Ok(Written {
                revision,
                token: reply.token,
            }),
            _ => Err(unexpected(&reply, "answer to a batch")),
        }
    }

    /// Compares keys and atomically executes one of two lists of operations. A read-only
    /// transaction costs no write.
    ///
    /// # Errors
    /// See [`ClientError`]; after `OutcomeUnknown` it may have happened.
    pub async fn transact(&self, transaction: &Transaction<'_>) -> Result<Transacted, ClientError> {
        self.transact_with(transaction, &RequestOptions::default())
            .await
    }

    /// As [`Client::transact`], with options.
    pub async fn transact_with(
        &self,
        transaction: &Transaction<'_>,
        options: &RequestOptions,
    ) -> Result<Transacted, ClientError> {
        let body = transaction.encode().map_err(ClientError::Invalid)?;
        let transaction = kelp_wire::Transaction::new(&body).expect("it was encoded just now");
        let request = Request::Txn {
            database: options.database,
            transaction,
            options: WriteOptions::default(),
        };
        let reply = self.call(request, options).await?;
        transacted(&reply, transaction).ok_or_else(|| unexpected(&reply, "answer to a transaction"))
    }
}

fn transacted(reply: &Reply, transaction: kelp_wire::Transaction<'_>) -> Option<Transacted> {
    let answer = TransactionReply::decode(&reply.value)?;
    let steps = if answer.succeeded {
        transaction.then
    } else {
        transaction.otherwise
    };
    if reply.status != Status::Ok || steps.count() != answer.results.len() {
        return None;
    }
    let results = steps.steps().zip(&answer.results).map(|(step, result)| {
        let existed = result.status == Status::Ok;
        let found = || {
            Outcome::Found(existed.then(|| Record {
                value: owned(&reply.value, result.value),
                revision: result.revision,
                time_left: None,
                token: reply.token,
            }))
        };
        let Step::Operation(operation) = step else {
            return Some(found());
        };
        Some(match operation {
            Operation::Put { .. } => Outcome::Put,
            Operation::Delete { .. } => Outcome::Deleted { existed },
            Operation::Get { .. } => found(),
            Operation::Expire { .. } => Outcome::Expired { existed },
            Operation::DeleteRange { .. } => Outcome::RangeDeleted {
                keys: u32::from_be_bytes(result.value.try_into().ok()?),
            },
        })
    });
    Some(Transacted {
        succeeded: answer.succeeded,
        results: results.collect::<Option<_>>()?,
        revision: reply.revision,
    })
}

fn owned(whole: &Bytes, part: &[u8]) -> Bytes {
    if part.is_empty() {
        Bytes::new()
    } else {
        whole.slice_ref(part)
    }
}
