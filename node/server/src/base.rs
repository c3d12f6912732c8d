//! Utilities shared by several parts of a node.

pub(crate) mod accept;
pub(crate) mod closing;
pub(crate) mod descriptors;
pub(crate) mod json_bytes;
pub(crate) mod lock;
pub(crate) mod memory_plan;
pub(crate) mod progress;
pub(crate) mod wrong_port;
