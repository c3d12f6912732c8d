//! Whole nodes in one process, on loopback sockets, with links that can be held and broken.
#![expect(
    clippy::disallowed_methods,
    reason = "the tests use real files, sockets, threads and programs"
)]
#![expect(clippy::unwrap_used, reason = "a failure fails the test")]

mod access;
mod admission;
mod backup;
mod certificates;
mod client_calls;
mod cluster;
mod collections;
mod commands_on_collections;
mod conditional;
mod counting;
mod dev_data;
mod disk;
mod disk_space;
mod emptied;
mod examples;
mod expiry;
mod frames;
mod heartbeats;
mod holding_executor;
mod http_logins;
mod limited_fs;
mod links;
mod locks;
mod membership;
mod operator;
mod order;
mod progress;
mod quarantine;
mod raw;
mod reads;
mod recovered;
mod redis;
mod releases;
mod replication_lag;
mod reports;
mod rolled_back;
mod serving;
mod shell;
mod socket;
mod stopping;
mod terminal;
mod undialled;
mod watching;
mod withdrawn;
