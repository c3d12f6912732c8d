//! Converts workload operations to wire requests.

use bytes::{Bytes, BytesMut};
use kelp_client::wire::{
    Comparison, Condition, Consistency, Operation as Step, ReadOptions, Request, Transaction,
    WriteOptions,
};

use super::workload::Operation;

/// The request for `operation`; a transaction is written to `buffer`.
pub(super) fn request<'a>(
    operation: &'a Operation,
    consistency: Consistency,
    buffer: &'a mut BytesMut,
) -> Request<'a> {
    match operation {
        Operation::Read { key } => Request::Get {
            database: 0,
            key,
            without_value: false,
            options: ReadOptions {
                consistency,
                ..ReadOptions::default()
            },
        },
        Operation::Write { key, value } => Request::Put {
            database: 0,
            key,
            value,
            options: WriteOptions::default(),
        },
        Operation::Transact { keys, value } => Request::Txn {
            database: 0,
            transaction: transaction(keys, value, buffer),
            options: WriteOptions::default(),
        },
    }
}

fn transaction<'a>(keys: &[Bytes; 2], value: &Bytes, buffer: &'a mut BytesMut) -> Transaction<'a> {
    let comparison = Comparison {
        key: &keys[0],
        condition: Condition::Exists,
    };
    let puts = keys.each_ref().map(|key| Step::Put { key, value });
    Transaction::encode(&[comparison], &puts, &puts[..1], buffer)
        .expect("two operations on short keys always encode");
    Transaction::new(buffer).expect("what was encoded can be read")
}
