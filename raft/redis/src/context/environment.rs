//! The time, limits and settings with which a request runs.

use kelp_wire::{KEY_BYTES_MAX, VALUE_BYTES_MAX};

use super::WORK_MAX;
use crate::Settings;

/// The most elements in a record. Only tests use another limit.
pub(super) const INLINE_COUNT_MAX: usize = 128;

/// All inputs of a request besides the store.
#[derive(Clone, Copy, Debug)]
pub struct Environment {
    /// The revision of its writes; above all in the store.
    pub revision: u64,
    /// The seed of its random choices.
    pub seed: u64,
    /// The replicated clock of the state, in milliseconds. It decides which keys exist.
    pub clock: u64,
    /// The replicated clock when the request arrived; at least `clock`, and equal to it in apply.
    pub asked_at: u64,
    /// How far Unix time is ahead of the replicated clock.
    pub unix_offset: i64,
    /// Whether its writes are kept. False on a read view.
    pub is_replicated: bool,
    /// Its work budget.
    pub work_max: u64,
    /// The longest key that may be written.
    pub key_bytes_max: usize,
    /// The longest string that may be written. The default doubles with [`crate::Rules::has_large_values`].
    pub value_bytes_max: usize,
    /// The replicated settings.
    pub settings: Settings,
    /// The most elements within a record. Only tests change this constant of the format, from
    /// which the limits of pages follow.
    pub inline_count_max: usize,
}

impl Environment {
    /// The environment of a log command, with the default limits and settings.
    #[inline]
    pub fn new(revision: u64, clock: u64) -> Self {
        Self {
            revision,
            seed: revision,
            clock,
            asked_at: clock,
            unix_offset: 0,
            is_replicated: true,
            work_max: WORK_MAX,
            key_bytes_max: KEY_BYTES_MAX,
            value_bytes_max: VALUE_BYTES_MAX,
            settings: Settings::default(),
            inline_count_max: INLINE_COUNT_MAX,
        }
    }
}
