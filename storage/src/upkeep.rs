//! Background jobs (flush, compaction, scrub), ingest and snapshot staging.

pub(crate) mod compaction;
pub(crate) mod flush;
pub(crate) mod ingest;
mod rotation;
pub(crate) mod scrub;
pub(crate) mod staging;
