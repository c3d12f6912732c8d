//! The families of heartbeats and telemetry.

use kelp_state::NodeId;

use super::super::HeartbeatCounts;
use super::super::metrics;
use super::super::samples::{Samples, flag, number};
use crate::peer::heartbeat::{HeartbeatState, PeerLiveness};

pub(super) fn samples(own: NodeId, counts: &HeartbeatCounts) -> Vec<Samples> {
    let refused = counts.refused.iter();
    let refused = refused.map(|(reason, count)| (reason.label(), number(*count)));
    let datagrams = number(counts.telemetry_datagrams);
    let mut samples = peers(&counts.peers);
    samples.extend([
        Samples::optional(metrics::CLOCK_AHEAD, clock_ahead(own, &counts.peers)),
        Samples::labelled(metrics::HEARTBEAT_REFUSED, refused),
        Samples::single(metrics::HEARTBEAT_DROPPED, number(counts.dropped)),
        Samples::single(metrics::TELEMETRY_DATAGRAMS, datagrams),
        Samples::single(metrics::TELEMETRY_DROPPED, number(counts.telemetry_dropped)),
        Samples::labelled(metrics::TELEMETRY_VALUE, counts.telemetry.clone()),
    ]);
    samples
}

/// The offset of this node's clock from the median. Each node exports only its own, so one wrong
/// clock raises one alert. With two clocks, the node with the higher id reports the offset.
fn clock_ahead(own: NodeId, peers: &[PeerLiveness]) -> Option<f64> {
    let others = peers
        .iter()
        .filter_map(|peer| Some((peer.clock_offset_millis?, peer.node)));
    let mut clocks: Vec<(i64, NodeId)> = others.chain([(0, own)]).collect();
    if clocks.len() < 2 {
        return None;
    }
    clocks.sort();
    let middle = if let [one, other] = clocks[..] {
        if one.1 < other.1 { one } else { other }
    } else {
        clocks[clocks.len() / 2]
    };
    Some(seconds(-middle.0))
}

fn peers(peers: &[PeerLiveness]) -> Vec<Samples> {
    let mut sent = Samples::new(metrics::HEARTBEAT_SENT);
    let mut received = Samples::new(metrics::HEARTBEAT_RECEIVED);
    let mut lost = Samples::new(metrics::HEARTBEAT_LOST);
    let mut ages = Samples::new(metrics::HEARTBEAT_AGE);
    let mut round_trips = Samples::new(metrics::HEARTBEAT_ROUND_TRIP);
    let mut offsets = Samples::new(metrics::HEARTBEAT_OFFSET);
    let mut blocked = Samples::new(metrics::HEARTBEAT_BLOCKED);
    for liveness in peers.iter().take(metrics::PEERS_MAX) {
        let peer = liveness.node.to_string();
        sent.add(&[&peer], number(liveness.sent));
        received.add(&[&peer], number(liveness.received));
        if let Some(ratio) = liveness.lost {
            lost.add(&[&peer], ratio.ratio());
        }
        if let Some(age) = liveness.age {
            ages.add(&[&peer], age.as_secs_f64());
        }
        if let Some(time) = liveness.round_trip {
            round_trips.add(&[&peer], time.as_secs_f64());
        }
        if let Some(millis) = liveness.clock_offset_millis {
            offsets.add(&[&peer], seconds(millis));
        }
        let is_blocked = liveness.state == HeartbeatState::Blocked;
        blocked.add(&[&peer], flag(is_blocked));
    }
    vec![sent, received, lost, ages, round_trips, offsets, blocked]
}

/// Milliseconds as seconds, with their sign.
fn seconds(millis: i64) -> f64 {
    let seconds = number(millis.unsigned_abs()) / 1_000.0;
    if millis < 0 { -seconds } else { seconds }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The offset that each node exports, in milliseconds.
    fn exported(clocks: &[i64]) -> Vec<i64> {
        let nodes = || {
            clocks
                .iter()
                .zip(1..)
                .map(|(clock, id)| (*clock, NodeId::new(id)))
        };
        let export = |(own_clock, own): (i64, NodeId)| {
            let others = nodes().filter(|(_, node)| *node != own);
            let peers: Vec<PeerLiveness> = others
                .map(|(clock, node)| PeerLiveness {
                    node,
                    state: HeartbeatState::Arriving,
                    age: None,
                    round_trip: None,
                    clock_offset_millis: Some(clock - own_clock),
                    lost: None,
                    lost_there: None,
                    sent: 0,
                    received: 0,
                    reported: None,
                })
                .collect();
            let ahead = clock_ahead(own, &peers).expect("others are heard");
            #[expect(clippy::cast_possible_truncation, reason = "they are small and whole")]
            let millis = (ahead * 1_000.0).round() as i64;
            millis
        };
        nodes().map(export).collect()
    }

    #[test]
    fn one_wrong_clock_is_one_series() {
        assert_eq!(exported(&[0, 0, 2_000]), [0, 0, 2_000]);
        assert_eq!(exported(&[-500, 0, 0, 0, 0]), [-500, 0, 0, 0, 0]);
        assert_eq!(exported(&[0, 700]), [0, 700]);
        assert_eq!(exported(&[700, 0]), [0, -700]);
        assert_eq!(clock_ahead(NodeId::new(1), &[]), None);
    }
}
