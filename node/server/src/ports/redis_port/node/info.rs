//! INFO and MEMORY. They use only this node's state, so they work without a leader.

pub(crate) mod counts;
mod process;

use std::net::SocketAddr;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use kelp_admin::lock::lock;
use kelp_raft::Role;
use kelp_redis::Reply;
use kelp_redis::arguments::is;
use kelp_state::access::Credential;
use kelp_state::{LogIndex, NodeId};
use sha2::{Digest, Sha256};

use super::acl::rights_of;
use super::saves::{backup_status, last_save};
use crate::ports::failure::Result;
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::shard_health::Health;
use counts::{counter_lines, keyspace_lines, known_estimate, rate_lines, wait_for_estimate};

pub(crate) use counts::{InfoCounts, sample_rates};

/// The reported Redis version. Clients take version 8 to mean its modules too, which Kelp lacks.
pub(crate) const REDIS_VERSION: &str = "7.4.0";

/// Only `all`, `everything` or their name selects these sections.
const LONG_SECTIONS: [&str; 2] = ["Commandstats", "Latencystats"];

macro_rules! lines {
    ($($name:ident: $value:expr),* $(,)?) => {
        vec![$(format!("{}:{}", stringify!($name), $value)),*]
    };
}

type Section = (&'static str, fn(&RedisContext) -> Vec<String>);

/// Keyspace, which depends on the user, follows them.
const SECTIONS: [Section; 13] = [
    ("Server", |context| {
        server(context, "standalone", context.address)
    }),
    ("Clients", clients),
    ("Memory", memory),
    ("Persistence", persistence),
    ("Stats", stats),
    ("Replication", replication),
    ("CPU", |_| process::cpu()),
    ("Modules", |_| Vec::new()),
    ("Commandstats", |context| context.statistics.command_lines()),
    ("Errorstats", |context| context.statistics.error_lines()),
    ("Latencystats", |context| context.statistics.latency_lines()),
    ("Cluster", |_| lines!(cluster_enabled: 0)),
    ("Kelp", kelp),
];

/// The sections of the Sentinel port. It has no role in replication.
const SENTINEL_SECTIONS: [Section; 5] = [
    ("Server", |context| {
        let port = context.registry().sentinel.port.get();
        server(
            context,
            "sentinel",
            port.map_or(context.address, |own| own.0),
        )
    }),
    ("Clients", clients),
    ("Stats", stats),
    ("CPU", |_| process::cpu()),
    ("Sentinel", super::sentinel::commands::sentinel_lines),
];

/// The named sections, or the default ones. Unknown names are ignored.
pub(crate) async fn info(
    context: &RedisContext,
    credential: Credential,
    is_cluster: bool,
    names: &[Bytes],
) -> Result<Reply> {
    let wants = |title: &str| is_selected(title, names);
    if wants("Memory") || wants("Keyspace") {
        wait_for_estimate(context).await;
    }
    let mut sections = texts_of(context, &SECTIONS, names);
    if wants("Keyspace") {
        let rights = rights_of(context, credential)?;
        sections.push(section_text(
            "Keyspace",
            &keyspace_lines(context, &rights, is_cluster),
        ));
    }
    Ok(Reply::text(sections.join("\r\n")))
}

/// Like `info`, on the Sentinel port.
pub(crate) fn sentinel_info(context: &RedisContext, names: &[Bytes]) -> Reply {
    Reply::text(texts_of(context, &SENTINEL_SECTIONS, names).join("\r\n"))
}

fn texts_of(context: &RedisContext, sections: &[Section], names: &[Bytes]) -> Vec<String> {
    sections
        .iter()
        .filter(|(title, _)| is_selected(title, names))
        .map(|(title, lines)| section_text(title, &lines(context)))
        .collect()
}

/// The live bytes. Until the node has read its state, the size of the engine's data stands in.
fn data_bytes(context: &RedisContext) -> usize {
    let estimate = known_estimate(context);
    let mut bytes = estimate.bytes;
    if !estimate.is_complete {
        let metrics = context.database.metrics();
        let on_disk: u64 = metrics.level_bytes.iter().sum();
        bytes = bytes.max(on_disk + metrics.memtable_bytes as u64);
    }
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

/// The bytes of memtables, of client buffers, and of all data.
pub(crate) fn memory_use(context: &RedisContext) -> [usize; 3] {
    let held = context
        .port
        .slots
        .metrics()
        .held_bytes()
        .load(Ordering::Relaxed);
    [
        context.database.metrics().memtable_bytes,
        held,
        data_bytes(context),
    ]
}

fn is_selected(title: &str, names: &[Bytes]) -> bool {
    let has = |word: &str| names.iter().any(|name| is(name, word));
    let has_default = names.is_empty() || has("default");
    has("all")
        || has("everything")
        || has(title)
        || (has_default && !LONG_SECTIONS.contains(&title))
}

fn section_text(title: &str, lines: &[String]) -> String {
    lines
        .iter()
        .fold(format!("# {title}\r\n"), |text, line| text + line + "\r\n")
}

fn server(context: &RedisContext, mode: &str, listener: SocketAddr) -> Vec<String> {
    let port = &context.port;
    let uptime = port
        .clock
        .monotonic()
        .saturating_duration_since(context.started)
        .as_secs();
    let run = Sha256::digest(format!(
        "{} {} {}",
        port.cluster,
        port.node,
        context.registry().boot.get()
    ));
    lines!(
        redis_version: REDIS_VERSION,
        redis_git_sha1: "00000000",
        redis_git_dirty: 0,
        redis_mode: mode,
        kelp_version: env!("CARGO_PKG_VERSION"),
        os: std::env::consts::OS,
        arch_bits: usize::BITS,
        process_id: std::process::id(),
        run_id: hex::encode(&run[..20]),
        tcp_port: listener.port(),
        server_time_usec: port.clock.wall().get().saturating_mul(1_000),
        uptime_in_seconds: uptime,
        uptime_in_days: uptime / 86_400,
    )
}

fn clients(context: &RedisContext) -> Vec<String> {
    let registry = context.registry();
    let [keys, keys_on_removal] = registry.waiting.key_counts();
    let [tracking, ..] = lock(&registry.tracking).counts();
    let all = registry.clients.select(|_, _| true);
    let blocked = registry.clients.select(|_, details| details.is_blocked);
    let subscribers = registry
        .clients
        .select(|_, details| details.is_subscriber());
    lines!(
        connected_clients: all.len(),
        maxclients: context.port.slots.client_count_max(),
        blocked_clients: blocked.len(),
        tracking_clients: tracking,
        pubsub_clients: subscribers.len(),
        total_blocking_keys: keys,
        total_blocking_keys_on_nokey: keys_on_removal,
    )
}

fn memory(context: &RedisContext) -> Vec<String> {
    let [_, clients, data] = memory_use(context);
    let settings = context.settings();
    let measured = context.registry().usage.live_bytes.load(Ordering::Relaxed);
    let mut lines = lines!(
        // It is never 0 on Redis, so monitors divide by it.
        used_memory: data.max(1),
        used_memory_human: human(data as u64),
        used_memory_dataset: data,
        used_memory_for_eviction: measured,
        // The interpreter keeps no objects between scripts.
        used_memory_lua: 0,
        maxmemory: settings.maxmemory,
        maxmemory_human: human(settings.maxmemory),
        maxmemory_policy: settings.policy(),
        mem_clients_normal: clients,
        mem_not_counted_for_evict: 0,
        mem_allocator: "mimalloc",
        lazyfree_pending_objects: 0,
    );
    lines.extend(process::memory());
    lines
}

fn persistence(context: &RedisContext) -> Vec<String> {
    // A client that sees this waits and asks again.
    let loading = u8::from(context.replica().leadership.route().is_none());
    let backups = backup_status(context).unwrap_or_default();
    lines!(
        loading: loading,
        loading_eta_seconds: loading,
        async_loading: 0,
        rdb_changes_since_last_save: 0,
        rdb_bgsave_in_progress: u8::from(backups.is_running),
        rdb_last_save_time: last_save(context, ),
        rdb_last_bgsave_status: backups.failure.map_or("ok", |_| "err"),
        aof_enabled: 1,
        // A node whose log cannot be written stops.
        aof_last_write_status: "ok",
        aof_rewrite_in_progress: 0,
    )
}

fn stats(context: &RedisContext) -> Vec<String> {
    let (commands, errors) = context.statistics.totals();
    let [channels, patterns, shards] = lock(&context.registry().subscriptions).counts();
    let [_, keys, items, prefixes] = lock(&context.registry().tracking).counts();
    let mut lines = lines!(
        total_connections_received: context.clients.load(Ordering::Relaxed),
        total_commands_processed: commands,
        pubsub_channels: channels,
        pubsub_patterns: patterns,
        pubsubshard_channels: shards,
        tracking_total_keys: keys,
        tracking_total_items: items,
        tracking_total_prefixes: prefixes,
        total_error_replies: errors,
    );
    lines.extend(counter_lines(context));
    lines.extend(rate_lines(context));
    lines
}

/// A node that cannot serve looks like a replica without its master, which load balancers avoid.
fn replication(context: &RedisContext) -> Vec<String> {
    let mut lines = if context.outage.can_serve() {
        lines!(role: "master")
    } else {
        lines!(role: "slave", master_host: "?", master_port: 0, master_link_status: "down")
    };
    lines.extend(lines!(connected_slaves: 0, master_repl_offset: 0));
    lines
}

fn kelp(context: &RedisContext) -> Vec<String> {
    let status = context.replica().raft.status();
    let mut lines = lines!(
        node: status.node,
        leader: status.leader.map_or(0, NodeId::get),
        leads: u8::from(status.role == Role::Leader),
        term: status.term.get(),
        applied: status.applied.map_or(0, LogIndex::get),
        members: status.members.len(),
    );
    lines.extend(shards(context));
    lines
}

/// There are no such lines before a split.
fn shards(context: &RedisContext) -> Vec<String> {
    let state = context.replica().raft.shard_state();
    let Some(state) = state.filter(|state| state.map.shards.len() > 1) else {
        return Vec::new();
    };
    let (mut each, mut down_count, mut full_count) = (Vec::new(), 0, 0);
    for (number, shard) in &state.map.shards {
        let health = Health::of(context, *number);
        down_count += usize::from(health == Health::Down);
        full_count += usize::from(health == Health::OutOfMemory);
        let (status, first, last) = (health.name(), shard.slots.start, shard.slots.end - 1);
        each.push(format!(
            "shard{number}:status={status},slots={first}-{last}"
        ));
    }
    let mut lines = lines!(
        shard: state.own,
        shards: each.len(),
        shards_down: down_count,
        shards_oom: full_count,
    );
    lines.extend(each);
    lines
}

/// A size such as `1.50M`.
pub(crate) fn human(bytes: u64) -> String {
    match bytes.max(1).ilog(1_024) as usize {
        0 => format!("{bytes}B"),
        power => {
            let hundredths = (u128::from(bytes) * 100) >> (10 * power);
            format!(
                "{}.{:02}{}",
                hundredths / 100,
                hundredths % 100,
                &"BKMGTPE"[power..=power]
            )
        }
    }
}
