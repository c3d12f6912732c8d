//! What the manifest holds of a store.

use bytes::Bytes;

use super::expiry::ExpirySummary;
use super::{DATA_START, DETAIL_BYTES_MAX, Root, StoreKind};
use crate::base::codec::{Reader, push_bytes32};
use crate::disk::file_number::FileNumber;
use crate::disk::identity::DatabaseId;
use crate::tables::sstable::Birth;

/// Above any real count or length, and low enough that additions cannot overflow.
const NUMBER_MAX: u64 = 1 << 60;

/// Names one state of one store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoreMeta {
    pub(crate) kind: StoreKind,
    /// The file's identity. Its number is the one in the file's name.
    pub(crate) birth: Birth,
    pub(crate) root: Root,
    pub(crate) expiry: ExpirySummary,
}

impl StoreMeta {
    /// The name of the file.
    pub(crate) fn name(&self) -> String {
        self.birth.number.store_name()
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let root = &self.root;
        out.push(self.kind as u8);
        out.extend_from_slice(self.birth.origin.as_bytes());
        for number in [
            self.birth.number.get(),
            root.edition,
            root.file_bytes,
            root.used_bytes,
            root.entries,
        ] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        push_bytes32(out, &root.detail);
        self.expiry.encode(out);
    }

    /// `None` if the bytes are cut off or a number is out of range.
    pub(crate) fn decode(reader: &mut Reader<'_>) -> Option<Self> {
        let kind = StoreKind::from_number(reader.u8()?)?;
        let birth = Birth {
            origin: DatabaseId::from_bytes(reader.array()?),
            number: FileNumber::from_encoded(reader.u64()?)?,
        };
        let mut number = || reader.u64().filter(|number| *number <= NUMBER_MAX);
        let root = Root {
            edition: number()?,
            file_bytes: number().filter(|bytes| *bytes >= DATA_START)?,
            used_bytes: number()?,
            entries: number()?,
            detail: Bytes::copy_from_slice(reader.bytes32(DETAIL_BYTES_MAX)?),
        };
        Some(Self {
            kind,
            birth,
            root,
            expiry: ExpirySummary::decode(reader)?,
        })
    }
}
