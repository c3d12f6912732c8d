//! Utilities shared by several parts of a node.

pub mod accept;
pub(crate) mod closing;
pub(crate) mod descriptors;
pub(crate) mod events;
pub(crate) mod memory_plan;
pub(crate) mod read_threads;
pub(crate) mod source;
pub(crate) mod wrong_port;
