//! The writes that go to the log as operations, without their handlers.

use std::time::Duration;

use kelp_state::access::CREDENTIAL_BYTES;
use kelp_state::{
    Batch, BatchBuilder, COMMAND_HEAD_BYTES_MAX, Expiry, LARGE_COMMAND_BYTES_MAX, OperationRef,
};
use kelp_wire::RespArguments;

use super::{Log, enqueue};
use crate::ports::connections::lane::footprint::Footprint;
use crate::ports::redis_port::answer::Answer;
use crate::ports::redis_port::execute::request_too_large;
use crate::ports::redis_port::mark::{Mark, Wait};
use crate::ports::redis_port::plan::opcodes::size_failure;
use crate::ports::redis_port::run::parts::Parts;
use crate::ports::redis_port::timeouts::REPLY_TIME_MAX;

impl Log {
    /// MSET key value [key value ...]: atomic for any number of keys.
    pub(crate) fn set_all(&mut self, parts: &mut Parts, mark: Mark, arguments: RespArguments<'_>) {
        let mut batches = Vec::new();
        let mut batch = BatchBuilder::new();
        let mut pairs = arguments.from(1);
        while let (Some(key), Some(value)) = (pairs.next(), pairs.next()) {
            let put = OperationRef::put(key, value);
            if let Some(failure) = size_failure(&put) {
                return parts.refuse(mark, failure);
            }
            if batch.put(key, value, Expiry::Never).is_err() {
                batches.extend(std::mem::take(&mut batch).finish());
                let first = batch.put(key, value, Expiry::Never);
                first.expect("an empty batch takes a put");
            }
        }
        batches.extend(batch.finish());
        self.write_batches(parts, mark, Answer::Ok, &batches);
    }

    /// DEL or UNLINK, with as many keys as one batch takes.
    pub(crate) fn delete_all(
        &mut self,
        parts: &mut Parts,
        mark: Mark,
        arguments: RespArguments<'_>,
    ) {
        let mut batch = BatchBuilder::new();
        for key in arguments.from(1) {
            if let Some(failure) = size_failure(&OperationRef::Delete { key }) {
                return parts.refuse(mark, failure);
            }
            batch.delete(key).expect("the plan has counted the keys");
        }
        let keys = arguments.len() - 1;
        self.write_batches(
            parts,
            mark,
            Answer::Deleted { keys },
            batch.finish().as_slice(),
        );
    }

    /// Hands checked operations to the proposer, which are executed together.
    pub(crate) fn submit(
        &mut self,
        parts: &mut Parts,
        mark: Mark,
        operations: &[OperationRef<'_>],
    ) {
        let database = parts.connection.database;
        parts.replies.clock.allow(time_for(operations));
        let footprint = match operations {
            [only] if self.compares_keys(&parts.lane) => Footprint::of_operation(database, only),
            _ => Footprint::Everything,
        };
        enqueue(parts, mark, database, operations, footprint);
        self.supplies.forget(footprint);
    }

    fn write_batches(
        &mut self,
        parts: &mut Parts,
        mut mark: Mark,
        answer: Answer,
        batches: &[Batch],
    ) {
        let batches = batches
            .iter()
            .map(|batch| OperationRef::Batch(batch.borrow()));
        let batches: Vec<_> = batches.collect();
        let bytes = batches
            .iter()
            .map(|batch| COMMAND_HEAD_BYTES_MAX + batch.body_bytes() + CREDENTIAL_BYTES);
        let bytes: usize = bytes.sum();
        if bytes > LARGE_COMMAND_BYTES_MAX {
            return parts.refuse(mark, request_too_large());
        }
        mark.wait = Wait::Write(answer);
        self.submit(parts, mark, &batches);
    }
}

/// The reply timeout of an atomic write. Megabytes or tens of thousands of keys take seconds on a
/// slow cluster, and a client that sends that much expects to wait.
fn time_for(operations: &[OperationRef<'_>]) -> Duration {
    let seconds = operations.iter().map(|operation| {
        let keys = match operation {
            OperationRef::Batch(batch) => batch.count(),
            _ => 1,
        };
        operation.body_bytes() / (1 << 20) + keys / 2_000
    });
    REPLY_TIME_MAX + Duration::from_secs(seconds.sum::<usize>() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_writes_have_more_time_than_clients_wait() {
        let put = |bytes: usize| time_for(&[OperationRef::put(b"k", &vec![b'v'; bytes])]);
        assert_eq!(put(1_000_000), REPLY_TIME_MAX);
        assert_eq!(put(8 << 20), REPLY_TIME_MAX + Duration::from_secs(8));
        let mut batch = BatchBuilder::new();
        for _ in 0..50_000 {
            batch.delete(b"k").unwrap();
        }
        let batch = batch.finish().unwrap();
        let operations = [OperationRef::Batch(batch.borrow())];
        assert_eq!(
            time_for(&operations),
            REPLY_TIME_MAX + Duration::from_secs(25)
        );
    }
}
