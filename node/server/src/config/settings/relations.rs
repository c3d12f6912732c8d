//! The checks that compare several options.

use std::net::SocketAddr;
use std::time::Duration;

use super::{NodeSettings, ValueReader};

/// The shortest heartbeat: below it, the timers of a busy machine alone start elections.
const HEARTBEAT_MIN: Duration = Duration::from_millis(10);
/// The longest election timeout: above it, an operator would take the cluster for dead.
const ELECTION_MAX: Duration = Duration::from_mins(1);

pub(super) fn check_addresses(values: &mut ValueReader<'_>, settings: &NodeSettings) {
    let mut listeners = vec![
        ("client", settings.client),
        ("peer", settings.peer),
        ("http", settings.http),
    ];
    listeners.extend(settings.resp.map(|address| ("resp", address)));
    listeners.extend(
        settings
            .resp_cluster
            .map(|address| ("resp-cluster", address)),
    );
    let sentinel = settings.redis.sentinel;
    listeners.extend(sentinel.map(|address| ("resp-sentinel", address)));
    listeners.extend(settings.health.map(|address| ("health", address)));
    for (index, (option, address)) in listeners.iter().enumerate() {
        let same = |(_, other): &&(&str, SocketAddr)| other == address && address.port() != 0;
        if let Some((other, _)) = listeners.iter().take(index).find(same) {
            values.problem(option, format!("{address} is also the {other} address"));
        }
    }
}

pub(super) fn check_timing(values: &mut ValueReader<'_>, settings: &NodeSettings) {
    if settings.heartbeat < HEARTBEAT_MIN {
        values.problem("heartbeat", format!("less than {HEARTBEAT_MIN:?}"));
    }
    if settings.election_min < settings.heartbeat * 2 {
        values.problem("election-min", "less than twice the heartbeat");
    }
    if settings.election_max <= settings.election_min {
        values.problem("election-max", "not above election-min");
    }
    if settings.election_max > ELECTION_MAX {
        values.problem("election-max", format!("more than {ELECTION_MAX:?}"));
    }
}
