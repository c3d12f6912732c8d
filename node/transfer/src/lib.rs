//! Moves many records between Kelp and the outside: import, export and the load of `kelp bench`.
//!
//! The crate is a client of the cluster. It knows neither the server nor the grammar of the command
//! line.
//!
//! Each entry point blocks until its work is done. An `async fn` would be compiled in the crate that
//! awaits it, and the command line is not optimised.

#![expect(
    missing_docs,
    reason = "no user calls this crate, and many fields need only their names"
)]

pub mod bench;
mod destination;
pub mod export;
pub mod import;
pub mod record;
mod redis_call;
mod system;
pub mod text;
