//! The parts of one connection's state, each with its own invariants.
//!
//! They know neither their owners nor each other, except that a transaction owns its watched keys.

mod pipeline;
mod pushed_elements;
mod reply_clock;
mod reply_order;
mod sent_scripts;
mod stale_reads;
mod subscribed;
mod tracking;
mod transaction;
mod watched_keys;

pub(super) use pipeline::{Pipeline, is_plain_read};
pub(super) use pushed_elements::{Elements, PushedElements};
pub(super) use reply_clock::ReplyClock;
pub(super) use reply_order::{ReplyMode, ReplyOrder};
pub(super) use sent_scripts::SentScripts;
pub(super) use stale_reads::StaleReads;
pub(super) use subscribed::Subscribed;
pub(super) use tracking::{Options as TrackingOptions, Tracking};
pub(super) use transaction::{Queued, Transaction};
pub(super) use watched_keys::WatchedKeys;
