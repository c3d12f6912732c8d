//! Stores: the flushed data of a tree or hash keyspace, in one file that is updated in place.
//!
//! All kinds of keyspace share the write-ahead log and the memtables. They differ in what a flush
//! does: an LSM keyspace writes tables, the other two update their store. An update never
//! overwrites what a live state needs. It yields a new immutable [`State`], whose [`Root`] one
//! manifest edit commits.
//!
//! ```text
//! state G --update--> free space of the file is written, synced --manifest edit--> state G + 1
//!    '-- stays readable; its space is reused when the last view of it is dropped
//! ```
//!
//! Stores know nothing of sequence numbers, memtables or the manifest.
//! Format page: docs/formats/store.md.

mod changed_keys;
pub(crate) mod expiry;
mod file;
mod file_end;
pub(crate) mod hash;
mod image;
mod meta;
mod state;
mod store;
#[cfg(test)]
mod testing;
pub(crate) mod tree;
mod writer;

pub(crate) use changed_keys::ChangedKeys;
pub(crate) use file::{DATA_START, FileParts, Pin, StoreFile, StoreKind};
pub(crate) use image::Image;
pub(crate) use meta::StoreMeta;
pub(crate) use state::{
    CachedValue, DETAIL_BYTES_MAX, Root, Salvaged, Shrunk, State, StoreCursor, Update,
};
pub(crate) use store::Store;
pub(crate) use writer::StoreWriter;
