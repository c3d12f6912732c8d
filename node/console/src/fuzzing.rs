//! The fuzzing entry point for the console's decoders, which must not panic or over-allocate.

use kelp_server::ports::http::hosts::host_of;

use crate::Query;
use crate::api::{cluster, keys};

/// Reads `bytes` as the console's inputs: a member's report, a change of a key, a query, a host.
pub fn console(bytes: &[u8]) {
    cluster::read_any_report(bytes);
    keys::read_any_change(bytes);
    let text = String::from_utf8_lossy(bytes);
    drop(Query::parse(&text));
    if let Some(host) = host_of(&text) {
        assert!(!host.contains(['/', '@', '?', '#']), "{host} is no host");
    }
}
