//! Golden bytes and properties of the model's formats.

mod builders;
mod formats;
mod properties;

use bytes::Bytes;

use super::limits::{ENTRY_BYTES_TARGET, ENTRY_COMMANDS_MAX};
use super::*;
use crate::testing::id;
use crate::testing::operations::{
    announce, append, batch, clock, delete_range, expire, get, increment, remove, set,
    set_expiring, swap, sweep, transaction,
};

fn sub_batch(id: SubBatchId, commands: &[Command]) -> SubBatch {
    crate::testing::sub_batch(id, 1, commands)
}
