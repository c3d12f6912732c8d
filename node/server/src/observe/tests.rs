mod busy;

use std::collections::BTreeMap;
use std::time::Duration;

use kelp_admin::logs;
use kelp_wire::{Opcode, Status};

use super::metrics::{ALL, Kind, PEERS_MAX};
use super::requests::{BUCKETS, OPERATIONS, STATUSES};
use super::*;
use crate::ports::redis_port::command_names;
use busy::Busy;

/// The metrics of a busy leader with this many peers.
pub(crate) fn observer(peers: u16) -> Observer {
    Observer::over(Arc::new(Busy::new(peers)), command_names())
}

fn assert_line(text: &str, expected: &str) {
    let found = text.lines().any(|line| line == expected);
    let name = expected.split(['{', ' ']).next().unwrap();
    let similar: Vec<_> = text.lines().filter(|line| line.starts_with(name)).collect();
    assert!(found, "no line {expected:?}; there are {similar:#?}");
}

#[test]
fn connections_and_writes_in_flight_are_shown() {
    let observer = observer(2);
    let connections = observer.connections();
    connections.greeted().store(3, Ordering::Relaxed);
    connections.unauthenticated().store(1, Ordering::Relaxed);
    connections.held_bytes().store(4_096, Ordering::Relaxed);
    connections.refused(HandshakeRefusal::Full);
    let text = observer.render();
    for line in [
        "kelp_client_connections{state=\"greeted\"} 3",
        "kelp_client_connections{state=\"new\"} 1",
        "kelp_client_held_bytes 4096",
        "kelp_client_refused_connections_total{reason=\"full\"} 1",
        "kelp_client_refused_connections_total{reason=\"crowded\"} 0",
        "kelp_proposer_unanswered_batches 5",
        "kelp_proposer_sent_again_batches_total 2",
        "kelp_proposer_packed_entries_total 2",
        "kelp_proposer_packed_commands_total 42",
    ] {
        assert_line(&text, line);
    }
}

#[test]
fn requests_are_counted_by_operation_and_status() {
    let observer = observer(2);
    let requests = observer.requests();
    requests.request_finished(Opcode::Get, Status::Ok, Duration::from_micros(10));
    requests.request_finished(Opcode::Get, Status::NotFound, Duration::from_millis(1));
    requests.request_finished(Opcode::Get, Status::Ok, Duration::from_mins(1));
    requests.refused(Status::BadRequest);
    let text = observer.render();
    let count = "kelp_client_requests_total";
    let duration = "kelp_client_request_duration_seconds";
    for (name, rest) in [
        (count, r#"{op="get",status="ok"} 2"#),
        (count, r#"{op="get",status="not_found"} 1"#),
        (count, r#"{op="put",status="ok"} 0"#),
        (count, r#"{op="unknown",status="bad_request"} 1"#),
        (duration, r#"_bucket{op="get",le="0.000016384"} 1"#),
        (duration, r#"_bucket{op="get",le="0.001048576"} 2"#),
        (duration, r#"_bucket{op="get",le="8.589934592"} 2"#),
        (duration, r#"_bucket{op="get",le="+Inf"} 3"#),
        (duration, r#"_count{op="get"} 3"#),
    ] {
        assert_line(&text, &format!("{name}{rest}"));
    }
}

/// Fast refusals in overload must not hide the latency of other requests.
#[test]
fn refusals_have_no_duration() {
    let observer = observer(2);
    let requests = observer.requests();
    requests.request_finished(Opcode::Put, Status::OutcomeUnknown, Duration::from_secs(1));
    for status in [Status::Overloaded, Status::Unavailable, Status::NoLeader] {
        requests.request_finished(Opcode::Put, status, Duration::ZERO);
    }
    let resp = observer.resp();
    let write = RequestKind::Write;
    resp.finished(0, write, CommandResult::Failure, Duration::from_secs(1), 1);
    resp.finished(0, write, CommandResult::Refusal, Duration::ZERO, 1);
    let text = observer.render();
    assert_line(
        &text,
        "kelp_client_request_duration_seconds_count{op=\"put\"} 1",
    );
    assert_line(&text, "kelp_resp_command_duration_seconds_count 1");
    assert_line(&text, "kelp_resp_errors_total 2");
    for (port, count) in [("client", 4), ("redis", 2)] {
        let labels = format!("{{port=\"{port}\",kind=\"write\"}}");
        assert_line(&text, &format!("kelp_node_requests_total{labels} {count}"));
        let timed = format!("kelp_node_request_duration_seconds_count{labels} 1");
        assert_line(&text, &timed);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn counts_of_many_threads_are_summed() {
    let requests = Arc::new(RequestMetrics::default());
    let mut tasks = tokio::task::JoinSet::new();
    for _ in 0..12 {
        let requests = Arc::clone(&requests);
        tasks.spawn(async move {
            for _ in 0..1000 {
                requests.request_finished(Opcode::Put, Status::Ok, Duration::from_micros(100));
            }
        });
    }
    tasks.join_all().await;
    let rows = (0..OPERATIONS).map(|row| requests.totals(row));
    let total: u64 = rows.map(|totals| totals.statuses.iter().sum::<u64>()).sum();
    assert_eq!(total, 12_000);
}

#[test]
fn state_of_the_parts_is_read_at_the_scrape() {
    let observer = observer(2);
    observer.set_certificate_expiry(WallMillis::new(1_767_225_600_000));
    let text = observer.render();
    for line in [
        "kelp_raft_term{group=\"0\"} 7",
        "kelp_raft_leader_node_id{group=\"0\"} 1",
        "kelp_raft_role{group=\"0\",role=\"leader\"} 1",
        "kelp_raft_role{group=\"0\",role=\"follower\"} 0",
        "kelp_raft_committed_index{group=\"0\"} 99",
        "kelp_raft_apply_lag_entries{group=\"0\"} 9",
        "kelp_raft_leader_contact_seconds{group=\"0\"} 0.02",
        "kelp_raft_members{group=\"0\",role=\"voter\"} 3",
        "kelp_raft_replication_lag_entries{group=\"0\",peer=\"2\"} 40",
        "kelp_raft_snapshot_index{group=\"0\"} 80",
        "kelp_raft_purged_index{group=\"0\"} 40",
        "kelp_raft_log_bytes{group=\"0\"} 4096",
        "kelp_raft_feature_version{group=\"0\"} 2",
        "kelp_raft_snapshot_sending_ratio{group=\"0\",peer=\"3\"} 0.25",
        "kelp_raft_differing_members{group=\"0\"} 1",
        "kelp_raft_agreements_total{group=\"0\"} 22",
        "kelp_raft_snapshots_sent_total{group=\"0\"} 2",
        "kelp_raft_snapshots_installed_total{group=\"0\"} 1",
        "kelp_raft_snapshot_bytes_total{group=\"0\",direction=\"received\"} 1024",
        "kelp_peer_connected{peer=\"3\"} 1",
        "kelp_peer_connections{peer=\"3\",direction=\"accepted\"} 3",
        "kelp_peer_round_trip_seconds{peer=\"2\"} 0.00025",
        "kelp_peer_dials_total{peer=\"2\",outcome=\"failed\"} 1",
        "kelp_peer_quarantined{peer=\"2\"} 0",
        "kelp_peer_quarantined{peer=\"3\"} 1",
        "kelp_peer_refusals_total{reason=\"busy\"} 7",
        "kelp_storage_wal_written_bytes_total 12345",
        "kelp_storage_wal_sync_duration_seconds_bucket{le=\"0.000016384\"} 2",
        "kelp_storage_wal_sync_duration_seconds_bucket{le=\"0.001048576\"} 5",
        "kelp_storage_wal_sync_duration_seconds_bucket{le=\"8.589934592\"} 5",
        "kelp_storage_wal_sync_duration_seconds_bucket{le=\"+Inf\"} 6",
        "kelp_storage_wal_sync_duration_seconds_sum 2",
        "kelp_storage_disk_full 1",
        "kelp_storage_disk_free_bytes 1099511627776",
        "kelp_storage_memtables{state=\"active\"} 1",
        "kelp_storage_memtables{state=\"frozen\"} 4",
        "kelp_storage_memtable_rebuilds_total 48",
        "kelp_storage_flushes_total 11",
        "kelp_storage_flush_bytes_total 12",
        "kelp_storage_compactions_total 13",
        "kelp_storage_compaction_written_bytes_total 14",
        "kelp_storage_compaction_debt_bytes 15",
        "kelp_storage_level_tables{level=\"1\"} 16",
        "kelp_storage_level_bytes{level=\"6\"} 17",
        "kelp_storage_block_cache_hits_total 18",
        "kelp_storage_filter_false_positives_total 19",
        "kelp_storage_stalls_total 20",
        "kelp_node_certificate_expiry_timestamp_seconds 1767225600",
    ] {
        assert_line(&text, line);
    }
}

#[test]
fn entry_zero_is_an_entry() {
    let mut busy = Busy::new(1);
    busy.raft.replication = BTreeMap::from([(NodeId::new(2), None)]);
    busy.raft.last_log = Some(LogIndex::new(0));
    busy.storage = StorageMetrics::default();
    let text = Observer::over(Arc::new(busy), command_names()).render();
    assert_line(
        &text,
        "kelp_raft_replication_lag_entries{group=\"0\",peer=\"2\"} 1",
    );
    assert_line(&text, "kelp_storage_wal_sync_duration_seconds_count 0");
}

#[test]
fn heartbeats_and_telemetry_are_shown() {
    let text = observer(2).render();
    for line in [
        "kelp_heartbeat_sent_total{peer=\"2\"} 101",
        "kelp_heartbeat_received_total{peer=\"3\"} 99",
        "kelp_heartbeat_refused_total{reason=\"replay\"} 3",
        "kelp_heartbeat_lost_ratio{peer=\"2\"} 0.25",
        "kelp_heartbeat_age_seconds{peer=\"2\"} 0.04",
        "kelp_heartbeat_round_trip_seconds{peer=\"2\"} 0.00025",
        "kelp_heartbeat_clock_offset_seconds{peer=\"2\"} -0.005",
        "kelp_heartbeat_blocked{peer=\"2\"} 1",
        "kelp_heartbeat_dropped_total 4",
        "kelp_telemetry_datagrams_total 6",
        "kelp_telemetry_dropped_total 1",
        "kelp_telemetry_value{name=\"queue.depth\"} 2.5",
    ] {
        assert_line(&text, line);
    }
}

#[test]
fn names_follow_the_rules() {
    let parts = [
        "client",
        "logins",
        "access",
        "resp",
        "data",
        "proposer",
        "storage",
        "raft",
        "peer",
        "heartbeat",
        "telemetry",
        "memory",
        "node",
        "backup",
        "shard",
    ];
    let units = [
        "seconds", "bytes", "entries", "index", "total", "id", "info", "ratio",
    ];
    let countable = [
        "batches",
        "files",
        "members",
        "connections",
        "term",
        "version",
        "role",
        "connected",
        "memtables",
        "tables",
        "keyspaces",
        "keys",
        "nodes",
        "slots",
    ];
    let flags = [
        "disk_full",
        "poisoned",
        "blocked",
        "quarantined",
        "files_refused",
        "open",
        "exposed",
        "failing",
    ];
    // The sender defines their unit.
    let foreign = ["kelp_telemetry_value"];
    let mut seen = BTreeSet::new();
    for family in ALL {
        let name = family.name;
        assert!(seen.insert(name), "{name} appears twice");
        let mut words = name.split('_');
        assert_eq!(words.next(), Some("kelp"), "{name}");
        assert!(
            words.next().is_some_and(|part| parts.contains(&part)),
            "{name}"
        );
        let ends = |suffixes: &[&str]| suffixes.iter().any(|suffix| name.ends_with(suffix));
        assert!(
            ends(&units) || ends(&countable) || ends(&flags) || foreign.contains(&name),
            "{name} has no unit"
        );
        assert_eq!(
            name.ends_with("_total"),
            family.kind == Kind::Counter,
            "{name}"
        );
        assert!(
            !ends(&["_count", "_sum", "_bucket"]),
            "{name} ends as histogram parts do"
        );
        assert!(
            family.help.ends_with('.') && family.help.len() > 20,
            "{name} lacks help"
        );
        let lower = |byte: u8| byte.is_ascii_lowercase() || byte == b'_';
        assert!(name.bytes().all(lower), "{name}");
        assert!(
            family.labels.iter().all(|label| label.bytes().all(lower)),
            "{name}"
        );
    }
}

#[test]
fn series_are_bounded_however_many_peers_there_are() {
    let most = u16::try_from(PEERS_MAX).unwrap() + 100;
    let text = observer(most).render();
    let series = text.lines().filter(|line| !line.starts_with('#')).count();
    // Each operation has its statuses and its histogram.
    let of_operations = OPERATIONS * (STATUSES + BUCKETS + 2);
    // Each of two ports has its kinds and their histograms.
    let of_kinds = 2 * (RequestKind::ALL.len() + RequestKind::TIMED.len() * (BUCKETS + 2));
    let of_operations = of_operations + of_kinds + RespMetrics::CAUSES.len();
    // Two series for the only database, three totals, hits and misses, two directions, and the use
    // and the share of the memory of tables.
    let of_data = 2 + 3 + 2 + 2 + 2;
    // Shards have two series each for nodes, slots and the relay.
    let (of_backups, of_shards) = (4, 2 + 2 + 2);
    assert!(
        series < 1_375 + of_operations + of_data + of_backups + of_shards + command_names().len(),
        "{series} series"
    );
    assert!(
        series > 900,
        "{series} series: do the families still export?"
    );
}

#[test]
fn every_family_is_exported() {
    let observer = observer(1);
    observer.set_certificate_expiry(WallMillis::new(1000));
    observer.backup_taken().store(1000, Ordering::Relaxed);
    let text = observer.render();
    for family in ALL {
        let header = format!("# HELP {} ", family.name);
        let absent_here = [
            "kelp_storage_wal_sync_age_seconds",
            metrics::TLS_EXPIRY.name,
            metrics::TLS_LIFETIME.name,
            metrics::CERTIFICATE_LIFETIME.name,
        ]
        .contains(&family.name);
        assert_eq!(text.contains(&header), !absent_here, "{}", family.name);
    }
}

#[test]
fn log_filters_are_checked() {
    assert!(logs::check_filter("").is_ok());
    assert!(logs::check_filter("kelp_server::peer=debug,warn").is_ok());
    assert!(logs::check_filter("kelp=loudly").is_err());
}
