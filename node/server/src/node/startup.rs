//! The steps that start a node. `core` and `Node::start` decide their order.

pub(super) mod bootstrap;
pub(super) mod certificates;
pub(super) mod client_ports;
pub(super) mod disk;
pub(super) mod integrity;
pub(super) mod memory;
pub(super) mod ports;
pub(super) mod quarantine;
pub(super) mod replica;
