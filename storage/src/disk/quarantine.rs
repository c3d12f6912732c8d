//! Stops a database after damage is found on its disk.
//!
//! Any reader that finds [`Damage`](crate::base::damage::Damage) in a live file reports it to the
//! shared [`DamageWatch`]. From then on no write is accepted or reported durable, because the disk
//! cannot be trusted. A job then writes the marker file QUARANTINE, which makes every later open
//! fail, so that a restart cannot bring the replica back. The refusal does not need the marker.
//! Format page: `docs/formats/quarantine.md`.
//!
//! ```text
//! read, compaction, log, scrub --report--> DamageWatch: refuses at once --> listeners
//!                                               |
//!                                             notify --> job: fails what waits, QUARANTINE
//!                                                                           '--> listeners
//! ```

mod job;
mod marker;
mod watch;

pub(crate) use self::job::{QuarantineJob, QuarantineParts, RefuseWrites};
pub(crate) use self::watch::DamageWatch;

#[cfg(test)]
mod tests;
