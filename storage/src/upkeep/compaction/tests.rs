//! Compaction, from pure plans to whole databases.

mod crash;
mod database;
mod drop_rule;
mod job;
mod merging;
mod picking;
mod rate;
mod restart;
mod shapes;
mod side_by_side;
mod stage;
mod suspended;
mod threads;

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use kelp_seams::WallMillis;

use super::merge::Source;
use super::shape::{Shape, TableInfo};
use super::*;
use crate::disk::file_number::FileNumber;
use crate::disk::identity::DatabaseId;
use crate::entries::internal_key::Trailer;
use crate::entries::sequence_number::SequenceNumber;
use crate::tables::sstable::Birth;
use crate::tables::table::TableMeta;
use crate::tables::version::LEVELS;

impl TableInfo for TableMeta {
    fn meta(&self) -> &TableMeta {
        self
    }

    fn deletes_ranges(&self) -> bool {
        false
    }

    fn deletes_all_of(&self, _: &TableMeta) -> bool {
        false
    }

    fn deleted_bytes_of(&self, _: &Self) -> u64 {
        0
    }

    fn half_expired(&self) -> Option<WallMillis> {
        None
    }
}

/// A key, its trailer and its value.
type Entry = (Bytes, Trailer, Bytes);

/// A source in memory.
impl Source for VecDeque<Entry> {
    type Error = Infallible;

    fn entry(&self) -> Option<(&[u8], Trailer)> {
        self.front().map(|(key, trailer, _)| (&**key, *trailer))
    }

    fn value(&self) -> Option<Bytes> {
        self.front().map(|(_, _, value)| value.clone())
    }

    fn advance(&mut self) -> Result<(), Infallible> {
        self.pop_front();
        Ok(())
    }
}

/// Table sets without files.
type Plan = [Vec<Arc<TableMeta>>; LEVELS];

fn levels(plan: &Plan) -> Shape<'_, TableMeta> {
    Shape::new(plan.each_ref().map(Vec::as_slice))
}

/// A table that goes from one key to another.
fn table(number: u64, smallest: &str, largest: &str, bytes: u64) -> TableMeta {
    let birth = Birth {
        origin: DatabaseId::from_bytes([7; 16]),
        number: FileNumber::new(number),
    };
    TableMeta {
        number: FileNumber::new(number),
        bytes,
        hash: 0,
        birth,
        smallest: Bytes::copy_from_slice(smallest.as_bytes()),
        largest: Bytes::copy_from_slice(largest.as_bytes()),
        sequence_min: SequenceNumber::new(number),
        sequence_max: SequenceNumber::new(number),
        entries: 10,
        tombstones: 0,
        epoch: number,
    }
}

fn options() -> CompactionOptions {
    CompactionOptions {
        bytes_per_second: None,
        table_bytes: 10,
        upper_bytes_max: 250,
        merge_bytes_max: u64::MAX,
        frees_first: false,
        level_base_bytes: 100,
        l0_trigger: 4,
        l0_stop: 20,
    }
}
