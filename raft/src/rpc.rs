//! Calls between replicas: the transport seam, the messages, and their deadlines.

pub(crate) mod bus;
pub(crate) mod links;
pub(crate) mod member_clocks;
pub(crate) mod message;
