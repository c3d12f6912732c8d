//! The snapshot description: the list of files that is sent ahead of them.
//!
//! Format page: docs/formats/description.md.

use std::collections::BTreeSet;

use crate::base::codec::{Reader, checked_body, index, long, push_bytes32, short, with_checksum};
use crate::entries::sequence_number::SequenceNumber;
use crate::tables::catalog::StoredOptions;
use crate::tables::manifest::{decode_table, encode_table};
use crate::tables::sstable::TABLE_BYTES_MIN;
use crate::tables::stores::{StoreKind, StoreMeta};
use crate::tables::table::TableMeta;
use crate::tables::version::{LEVELS, Version, check_levels};

/// The size limit: enough for 65,536 files with 100-byte keys.
pub(crate) const DESCRIPTION_BYTES_MAX: usize = 16 << 20;
/// The limit on files: two terabytes at the default table size.
pub(crate) const FILES_MAX: usize = 65_536;

/// The receiver continues these counters, so half of each range must remain. Real values are tiny.
const LAST_SEQUENCE_MAX: u64 = 1 << 55;
const EPOCH_MAX: u64 = 1 << 61;

const MAGIC: u32 = u32::from_le_bytes(*b"KDSC");
/// The version for an LSM keyspace.
const TABLES_VERSION: u16 = 1;
/// The version for a tree or hash keyspace.
const STORE_VERSION: u16 = 2;

/// A table set or a store, with the sender's file numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Description {
    pub(crate) options: StoredOptions,
    pub(crate) last_sequence: SequenceNumber,
    /// Tables with their levels, in the order in which a version lists them.
    pub(crate) tables: Vec<(usize, TableMeta)>,
    pub(crate) store: Option<DescribedStore>,
}

/// The [image](crate::tables::stores::Image) of a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DescribedStore {
    pub(crate) meta: StoreMeta,
    pub(crate) hash: u64,
}

impl Description {
    pub(super) fn of(version: &Version, store: Option<DescribedStore>) -> Self {
        let tables = version.tables();
        let tables = tables.map(|(level, table)| (level, table.meta().clone()));
        Self {
            options: version.options(),
            last_sequence: version.last_sequence(),
            tables: tables.collect(),
            store,
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = MAGIC.to_le_bytes().to_vec();
        out.extend_from_slice(&self.version().to_le_bytes());
        push_bytes32(&mut out, &self.options.encode());
        out.extend_from_slice(&self.last_sequence.get().to_le_bytes());
        out.extend_from_slice(&short(self.tables.len()).to_le_bytes());
        for (level, table) in &self.tables {
            out.push(u8::try_from(*level).expect("levels are few"));
            encode_table(&mut out, table);
        }
        if let Some(store) = &self.store {
            store.meta.encode(&mut out);
            out.extend_from_slice(&store.hash.to_le_bytes());
        }
        with_checksum(out)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, &'static str> {
        let open = |version| checked_body(bytes, MAGIC, version).map(|reader| (version, reader));
        let (version, mut reader) = open(TABLES_VERSION).or_else(|_| open(STORE_VERSION))?;
        let description = Self::decode_fields(&mut reader, version).ok_or("it cannot be read")?;
        if version != description.version() {
            return Err("its version is not that of its kind of keyspace");
        }
        if !reader.rest().is_empty() {
            return Err("something follows it");
        }
        description.check()?;
        Ok(description)
    }

    fn version(&self) -> u16 {
        StoreKind::of(self.options.kind()).map_or(TABLES_VERSION, |_| STORE_VERSION)
    }

    fn decode_fields(reader: &mut Reader<'_>, version: u16) -> Option<Self> {
        let options = reader.bytes32(StoredOptions::ENCODED_BYTES_MAX)?;
        let options = StoredOptions::decode(options)?;
        let last_sequence = SequenceNumber::from_encoded(reader.u64()?)?;
        let count = index(u64::from(reader.u32()?));
        if count > FILES_MAX {
            return None;
        }
        let mut tables = Vec::new();
        for _ in 0..count {
            let level = usize::from(reader.u8()?);
            let table = decode_table(reader)?;
            if level >= LEVELS {
                return None;
            }
            tables.push((level, table));
        }
        let mut store = None;
        if version == STORE_VERSION && !reader.rest().is_empty() {
            let (meta, hash) = (StoreMeta::decode(reader)?, reader.u64()?);
            store = Some(DescribedStore { meta, hash });
        }
        Some(Self {
            options,
            last_sequence,
            tables,
            store,
        })
    }

    /// Checks that the tables form a valid version.
    fn check(&self) -> Result<(), &'static str> {
        let kind = StoreKind::of(self.options.kind());
        let has_other_store = self.store.iter().any(|store| Some(store.meta.kind) != kind);
        if has_other_store || kind.is_some() && !self.tables.is_empty() {
            return Err("the files are of another kind than the keyspace");
        }
        if self.last_sequence.get() > LAST_SEQUENCE_MAX {
            return Err("the sequence numbers are nearly used up");
        }
        let mut births = BTreeSet::new();
        for (_, table) in &self.tables {
            let birth = (table.birth.origin.as_bytes(), table.birth.number);
            if !births.insert(birth) {
                return Err("a table comes twice");
            }
            if table.bytes < long(TABLE_BYTES_MIN) {
                return Err("a table is too short");
            }
            if table.sequence_max > self.last_sequence {
                return Err("a table is newer than the state");
            }
            if table.epoch > EPOCH_MAX {
                return Err("the epochs are nearly used up");
            }
        }
        let mut sizes = self.tables.iter().map(|(_, table)| table.bytes);
        let sum = sizes.try_fold(0_u64, u64::checked_add);
        if sum.is_none() {
            return Err("the tables are too long");
        }
        let tables = self.tables.iter().map(|(level, table)| (*level, table));
        check_levels(tables).map_err(|fault| fault.0)
    }
}

#[cfg(test)]
mod tests;
