//! Node configuration: option names, sources and validation.
//!
//! One table (`OPTIONS` of `kelp-admin`) names every option once; the flags of `kelp start`, the `KELP_*`
//! environment and the keys of the TOML file are derived from it, so that the three never drift
//! apart. Its `layers` merges flags over environment over file over defaults and remembers where each
//! value came from; [`settings`] turns the merged text into typed, checked values and lists *all*
//! problems at once. Nothing here opens a socket or a data directory.

pub mod memory;
pub mod settings;

pub use settings::{BackupSettings, NodeSettings, Problem, Problems, RedisSettings};
