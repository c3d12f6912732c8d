//! Flush: writes memtables to tables in the background.
//!
//! The main job serves all keyspaces, one flush or install at a time. While it flushes one keyspace,
//! a second job flushes others. The update lock keeps the flushes of a keyspace in order. A flush
//! writes the newest version of each key in the oldest frozen memtables to level 0. It commits only
//! when the write-ahead log is durable up to its end at the time of the freeze: flushed data must
//! never be ahead of the log it was applied from. When several memtables wait, helper jobs write
//! key ranges of the flush side by side.
//!
//! ```text
//!   idle --> writing, 1 MiB a step --> waiting for the log --> committed, published, listener called
//!    ^          | any failure              | log failed
//!    |          v                          v
//!    '---- back-off, files discarded    no flush any more
//! ```
//!
//! In a tree or hash keyspace a flush updates the store instead.
//!
//! A failure loses nothing: the memtables are kept until their tables are committed.

mod inline;
mod install;
mod job;
mod log_wait;
mod output;
mod part;
mod run;
mod schedule;
#[cfg(test)]
mod tests;

pub(crate) use inline::{flush_at_close, flush_at_open};
pub(crate) use job::{FlushJob, FlushParts};
pub(crate) use output::TableOutput;
pub(crate) use run::{FLUSH_MEMTABLES_MAX, STEP_BYTES};
