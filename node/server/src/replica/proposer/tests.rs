//! Tests write forwarding with real outboxes and the real leader queue, in simulated time.

mod cluster;
mod faults;
mod slow_commits;
