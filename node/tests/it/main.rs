//! Whole nodes in one process, on loopback sockets, with links that can be held and broken.

mod access;
mod admission;
mod backup;
mod certificates;
mod cluster;
mod collections;
mod conditional;
mod disk;
mod disk_space;
mod emptied;
mod exactly_once;
mod examples;
mod expiry;
mod frames;
#[path = "../../src/golden.rs"]
mod golden;
mod heartbeats;
mod http_logins;
mod limited_fs;
mod links;
mod membership;
mod order;
mod quarantine;
mod raw;
mod reads;
mod recovered;
mod redis;
mod reports;
mod resend;
mod rolled_back;
mod serving;
mod stopping;
mod watching;
mod withdrawn;
