//! Moves many records between Kelp and the outside: import, export and the load of `kelp bench`.
//!
//! The crate is a client of the cluster. It knows neither the server nor the grammar of the command
//! line, and nothing in it is a stable API.
//!
//! Each entry point blocks until its work is done. An `async fn` would be compiled in the crate that
//! awaits it, and the command line is not optimised.

#[doc(hidden)]
pub mod bench;
mod destination;
#[doc(hidden)]
pub mod export;
#[doc(hidden)]
pub mod import;
#[doc(hidden)]
pub mod record;
#[doc(hidden)]
pub mod redis_call;
mod system;
#[doc(hidden)]
pub mod text;
