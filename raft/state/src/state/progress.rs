//! How far the sub-batches of one node are executed.

use bytes::{BufMut, Bytes, BytesMut};

use crate::model::{BatchNumber, Boot, DecodeError, SliceReader};

/// How far the sub-batches of one node are executed.
///
/// Invariants:
/// - `1 <= floor <= last`, and `floor` never decreases within a boot.
///   Test: `floor_beyond_the_batch_keeps_the_batch_and_never_goes_back`.
///   Test: `progress_whose_floor_is_outside_its_batches_is_refused`.
/// - For this node, the state holds exactly the replies of `floor..=last` of `boot`.
///   Test: `results_below_the_floor_are_dropped_and_their_sub_batches_stay_executed`.
///   Test: `newer_boot_drops_the_results_of_the_older_one_and_supersedes_it`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeProgress {
    /// The newest boot with an executed sub-batch.
    pub boot: Boot,
    /// The last executed sub-batch of that boot.
    pub last: BatchNumber,
    /// The lowest sub-batch whose replies are kept.
    pub floor: BatchNumber,
}

const VERSION: u8 = 1;

impl NodeProgress {
    /// The encoded record.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(25);
        out.put_u8(VERSION);
        out.put_u64(self.boot.get());
        out.put_u64(self.last.get());
        out.put_u64(self.floor.get());
        out.freeze()
    }

    /// Reads a record.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let what = "node progress";
        let mut reader = SliceReader::new(bytes, what);
        reader.version(VERSION)?;
        let boot = Boot::new(reader.u64()?);
        let last = BatchNumber::new(reader.u64()?);
        let floor = BatchNumber::new(reader.u64()?);
        reader.finish()?;
        if floor < BatchNumber::FIRST || floor > last {
            return Err(DecodeError::malformed(what));
        }
        Ok(Self { boot, last, floor })
    }
}
