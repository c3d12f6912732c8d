//! The manifest: a log of the changes to each keyspace's table set.
//!
//! A manifest starts with the full state, followed by one frame per edit; each is durable before
//! the next is written. CURRENT names the active manifest. When it is full, or a write or sync
//! fails, a new one is written and CURRENT is switched. Only the last frame may be torn, and only
//! as a crash tears it; any other mismatch is corruption. Format page: docs/formats/manifest.md.

mod check;
mod current;
mod edit;
pub(crate) mod frame;
mod read;
mod table_record;
mod tail;
mod writer;

#[cfg(test)]
pub(crate) mod tests;

pub(crate) use check::{ManifestCheck, ManifestPart};
pub(crate) use current::{
    FILE_NAME as CURRENT_NAME, TEMPORARY_NAME as CURRENT_TEMPORARY_NAME, load as load_current,
};
#[cfg(test)]
pub(crate) use edit::decode as decode_edit;
pub(crate) use edit::{Edit, NAME_BYTES_MAX, Record};
pub(crate) use read::{Loaded, load, load_number};
pub(crate) use table_record::{decode_table, encode_table};
pub(crate) use tail::ManifestPosition;
pub(crate) use writer::{ManifestCounters, ManifestWriter};
