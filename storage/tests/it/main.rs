//! The engine, used from outside the crate.

mod api;
mod checkpoint;
mod empty;
mod first_release;
mod follow;
mod kill;
mod kinds;
mod process;
mod read_only;
mod working_directory;
