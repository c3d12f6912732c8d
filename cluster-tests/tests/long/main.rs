//! The tests with real `kelp` processes that `--features long-tests` adds.

#![expect(
    clippy::disallowed_methods,
    reason = "these tests start programs, open sockets, and read and damage files"
)]

mod backups;
mod driver;
mod exit_codes;
mod home;
mod logs;
mod moves;
mod operators;
mod output;
mod quarantine;
mod shards;
mod signals;
mod users;
mod verify;
mod way_back;
