//! Shared basics of the engine: codecs, errors, limits, write options, events, metrics.

pub(crate) mod codec;
pub(crate) mod damage;
pub(crate) mod direction;
pub(crate) mod durability;
pub(crate) mod error;
pub(crate) mod event;
pub(crate) mod guarded_clock;
pub(crate) mod ids;
pub(crate) mod kind;
pub(crate) mod limits;
pub(crate) mod metrics;
pub(crate) mod one_time_event;
pub(crate) mod sync;
pub(crate) mod system;
