//! Every metric of a node: name, help text, kind and labels.
//!
//! Names are `kelp_<part>_<noun>_<unit>[_total]` in base units. Labels come from closed sets, or
//! are node ids, of which at most `PEERS_MAX` are exported. Dashboards and alert rules rely on
//! these names; changing one is a change for every operator.

/// Peers that are exported with their id. The largest groups in use have a dozen members.
pub(crate) const PEERS_MAX: usize = 64;

/// The Prometheus metric type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Only grows, from 0 at the start of the process.
    Counter,
    /// Goes up and down.
    Gauge,
    /// Counts by upper bound, with sum and count.
    Histogram,
}

/// One metric family.
#[derive(Clone, Copy, Debug)]
pub struct Family {
    /// The full name.
    pub name: &'static str,
    /// The help text.
    pub help: &'static str,
    /// The metric type.
    pub kind: Kind,
    /// Label names, in the order in which values are given.
    pub labels: &'static [&'static str],
}

macro_rules! families {
    ($visibility:vis, $($constant:ident = $kind:ident $name:literal [$($label:literal),*] $help:literal;)*) => {
        $(
            #[doc = $help]
            $visibility const $constant: Family = Family {
                name: $name,
                help: $help,
                kind: Kind::$kind,
                labels: &[$($label),*],
            };
        )*

        /// All families, as they are registered.
        $visibility const ALL: &[Family] = &[$($constant),*];
    };
}
pub(super) use families;

families! {
    pub,
    CLIENT_REQUESTS = Counter "kelp_client_requests_total" ["op", "status"]
        "Requests answered on the client port, by operation and status.";
    CLIENT_REQUEST_DURATION = Histogram "kelp_client_request_duration_seconds" ["op"]
        "Time from reading a request to queuing its answer, without requests that were refused.";
    CLIENT_CONNECTIONS = Gauge "kelp_client_connections" ["state"]
        "Open client connections, by whether they have said hello (greeted) or not (new).";
    CLIENT_REFUSED = Counter "kelp_client_refused_connections_total" ["reason"]
        "Client connections that were rejected, on all ports, by reason.";
    CLIENT_HELD_BYTES = Gauge "kelp_client_held_bytes" []
        "Bytes that client connections hold for requests, replies and half-read frames.";
    MEMORY_LIMIT = Gauge "kelp_memory_limit_bytes" []
        "The memory ceiling of the process: the option memory.";
    MEMORY_USED = Gauge "kelp_memory_used_bytes" ["use"]
        "Memory by use: caches, memtables, tables, replies, input, subscribers and tracking.";
    MEMORY_SHARE = Gauge "kelp_memory_share_bytes" ["use"]
        "The share of the ceiling for each use by clients, and for the filters and indexes of tables.";
    MEMORY_SHORTAGES = Counter "kelp_memory_shortages_total" ["action"]
        "Requests that were refused and connections that were closed for lack of memory.";

    REQUESTS = Counter "kelp_node_requests_total" ["port", "kind"]
        "Requests answered on the client and Redis ports, by kind: read, write, wait or other.";
    REQUEST_DURATION = Histogram "kelp_node_request_duration_seconds" ["port", "kind"]
        "Latency of reads and writes on the client and Redis ports, without refused ones.";

    LOGINS = Counter "kelp_logins_total" ["port", "method", "result"]
        "Logins by password, by certificate or anonymous. On the HTTP port each request is one.";
    ACCESS_DENIED = Counter "kelp_access_denied_requests_total" ["port"]
        "Requests that a port refused because their user lacks a right.";
    PASSWORD_HASHES = Counter "kelp_access_password_hashes_total" []
        "Slow hashes of passwords that were computed, for logins and for changes of users.";
    ACCESS_OPEN = Gauge "kelp_access_open" ["user"]
        "1 while this built-in user admits clients that no user names, else 0.";
    ACCESS_EXPOSED = Gauge "kelp_access_exposed" ["user"]
        "1 while this built-in user is open on an address that other hosts can reach, else 0.";

    RESP_CONNECTIONS = Gauge "kelp_resp_connections" []
        "Open connections of Redis clients; they count as greeted client connections, too.";
    RESP_COMMANDS = Counter "kelp_resp_commands_total" ["command"]
        "Commands answered on the Redis port, by name; unknown ones together.";
    RESP_ERRORS = Counter "kelp_resp_errors_total" []
        "Error replies on the Redis port.";
    RESP_FAILURES = Counter "kelp_resp_failures_total" ["status"]
        "Errors on the Redis port, by the status that the client port has for their cause.";
    RESP_COMMAND_DURATION = Histogram "kelp_resp_command_duration_seconds" []
        "Time from reading a command to queuing its reply, without commands that were refused.";
    RESP_READ_AHEAD = Gauge "kelp_resp_read_ahead_bytes" []
        "Bytes that Redis clients have sent and whose commands wait for those before them.";
    RESP_LOOKUPS = Counter "kelp_resp_lookups_total" ["result"]
        "Keys that reading Redis commands found (hit) or did not find (miss).";
    RESP_NETWORK = Counter "kelp_resp_network_bytes_total" ["direction"]
        "Bytes of commands received on the Redis port, and of replies and messages sent.";

    DATA_KEYS = Gauge "kelp_data_keys" ["database"]
        "Keys of each database, estimated above 7,000; absent until the data is read after a start.";
    DATA_EXPIRING = Gauge "kelp_data_expiring_keys" ["database"]
        "Those of the keys that have a TTL.";
    DATA_BYTES = Gauge "kelp_data_bytes" []
        "Estimated size of all keys, values and elements before compression; absent like the keys.";
    DATA_EXPIRED = Counter "kelp_data_expired_keys_total" []
        "Keys that were removed or replaced after their deadline. Every node counts each.";
    DATA_EVICTED = Counter "kelp_data_evicted_keys_total" []
        "Keys that were removed to keep maxmemory. Every node counts each.";

    OUTBOX_UNANSWERED = Gauge "kelp_proposer_unanswered_batches" []
        "Sub-batches of this node's writes that have been closed and not answered yet.";
    OUTBOX_SENT_AGAIN = Counter "kelp_proposer_sent_again_batches_total" []
        "Sub-batches that were handed to a leader again, after a broken link or another leader.";
    PACKED_ENTRIES = Counter "kelp_proposer_packed_entries_total" []
        "Log entries that this node packed for Raft, as the actual or presumed leader.";
    EXPIRED_KEYS = Counter "kelp_proposer_expired_keys_total" []
        "Keys that this node, while it led, removed because their deadline had passed.";
    PACKED_COMMANDS = Counter "kelp_proposer_packed_commands_total" []
        "Commands in the log entries that this node packed for Raft.";

    WAL_WRITTEN_BYTES = Counter "kelp_storage_wal_written_bytes_total" []
        "Bytes written to the write-ahead log.";
    WAL_FRAMES = Counter "kelp_storage_wal_frames_total" []
        "Frames written to the write-ahead log.";
    WAL_GROUPS = Counter "kelp_storage_wal_groups_total" []
        "Groups of frames written to the write-ahead log with one write each.";
    WAL_SYNC_DURATION = Histogram "kelp_storage_wal_sync_duration_seconds" []
        "Time of each sync of the write-ahead log.";
    WAL_SYNC_RUNNING = Gauge "kelp_storage_wal_sync_running_seconds" []
        "How long the log has been waiting for its disk to write and sync; 0 when it is not.";
    WAL_SYNC_AGE = Gauge "kelp_storage_wal_sync_age_seconds" []
        "How long ago the last sync of the write-ahead log ended; absent before the first.";
    WAL_QUEUED_BYTES = Gauge "kelp_storage_wal_queued_bytes" []
        "Bytes that wait to be written to the write-ahead log.";
    WAL_FILES = Gauge "kelp_storage_wal_files" []
        "Files of the write-ahead log that are still needed.";
    MEMTABLE_BYTES = Gauge "kelp_storage_memtable_bytes" []
        "Estimated memory of all memtables.";
    MEMTABLE_ENTRIES = Gauge "kelp_storage_memtable_entries" []
        "Versions of keys in all memtables.";
    MEMTABLES = Gauge "kelp_storage_memtables" ["state"]
        "Memtables that hold something: active ones take writes, frozen ones wait for a flush. A frozen one that has grown counts by its size.";
    MEMTABLE_REBUILDS = Counter "kelp_storage_memtable_rebuilds_total" []
        "Full memtables that were rebuilt from their newest versions instead of flushed.";
    FLUSHES = Counter "kelp_storage_flushes_total" []
        "Flushes of memtables to tables.";
    FLUSH_BYTES = Counter "kelp_storage_flush_bytes_total" []
        "Bytes of the tables that flushes wrote.";
    FLUSH_FAILURES = Counter "kelp_storage_flush_failures_total" []
        "Flushes that failed and were tried again.";
    STALLS = Counter "kelp_storage_stalls_total" []
        "Write stalls caused by full memtables or a full level 0.";

    COMPACTIONS = Counter "kelp_storage_compactions_total" []
        "Compactions that were installed.";
    COMPACTION_READ_BYTES = Counter "kelp_storage_compaction_read_bytes_total" []
        "Bytes of the tables that compactions read.";
    COMPACTION_WRITTEN_BYTES = Counter "kelp_storage_compaction_written_bytes_total" []
        "Bytes of the tables that compactions wrote.";
    COMPACTION_FAILURES = Counter "kelp_storage_compaction_failures_total" []
        "Compactions that failed; they are tried again, unless an input is corrupt: then the node ends.";
    COMPACTION_DEBT = Gauge "kelp_storage_compaction_debt_bytes" []
        "Bytes that compaction must still move until all levels are within their limits.";
    LEVEL_TABLES = Gauge "kelp_storage_level_tables" ["level"]
        "Tables of each level.";
    LEVEL_BYTES = Gauge "kelp_storage_level_bytes" ["level"]
        "Bytes of the tables of each level.";
    ZOMBIE_TABLES = Gauge "kelp_storage_zombie_tables" []
        "Tables that were replaced and that only open views need, or that wait to be removed.";
    ZOMBIE_BYTES = Gauge "kelp_storage_zombie_bytes" []
        "Bytes of replaced tables that readers still hold.";
    MANIFEST_BYTES = Gauge "kelp_storage_manifest_bytes" []
        "Length of the manifest, the list of tables.";
    MANIFEST_ROLLS = Counter "kelp_storage_manifest_rolls_total" []
        "How often the manifest was rewritten.";

    BLOCK_CACHE_BYTES = Gauge "kelp_storage_block_cache_bytes" []
        "Memory of cached blocks and rows of tables.";
    BLOCK_CACHE_HITS = Counter "kelp_storage_block_cache_hits_total" []
        "Blocks and rows of tables that were found in the cache.";
    BLOCK_CACHE_MISSES = Counter "kelp_storage_block_cache_misses_total" []
        "Blocks of tables that had to be read from the disk.";
    FILTER_USEFUL = Counter "kelp_storage_filter_useful_total" []
        "Lookups that a table's filter answered without reading a block.";
    FILTER_FALSE_POSITIVES = Counter "kelp_storage_filter_false_positives_total" []
        "Lookups that a filter let pass though the table lacks the key.";
    SCRUB_BYTES = Counter "kelp_storage_scrub_read_bytes_total" []
        "Bytes that the scrub has read again to find damage.";
    SCRUB_FILES = Counter "kelp_storage_scrub_files_total" []
        "Files that the scrub found intact.";
    SCRUB_PASSES = Counter "kelp_storage_scrub_passes_total" []
        "Passes of the scrub over all files that have ended.";
    SCRUB_AGE = Gauge "kelp_storage_scrub_age_seconds" []
        "How long ago the last pass of the scrub ended; absent before the first.";
    REREADS = Counter "kelp_storage_rereads_total" []
        "Reads that were repeated because the first one failed or did not match its check.";
    DISK_FREE = Gauge "kelp_storage_disk_free_bytes" []
        "Bytes that the disk of the data directory has left; absent while unknown.";
    DISK_FULL = Gauge "kelp_storage_disk_full" []
        "1 while the node's disk is below its minimum free space, or writes that add data are refused, else 0.";
    POISONED = Gauge "kelp_storage_poisoned" []
        "1 after a failed write or sync has ended writing for good, else 0.";

    RAFT_TERM = Gauge "kelp_raft_term" ["group"]
        "The term that this node is in.";
    RAFT_LEADER = Gauge "kelp_raft_leader_node_id" ["group"]
        "Id of the leader that this node knows; 0 when it knows none.";
    RAFT_ROLE = Gauge "kelp_raft_role" ["group", "role"]
        "1 for the role that this node has now, 0 for the others.";
    RAFT_LAST_LOG = Gauge "kelp_raft_last_log_index" ["group"]
        "Index of the last entry in the log; absent while there is none.";
    RAFT_COMMITTED = Gauge "kelp_raft_committed_index" ["group"]
        "Index of the last entry known to be committed; absent while there is none.";
    RAFT_APPLIED = Gauge "kelp_raft_applied_index" ["group"]
        "Index of the last entry that readers see; absent while there is none.";
    RAFT_APPLY_LAG = Gauge "kelp_raft_apply_lag_entries" ["group"]
        "Committed entries that are not applied yet.";
    RAFT_SLOW_APPLIES = Counter "kelp_raft_slow_applies_total" ["group"]
        "Entries whose apply took a second or more, including one that still runs.";
    RAFT_LEADER_CONTACT = Gauge "kelp_raft_leader_contact_seconds" ["group"]
        "Age of the last message from the leader, or of the last majority on the leader itself.";
    RAFT_MEMBERS = Gauge "kelp_raft_members" ["group", "role"]
        "Members of the group, by voter and learner.";
    RAFT_REPLICATION_LAG = Gauge "kelp_raft_replication_lag_entries" ["group", "peer"]
        "On the leader: entries that a member's log lacks.";

    RAFT_SNAPSHOT = Gauge "kelp_raft_snapshot_index" ["group"]
        "Index of the last entry in the newest snapshot; absent while there is none.";
    RAFT_PURGED = Gauge "kelp_raft_purged_index" ["group"]
        "Index of the last entry that was removed from the log; absent while there is none.";
    RAFT_LOG_BYTES = Gauge "kelp_raft_log_bytes" ["group"]
        "Bytes of the entries that the log keeps.";
    RAFT_SNAPSHOTS_SENT = Counter "kelp_raft_snapshots_sent_total" ["group"]
        "Snapshots completely sent to peers.";
    RAFT_SNAPSHOTS_INSTALLED = Counter "kelp_raft_snapshots_installed_total" ["group"]
        "Snapshots that this node installed.";
    RAFT_FEATURES = Gauge "kelp_raft_feature_version" ["group"]
        "The feature version of the cluster; raised once all members support a newer one.";
    RAFT_SENDING = Gauge "kelp_raft_snapshot_sending_ratio" ["group", "peer"]
        "Progress of the snapshot transfer to the peer, 0 to 1; absent otherwise.";
    RAFT_DIFFERING = Gauge "kelp_raft_differing_members" ["group"]
        "Voters whose hash differed from this node's in the last comparison; 0 is healthy.";
    RAFT_AGREEMENTS = Counter "kelp_raft_agreements_total" ["group"]
        "Comparisons in which a majority of the voters held the same as this node.";
    RAFT_SNAPSHOT_BYTES = Counter "kelp_raft_snapshot_bytes_total" ["group", "direction"]
        "Bytes of snapshots that were sent to peers or received from them.";

    PEER_CONNECTED = Gauge "kelp_peer_connected" ["peer"]
        "1 while a connection with the peer is open, in either direction, else 0.";
    PEER_CONNECTIONS = Gauge "kelp_peer_connections" ["peer", "direction"]
        "Open connections with the peer, dialled by this node or accepted from the peer.";
    PEER_LAST_HEARD = Gauge "kelp_peer_last_heard_seconds" ["peer"]
        "How long ago anything was heard from the peer; absent if never.";
    PEER_ROUND_TRIP = Gauge "kelp_peer_round_trip_seconds" ["peer"]
        "The last measured round trip to the peer; absent before the first.";
    PEER_SENT_BYTES = Counter "kelp_peer_sent_bytes_total" ["peer"]
        "Bytes of frames sent to the peer.";
    PEER_RECEIVED_BYTES = Counter "kelp_peer_received_bytes_total" ["peer"]
        "Bytes of frames received from the peer.";
    PEER_DIALS = Counter "kelp_peer_dials_total" ["peer", "outcome"]
        "Connections to the peer that were dialled, by outcome.";
    PEER_REFUSALS = Counter "kelp_peer_refusals_total" ["reason"]
        "Incoming peer connections that were refused, by reason.";

    PEER_QUARANTINED = Gauge "kelp_peer_quarantined" ["peer"]
        "1 while the member is known to be stopped by damage on its disk, else 0.";

    HEARTBEAT_SENT = Counter "kelp_heartbeat_sent_total" ["peer"]
        "UDP heartbeats sent to the peer.";
    HEARTBEAT_RECEIVED = Counter "kelp_heartbeat_received_total" ["peer"]
        "Valid UDP heartbeats received from the peer.";
    HEARTBEAT_REFUSED = Counter "kelp_heartbeat_refused_total" ["reason"]
        "Datagrams that did not count as a heartbeat, by reason.";
    HEARTBEAT_LOST = Gauge "kelp_heartbeat_lost_ratio" ["peer"]
        "Share of the peer's last hundred heartbeats that did not arrive; absent before the first.";
    HEARTBEAT_AGE = Gauge "kelp_heartbeat_age_seconds" ["peer"]
        "How long ago the peer's last heartbeat arrived; absent before the first.";
    HEARTBEAT_ROUND_TRIP = Gauge "kelp_heartbeat_round_trip_seconds" ["peer"]
        "Smoothed round trip of heartbeats; absent while the peer echoes none.";
    HEARTBEAT_OFFSET = Gauge "kelp_heartbeat_clock_offset_seconds" ["peer"]
        "By how much the peer's wall clock is ahead of this node's; absent while unknown.";
    HEARTBEAT_BLOCKED = Gauge "kelp_heartbeat_blocked" ["peer"]
        "1 while the peer is reached over TCP and its heartbeats do not arrive, else 0.";
    HEARTBEAT_DROPPED = Counter "kelp_heartbeat_dropped_total" []
        "Datagrams dropped because sending failed or the receive rate limit was hit.";
    TELEMETRY_DATAGRAMS = Counter "kelp_telemetry_datagrams_total" []
        "Telemetry datagrams that arrived, whether or not telemetry is kept.";
    TELEMETRY_DROPPED = Counter "kelp_telemetry_dropped_total" []
        "Telemetry from disallowed sources, malformed pairs, and names beyond the limit.";
    TELEMETRY_VALUE = Gauge "kelp_telemetry_value" ["name"]
        "Values that programs beside the node sent in the last five minutes, by name.";

    NODE_INFO = Gauge "kelp_node_build_info" ["version", "node"]
        "Always 1; the labels tell the program's version and the node's id.";
    NODE_START = Gauge "kelp_node_start_timestamp_seconds" []
        "Unix time at which the node started, by its own clock; available even without process metrics.";
    CLOCK_AHEAD = Gauge "kelp_node_clock_ahead_seconds" []
        "By how much this node's wall clock is ahead of most others; absent while none is heard.";
    BACKUP_TAKEN = Gauge "kelp_node_last_backup_timestamp_seconds" []
        "Unix time of the newest generation that the cluster took itself, or of a later backup that a client took from this node since its start.";
    BACKUP_FAILING = Gauge "kelp_backup_failing" []
        "1 while generations or the log archive cannot be written, a restore would fail, or this node does not find the backups; absent unless the cluster takes backups itself.";
    BACKUP_ARCHIVED = Gauge "kelp_backup_archive_timestamp_seconds" []
        "Unix time up to which the log archive has all writes.";
    BACKUP_RESTORABLE = Gauge "kelp_backup_restorable_timestamp_seconds" []
        "Unix time up to which a restore has all writes, by the leader's last plan and what it has archived since; absent while a restore would fail.";
    BACKUP_BREAKS = Counter "kelp_backup_archive_breaks_total" []
        "Times that the log archive broke off while this node led. Each leaves a gap until the next generation.";

    SHARD_NODES = Gauge "kelp_shard_nodes" ["group", "role"]
        "Nodes of each shard in this node's map: its members (member), and those of its pending split (new).";
    SHARD_SLOTS = Gauge "kelp_shard_slots" ["group", "state"]
        "Slots of this node's shard: served, or suspended by a split or a recovery.";
    RELAY_REQUESTS = Counter "kelp_shard_relay_requests_total" []
        "Requests that this node gave to the relay, with retries. A request for several shards counts once for each part.";
    RELAY_FAILURES = Counter "kelp_shard_relay_failures_total" []
        "Times that this node's relay to a shard broke, or found no node there.";
    NODE_UPTIME = Gauge "kelp_node_uptime_seconds" []
        "Time since the node started.";
    NODE_CPU = Counter "kelp_node_cpu_seconds_total" []
        "Processor time of the process, finer than that of the process family.";
    TLS_EXPIRY = Gauge "kelp_node_tls_expiry_timestamp_seconds" ["certificate"]
        "Unix time at which the first CA of the cluster or of clients expires, or the outside certificate of the client ports.";
    TLS_LIFETIME = Gauge "kelp_node_tls_lifetime_seconds" ["certificate"]
        "Time for which the first CA to expire was issued, or the outside certificate of the client ports.";
    CERTIFICATE_LIFETIME = Gauge "kelp_node_certificate_lifetime_seconds" []
        "Time for which the node's certificate was issued, or its CA's if that expires earlier.";
    TLS_RELOADS = Counter "kelp_node_tls_reloads_total" ["result"]
        "Changes of the certificate files that were used (ok) or refused (failed).";
    TLS_FILES_REFUSED = Gauge "kelp_node_tls_files_refused" []
        "1 while the certificate files are unusable and the node keeps earlier ones.";
    TLS_RENEWALS = Counter "kelp_node_tls_renewals_total" ["result"]
        "Attempts of the node to renew its own certificate, by result (ok, failed).";
    CERTIFICATE_EXPIRY = Gauge "kelp_node_certificate_expiry_timestamp_seconds" []
        "Unix time at which the node's certificate expires, or its CA's if earlier; absent while unknown.";
}

#[cfg(test)]
mod manual {
    //! Generates the manual's list of metrics. `KELP_UPDATE_GOLDEN` writes it.

    use std::fmt::Write as _;

    use super::ALL;

    const PAGE: &str = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../docs/reference/metrics.md"
    );

    /// The page is written by hand up to this line.
    const MARK: &str = "<!-- `KELP_UPDATE_GOLDEN=1 cargo test` writes the rest. -->\n";

    /// One table for each part, which is the second word of a name.
    fn tables() -> String {
        let mut families = ALL.to_vec();
        families.sort_by_key(|family| family.name);
        let part = |name: &'static str| name.split('_').nth(1).unwrap();
        let mut text = String::new();
        for group in families.chunk_by(|one, next| part(one.name) == part(next.name)) {
            writeln!(text, "\n## `kelp_{}`\n", part(group[0].name)).unwrap();
            text.push_str("| Metric | Type | Labels | Meaning |\n|---|---|---|---|\n");
            for family in group {
                let kind = format!("{:?}", family.kind).to_lowercase();
                let (name, labels, help) = (family.name, family.labels.join(", "), family.help);
                writeln!(text, "| `{name}` | {kind} | {labels} | {help} |").unwrap();
            }
        }
        text
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the page is a file")]
    fn the_manual_lists_every_metric() {
        let page = std::fs::read_to_string(PAGE).unwrap();
        let (head, listed) = page.split_once(MARK).unwrap();
        if std::env::var_os("KELP_UPDATE_GOLDEN").is_some() {
            std::fs::write(PAGE, [head, MARK, &tables()].concat()).unwrap();
        } else {
            assert!(
                listed == tables(),
                "run this test with KELP_UPDATE_GOLDEN=1"
            );
        }
    }
}
