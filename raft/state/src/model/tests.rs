//! Golden bytes and properties of the model's formats.

mod builders;
mod formats;
mod properties;

use bytes::Bytes;

use super::*;
use crate::testing::id;

fn put(key: &'static [u8], value: &'static [u8]) -> Operation {
    Operation::put(Bytes::from_static(key), Bytes::from_static(value))
}

fn sub_batch(id: SubBatchId, commands: &[Command]) -> SubBatch {
    crate::testing::sub_batch(id, 1, commands)
}
