//! The writes that go to the log as operations, without their handlers.

use std::time::Duration;

use kelp_state::access::CREDENTIAL_BYTES;
use kelp_state::{
    Batch, BatchBuilder, COMMAND_HEAD_BYTES_MAX, Expiry, LARGE_COMMAND_BYTES_MAX, OperationRef,
};
use kelp_wire::RespArguments;

use crate::ports::failure::Result;
use crate::ports::redis_port::execute::request_too_large;
use crate::ports::redis_port::plan::opcodes::size_failure;
use crate::ports::redis_port::timeouts::REPLY_TIME_MAX;

/// MSET key value [key value ...]: atomic for any number of keys.
pub(crate) fn puts(arguments: RespArguments<'_>) -> Result<Vec<Batch>> {
    let mut batches = Vec::new();
    let mut batch = BatchBuilder::new();
    let mut pairs = arguments.from(1);
    while let (Some(key), Some(value)) = (pairs.next(), pairs.next()) {
        if let Some(failure) = size_failure(&OperationRef::put(key, value)) {
            return Err(failure);
        }
        if batch.put(key, value, Expiry::Never).is_err() {
            batches.extend(std::mem::take(&mut batch).finish());
            let first = batch.put(key, value, Expiry::Never);
            first.expect("an empty batch takes a put");
        }
    }
    batches.extend(batch.finish());
    Ok(batches)
}

/// DEL or UNLINK, with as many keys as one batch takes.
pub(crate) fn deletes(arguments: RespArguments<'_>) -> Result<Option<Batch>> {
    let mut batch = BatchBuilder::new();
    for key in arguments.from(1) {
        if let Some(failure) = size_failure(&OperationRef::Delete { key }) {
            return Err(failure);
        }
        batch.delete(key).expect("the plan has counted the keys");
    }
    Ok(batch.finish())
}

/// Fails if they are too large for one entry together.
pub(crate) fn of_batches(batches: &[Batch]) -> Result<Vec<OperationRef<'_>>> {
    let operations: Vec<_> = batches
        .iter()
        .map(|batch| OperationRef::Batch(batch.borrow()))
        .collect();
    let bytes = operations
        .iter()
        .map(|batch| COMMAND_HEAD_BYTES_MAX + batch.body_bytes() + CREDENTIAL_BYTES);
    if bytes.sum::<usize>() > LARGE_COMMAND_BYTES_MAX {
        return Err(request_too_large());
    }
    Ok(operations)
}

/// The reply timeout of an atomic write. Megabytes or tens of thousands of keys take seconds on a
/// slow cluster, and a client that sends that much expects to wait.
#[inline]
pub(crate) fn time_for(operations: &[OperationRef<'_>]) -> Duration {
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
