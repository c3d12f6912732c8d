//! Reads the state of a node when it is scraped.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use kelp_raft::{RaftStatus, Role, SnapshotStatus};
use kelp_seams::{Monotonic, WallMillis};
use kelp_state::{LogIndex, NodeId};
use kelp_wire::Status;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;

use super::metrics::{self, Family};
use super::requests::{BUCKETS, EXPONENT_MAX, EXPONENT_MIN, OPERATIONS};
use super::samples::{Samples, count, describe, flag, number};
use super::traffic::{Durations, RequestKind};
use super::{HandshakeRefusal, Inner, PortKind, RequestMetrics, Sources};
use crate::peer::{PeerHealth, RefusalReason};

mod backups;
mod certificates;
mod data;
mod heartbeats;
mod replication;
mod shards;
mod storage;

const ROLES: [(Role, &str); 5] = [
    (Role::Leader, "leader"),
    (Role::Follower, "follower"),
    (Role::Candidate, "candidate"),
    (Role::Learner, "learner"),
    (Role::Stopped, "stopped"),
];

/// Builds metric families from the sources.
pub(super) struct NodeCollector {
    descriptions: Vec<Desc>,
    inner: Arc<Inner>,
    started: Monotonic,
    started_at: WallMillis,
}

impl NodeCollector {
    pub(super) fn new(inner: Arc<Inner>) -> Self {
        Self {
            descriptions: metrics::ALL.iter().map(describe).collect(),
            started: inner.sources.now(),
            started_at: inner.sources.wall(),
            inner,
        }
    }

    fn node(&self, status: &RaftStatus) -> Vec<Samples> {
        let mut info = Samples::new(metrics::NODE_INFO);
        let node = status.node.to_string();
        info.add(&[env!("CARGO_PKG_VERSION"), &node], 1.0);
        let inner = &self.inner;
        let uptime = inner.sources.now().saturating_duration_since(self.started);
        let seconds = |millis: &AtomicU64| {
            let millis = millis.load(Ordering::Relaxed);
            (millis != 0).then(|| number(millis / 1_000))
        };
        let started_at = number(self.started_at.get() / 1_000);
        vec![
            info,
            Samples::single(metrics::NODE_UPTIME, uptime.as_secs_f64()),
            Samples::single(metrics::NODE_CPU, cpu_time().as_secs_f64()),
            Samples::single(metrics::NODE_START, started_at),
            Samples::optional(metrics::CERTIFICATE_EXPIRY, seconds(&inner.certificate)),
        ]
    }
}

impl Inner {
    fn client(&self) -> Vec<Samples> {
        let mut counts = Samples::new(metrics::CLIENT_REQUESTS);
        let mut durations = Samples::new(metrics::CLIENT_REQUEST_DURATION);
        for row in 0..OPERATIONS {
            let operation = RequestMetrics::operation_name(row);
            let totals = self.requests.totals(row);
            for (status, total) in Status::ALL.iter().zip(totals.statuses) {
                counts.add(&[operation, status.name()], number(total));
            }
            add_durations(&mut durations, &[operation], &totals.durations);
        }
        vec![counts, durations]
    }

    fn both_ports(&self) -> [Samples; 2] {
        let mut counts = Samples::new(metrics::REQUESTS);
        let mut durations = Samples::new(metrics::REQUEST_DURATION);
        for (port, traffic) in [
            (PortKind::Client, self.requests.traffic()),
            (PortKind::Redis, self.resp.traffic()),
        ] {
            for kind in RequestKind::ALL {
                let labels = [port.label(), kind.label()];
                counts.add(&labels, number(traffic.count(&[kind])));
                if RequestKind::TIMED.contains(&kind) {
                    add_durations(&mut durations, &labels, &traffic.durations(&[kind]));
                }
            }
        }
        [counts, durations]
    }

    fn connections(&self) -> Vec<Samples> {
        let connections = &self.connections;
        let gauge = |gauge: &AtomicUsize| count(gauge.load(Ordering::Relaxed));
        let open = [
            ("greeted", gauge(connections.greeted())),
            ("new", gauge(connections.unauthenticated())),
        ];
        let refused = HandshakeRefusal::ALL
            .map(|reason| (reason.label(), number(connections.refused_count(reason))));
        let held = gauge(connections.held_bytes()) + gauge(&self.sources.memory_use().frames);
        vec![
            Samples::labelled(metrics::CLIENT_CONNECTIONS, open),
            Samples::labelled(metrics::CLIENT_REFUSED, refused),
            Samples::single(metrics::CLIENT_HELD_BYTES, held),
        ]
    }

    fn resp(&self) -> Vec<Samples> {
        let resp = &self.resp;
        let commands = resp.by_command().map(|(name, total)| (name, number(total)));
        let failures = resp.by_status();
        let failures = failures.map(|(status, total)| (status.name(), number(total)));
        let totals = resp.traffic().durations(&RequestKind::ALL);
        let mut durations = Samples::new(metrics::RESP_COMMAND_DURATION);
        add_durations(&mut durations, &[], &totals);
        vec![
            Samples::single(metrics::RESP_CONNECTIONS, count(resp.connections())),
            Samples::labelled(metrics::RESP_COMMANDS, commands),
            Samples::labelled(metrics::RESP_FAILURES, failures),
            Samples::single(metrics::RESP_ERRORS, number(resp.errors())),
            Samples::single(metrics::RESP_READ_AHEAD, count(resp.read_ahead().bytes())),
            durations,
        ]
    }

    fn outbox(&self) -> Vec<Samples> {
        let outbox = self.sources.outbox();
        let unanswered = count(outbox.unanswered());
        vec![
            Samples::single(metrics::OUTBOX_UNANSWERED, unanswered),
            Samples::single(metrics::OUTBOX_SENT_AGAIN, number(outbox.sent_again())),
            Samples::single(metrics::PACKED_ENTRIES, number(outbox.packed_entries())),
            Samples::single(metrics::PACKED_COMMANDS, number(outbox.packed_commands())),
            Samples::single(metrics::EXPIRED_KEYS, number(outbox.expired_keys())),
        ]
    }

    fn refusals(&self) -> Samples {
        let total = |reason| number(self.sources.peer_refusals(reason));
        let refusals = RefusalReason::ALL.map(|reason| (reason.label(), total(reason)));
        Samples::labelled(metrics::PEER_REFUSALS, refusals)
    }

    /// One series per other member, so that the series exists before the alert fires.
    fn quarantined(&self, status: &RaftStatus) -> Samples {
        let raised = self.sources.quarantined();
        let mut samples = Samples::new(metrics::PEER_QUARANTINED);
        let others = status.members.keys().filter(|peer| **peer != status.node);
        for peer in others.take(metrics::PEERS_MAX) {
            samples.add(&[&peer.to_string()], flag(raised.contains(peer)));
        }
        samples
    }
}

impl Collector for NodeCollector {
    fn desc(&self) -> Vec<&Desc> {
        self.descriptions.iter().collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let inner = &self.inner;
        let status = inner.sources.raft();
        let mut samples = self.node(&status);
        samples.extend(inner.client());
        samples.extend(inner.both_ports());
        samples.extend(inner.connections());
        samples.extend(inner.connections.access().samples());
        samples.extend(inner.connections.relay().samples());
        samples.extend(inner.resp());
        let (estimate, totals) = inner.sources.data();
        samples.extend(data::samples(&estimate, totals, inner.resp.activity.load()));
        samples.extend(inner.outbox());
        let disk_free = inner.sources.disk_free();
        let engine = inner.sources.storage();
        samples.extend(storage::samples(&engine, disk_free));
        let held = inner.connections.held_bytes().load(Ordering::Relaxed);
        samples.extend(inner.sources.memory_use().samples(held, &engine));
        let (group, state) = inner.sources.shard();
        let group = &group.to_string();
        samples.extend(shards::samples(group, state.as_deref(), &status));
        samples.extend(raft(group, &status));
        samples.push(replication::lags(group, &status, &*inner.sources));
        samples.extend(snapshots(group, &status.snapshots));
        samples.extend(applier(group, &*inner.sources));
        // A removed node may keep dialling this one for a while.
        let mut known = inner.sources.peers();
        known.retain(|peer| status.members.contains_key(&peer.node));
        samples.extend(peers(&known));
        samples.push(inner.refusals());
        samples.extend(backups::samples(inner));
        samples.extend(certificates::samples(inner.sources.material()));
        samples.push(inner.quarantined(&status));
        let heard = inner.sources.heartbeats();
        samples.extend(heartbeats::samples(status.node, &heard));
        samples.into_iter().map(Samples::finish).collect()
    }
}

/// A family with the group as its only label, and one value or none.
fn of_group(group: &str, family: Family, value: impl Into<Option<f64>>) -> Samples {
    Samples::labelled(family, value.into().map(|value| (group, value)))
}

fn index(index: Option<LogIndex>) -> Option<f64> {
    index.map(|index| number(index.get()))
}

fn applier(group: &str, sources: &dyn Sources) -> [Samples; 4] {
    let compared = sources.compared();
    [
        of_group(group, metrics::RAFT_DIFFERING, number(compared.differing)),
        of_group(group, metrics::RAFT_AGREEMENTS, number(compared.agreed)),
        of_group(
            group,
            metrics::RAFT_FEATURES,
            sources.features().map(f64::from),
        ),
        of_group(
            group,
            metrics::RAFT_SLOW_APPLIES,
            number(sources.slow_applies()),
        ),
    ]
}

fn raft(group: &str, status: &RaftStatus) -> Vec<Samples> {
    let leader = status.leader.map_or(0, NodeId::get);
    let apply_lag = number(entries_between(status.applied, status.committed));
    let contact = status.leader_contact.map(|age| age.as_secs_f64());
    let mut roles = Samples::new(metrics::RAFT_ROLE);
    for (role, name) in ROLES {
        roles.add(&[group, name], flag(status.role == role));
    }
    let voters = status.members.values().filter(|member| member.voter);
    let voters = voters.count();
    let mut members = Samples::new(metrics::RAFT_MEMBERS);
    members.add(&[group, "voter"], count(voters));
    members.add(&[group, "learner"], count(status.members.len() - voters));
    vec![
        of_group(group, metrics::RAFT_TERM, number(status.term.get())),
        of_group(group, metrics::RAFT_LEADER, f64::from(leader)),
        roles,
        of_group(group, metrics::RAFT_LAST_LOG, index(status.last_log)),
        of_group(group, metrics::RAFT_COMMITTED, index(status.committed)),
        of_group(group, metrics::RAFT_APPLIED, index(status.applied)),
        of_group(group, metrics::RAFT_APPLY_LAG, apply_lag),
        of_group(group, metrics::RAFT_LEADER_CONTACT, contact),
        members,
    ]
}

fn snapshots(group: &str, status: &SnapshotStatus) -> Vec<Samples> {
    let mut sending = Samples::new(metrics::RAFT_SENDING);
    for transfer in status.sending.iter().take(metrics::PEERS_MAX) {
        let done = number(transfer.sent_bytes) / number(transfer.bytes.max(1));
        sending.add(&[group, &transfer.to.to_string()], done);
    }
    let mut bytes = Samples::new(metrics::RAFT_SNAPSHOT_BYTES);
    bytes.add(&[group, "sent"], number(status.sent_bytes));
    bytes.add(&[group, "received"], number(status.received_bytes));
    vec![
        of_group(group, metrics::RAFT_SNAPSHOT, index(status.snapshot)),
        of_group(group, metrics::RAFT_PURGED, index(status.purged)),
        of_group(group, metrics::RAFT_LOG_BYTES, number(status.log_bytes)),
        of_group(group, metrics::RAFT_SNAPSHOTS_SENT, number(status.sent)),
        of_group(
            group,
            metrics::RAFT_SNAPSHOTS_INSTALLED,
            number(status.installed),
        ),
        bytes,
        sending,
    ]
}

/// Entries after `low` up to `high`. Index 0 is an entry, so "none" is one before it.
fn entries_between(low: Option<LogIndex>, high: Option<LogIndex>) -> u64 {
    let entries = |index: Option<LogIndex>| index.map_or(0, |index| index.get().saturating_add(1));
    entries(high).saturating_sub(entries(low))
}

fn peers(peers: &[PeerHealth]) -> Vec<Samples> {
    let mut connected = Samples::new(metrics::PEER_CONNECTED);
    let mut connections = Samples::new(metrics::PEER_CONNECTIONS);
    let mut last_heard = Samples::new(metrics::PEER_LAST_HEARD);
    let mut round_trip = Samples::new(metrics::PEER_ROUND_TRIP);
    let mut sent = Samples::new(metrics::PEER_SENT_BYTES);
    let mut received = Samples::new(metrics::PEER_RECEIVED_BYTES);
    let mut dials = Samples::new(metrics::PEER_DIALS);
    for health in peers.iter().take(metrics::PEERS_MAX) {
        let peer = health.node.to_string();
        connected.add(&[&peer], flag(health.connected));
        connections.add(&[&peer, "dialled"], count(health.dialled));
        connections.add(&[&peer, "accepted"], count(health.accepted));
        if let Some(age) = health.last_heard {
            last_heard.add(&[&peer], age.as_secs_f64());
        }
        if let Some(time) = health.round_trip {
            round_trip.add(&[&peer], time.as_secs_f64());
        }
        sent.add(&[&peer], number(health.sent_bytes));
        received.add(&[&peer], number(health.received_bytes));
        dials.add(&[&peer, "ok"], number(health.dials));
        dials.add(&[&peer, "failed"], number(health.dial_failures));
    }
    vec![
        connected,
        connections,
        last_heard,
        round_trip,
        sent,
        received,
        dials,
    ]
}

fn add_durations(samples: &mut Samples, labels: &[&str], durations: &Durations) {
    let bounds = EXPONENT_MIN..=EXPONENT_MAX;
    let buckets = bounds.map(seconds_of_exponent).zip(durations.buckets);
    let sum = Duration::from_nanos(durations.sum_nanos).as_secs_f64();
    samples.add_histogram(labels, buckets, durations.buckets[BUCKETS - 1], sum);
}

fn seconds_of_exponent(exponent: u32) -> f64 {
    Duration::from_nanos(1 << exponent).as_secs_f64()
}

pub(super) fn cpu_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    let nanos = u32::try_from(time.tv_nsec).unwrap_or(0);
    Duration::new(seconds, nanos)
}
