//! Background jobs (flush, compaction, scrub), ingest and snapshot staging.

pub(crate) mod compaction;
pub(crate) mod flush;
pub(crate) mod ingest;
pub(crate) mod parts;
pub(crate) mod rewrite;
mod rotation;
pub(crate) mod scrub;
pub(crate) mod staging;
mod store_output;
