//! The client against scripted nodes on an in-memory network, with paused time.
//!
//! A test scripts the node's end of each connection, so the order of events is deterministic.
//! `network` is the harness; the other modules are tests.

mod calls;
mod connection;
mod exactly_once;
mod failover;
mod hello;
mod limits;
mod logins;
mod names;
mod network;
mod scan;
mod silence;
mod sockets;
mod tls;
mod watch;
