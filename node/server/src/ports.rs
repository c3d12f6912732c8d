//! The client-facing ports and their services.
//!
//! ARCHITECTURE.md lists the folders in the order in which they may import each other.

mod admission;
pub mod client_port;
pub mod connections;
mod failure;
pub mod http;
pub(crate) mod redis_port;
pub(crate) mod relay;
pub mod services;
mod shard;
