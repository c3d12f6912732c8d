//! Histories of client requests and replies, and their consistency checkers.
//!
//! A [`History`] is recorded while a real or simulated cluster runs: one event per request and
//! reply, in order, plus fault markers. It can be saved and loaded as JSON Lines
//! (`docs/formats/history.md`). This crate opens no files and does not depend on the simulator.
//!
//! ```text
//! clients ─▶ History ─┬─ check_log_order   against the committed log, whole, in linear time
//! faults  ─▶          ├─ check_keys        key by key, without trust in log and revisions
//!                     '─ timeline          a page to look at, with the refused operation
//! ```
//!
//! The first checker trusts the committed log and requires it to explain every reply; the second
//! trusts only the clients. Both fail with a [`Refused`]: the operation, reason and context.
//!
//! Values should be unique: the checkers identify writes by their content.

mod call;
mod jsonl;
mod keys;
mod log_order;
mod note;
mod operation;
mod recorder;
mod refused;
mod show;
mod text;
mod timeline;

pub use call::{Call, CallId, End, Mark, Moment, NemesisMark, Outcome, ProcessId};
pub use jsonl::{HistoryError, Saved};
pub use keys::{KeyLimits, KeyVerdict, KeysReport, check_each_key, check_keys};
pub use log_order::{LogOrderReport, LoggedEntry, check_log_order, check_log_order_of_keys};
pub use note::Note;
pub use operation::{Change, Condition, Operation, Page, Record, Reply, Seen, Step};
pub use recorder::History;
pub use refused::{Anomaly, Finding, Refused};
pub use timeline::{escape_html, timeline};
