//! The client-facing ports and their services.

pub mod administration;
mod admission;
pub mod backup;
pub mod client_port;
pub mod connections;
mod failure;
pub mod http;
pub mod members;
pub(crate) mod redis_port;
pub(crate) mod relay;
mod shard;
