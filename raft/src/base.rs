//! What all other folders share: errors, timing, openraft's types and their bytes.

pub(crate) mod codec;
pub(crate) mod error;
pub(crate) mod large_copy;
pub(crate) mod lock;
pub(crate) mod payload;
pub(crate) mod ticks;
pub(crate) mod timer;
pub(crate) mod timing;
pub(crate) mod type_config;
pub(crate) mod yielding;
