//! The text of `kelp shard list`.

use indicatif::HumanBytes;
use kelp_server::ports::services::administration::{ReportedShard, ReportedSplit, ShardNode};

use crate::base::output::{printable, table};

/// A row for each shard, and a line for each pending or aborted split.
pub(super) fn text(shards: &[ReportedShard]) -> String {
    let header = [
        "SHARD", "SLOTS", "NODES", "LEADER", "TABLES", "WRITES/S", "STATE",
    ];
    let rows = [header.map(str::to_owned)]
        .into_iter()
        .chain(shards.iter().map(row));
    let notes = shards.iter().filter_map(note);
    notes.fold(table(rows), |text, note| text + &printable(&note) + "\n")
}

/// What a pending split does now.
pub(super) fn step(split: &ReportedSplit) -> &str {
    match split.progress.as_str() {
        _ if split.is_suspended => "the slots are suspended",
        "" => "planned",
        progress => progress,
    }
}

fn row(shard: &ReportedShard) -> [String; 7] {
    let load = shard.load.as_ref();
    let state = match load {
        None if shard.nodes.is_empty() => "not restored",
        None => "no answer",
        Some(load) if load.leader.is_none() => "no leader",
        Some(load) if load.rejoining.is_some() => "rejoining",
        Some(_) if shard.split.is_some() => "splitting",
        Some(load) if load.is_cleaning => "cleaning up",
        Some(_) => "serving",
    };
    let cell = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    [
        shard.shard.to_string(),
        format!("{}-{}", shard.first_slot, shard.last_slot),
        ids(&shard.nodes),
        cell(load.and_then(|load| Some(load.leader?.to_string()))),
        cell(load.map(|load| HumanBytes(load.bytes).to_string())),
        cell(load.map(|load| load.writes_per_second.to_string())),
        state.to_owned(),
    ]
}

fn note(shard: &ReportedShard) -> Option<String> {
    let number = shard.shard;
    if let Some(cause) = shard.load.as_ref().and_then(|load| load.rejoining.as_ref()) {
        return Some(format!(
            "shard {number} serves no slot until it has rejoined: {cause}"
        ));
    }
    let Some(split) = &shard.split else {
        let cause = shard.aborted.as_ref()?;
        return Some(format!(
            "the last split of shard {number} was aborted: {cause}"
        ));
    };
    Some(format!(
        "shard {number} gives slots {}-{} to shard {} on nodes {}: {}",
        split.first_slot,
        shard.last_slot,
        split.child,
        ids(&split.nodes),
        step(split)
    ))
}

fn ids(nodes: &[ShardNode]) -> String {
    let ids: Vec<_> = nodes.iter().map(|node| node.id.to_string()).collect();
    ids.join(",")
}
