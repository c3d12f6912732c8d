//! A cluster that starts from the log and the state of an old release.
//!
//! The first program knows only an old feature version, so it never serves. The script proposes the
//! old entries itself, and each node is left with some of them to replay.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use kelp_redis::layout::{owner_of, record_key};
use kelp_redis::{Reply, Request, Store, inspect_collections};
use kelp_server::replica::features::{KNOWN_FEATURES, SERVING_FEATURES};
use kelp_state::{
    BatchNumber, Boot, EntryBuilder, NodeId, Operation, SubBatch, SubBatchBuilder, SubBatchId,
    SubBatchOutcome,
};
use kelp_wire::RespVersion;

use super::asking::ask;
use super::upgrades::must_use;
use super::{Scenario, demand, leader, reach, staged};
use crate::sim::Failure;
use crate::sim::net::Death;
use crate::sim::world::World;

/// Collections in rows are converted to pages while they are written and leaders die.
pub(super) const CONVERSION: Scenario = Scenario {
    name: "conversion-to-pages",
    about: "an old cluster starts with a member down, and a conversion that power cuts interrupt loses no member",
    prepare: |plan| {
        plan.knobs.nodes = 3;
        plan.knobs.features.newest = ROWS_FEATURES;
        // A real link closes at the welcome of such a program.
        (plan.knobs.wire, plan.knobs.peer_names) = (false, false);
        plan.workloads.push("redis-pages".to_owned());
    },
    script: conversion,
};

/// The last feature version that stores collections in rows.
const ROWS_FEATURES: u32 = 10;

/// The id under which the script logs its commands. No node has it.
const WRITER: NodeId = NodeId::new(999);

/// No workload uses it.
const DATABASE: u8 = 2;

/// A hash, a set and a sorted set that only the leader converts, in several steps.
const COLD: &str = "old:cold";
const COLD_MEMBERS: Range<u32> = 0..2_400;

/// Three more, which are written during the conversion.
const HOT: &str = "old:hot";

/// The members of one write.
const BATCH_MEMBERS: u32 = 300;

/// Time limit for an entry to be applied, and for a leader to log a step.
const STEP_TIME_MAX: Duration = Duration::from_mins(1);

/// Long enough for the other nodes to elect a leader.
const AWAY: Duration = Duration::from_secs(3);

/// Logs Redis commands past the ports, each exactly once.
struct Writer {
    next: BatchNumber,
}

fn conversion(world: &mut World) -> Result<(), Failure> {
    let mut writer = Writer {
        next: BatchNumber::FIRST,
    };
    let mut hot = 0..BATCH_MEMBERS;
    write_old_data(world, &mut writer, hot.clone())?;
    start_new_program(world)?;

    // The first record is of a cold collection, so it changes only with a step.
    let first = |world: &World| unconverted(world).map(|records| records.first().cloned());
    while let Some(Some(record)) = world.pass_until_some(STEP_TIME_MAX, first)? {
        let has_moved =
            |world: &World| first(world).is_some_and(|now| now.as_ref() != Some(&record));
        demand(world.pass_until(STEP_TIME_MAX, has_moved)?, || {
            format!("the leader logs no step of a conversion in {STEP_TIME_MAX:?}")
        })?;
        let node = leader(world)?;
        world.cluster.kill(node, Death::Power);
        writer.add(world, HOT, hot.end..hot.end + 2)?;
        writer.remove(world, HOT, hot.start)?;
        hot = hot.start + 1..hot.end + 2;
        world.pass(AWAY)?;
        world.cluster.start(node);
    }
    world.settle()?;
    writer.check(world, COLD, COLD_MEMBERS)?;
    writer.check(world, HOT, hot)?;
    demand_version(world, KNOWN_FEATURES.newest)
}

fn write_old_data(world: &mut World, writer: &mut Writer, hot: Range<u32>) -> Result<(), Failure> {
    demand_version(world, ROWS_FEATURES)?;
    for start in COLD_MEMBERS.step_by(BATCH_MEMBERS as usize) {
        writer.add(world, COLD, start..start + BATCH_MEMBERS)?;
    }
    writer.add(world, HOT, hot)?;
    // Later rules would execute it, so a replay by those gives another chain hash.
    let reply = writer.log(world, "KELP.GET old:absent")?;
    staged(
        matches!(reply, Reply::Error(_)),
        "a command that is too new",
    )?;
    reach(world, STEP_TIME_MAX, "six collections in rows", |world| {
        unconverted(world).is_some_and(|records| records.len() == 6)
    })?;
    let count = world.acknowledged();
    demand(count == 0, || {
        format!("{count} requests were served at feature version {ROWS_FEATURES}")
    })
}

/// A majority must serve without the third member.
fn start_new_program(world: &mut World) -> Result<(), Failure> {
    let (all, absent) = (world.cluster.ids(), leader(world)?);
    world.cluster.kill_all(&all, Death::Power);
    for node in &all {
        world.cluster.node_mut(*node).install(KNOWN_FEATURES);
    }
    for node in world.cluster.others(absent) {
        world.cluster.start(node);
    }
    let serves = world.pass_until(STEP_TIME_MAX, |world| world.acknowledged() > 0)?;
    demand(serves, || {
        format!("the cluster does not serve while node {absent} is down")
    })?;
    demand_version(world, SERVING_FEATURES)?;
    world.cluster.start(absent);
    Ok(())
}

/// Waits until all running nodes use `version`.
fn demand_version(world: &mut World, version: u32) -> Result<(), Failure> {
    world.pass_until(STEP_TIME_MAX, |world| must_use(world, version).is_ok())?;
    must_use(world, version)
}

/// The records of the collections that are not yet in pages, as the leader has them.
fn unconverted(world: &World) -> Option<Vec<Bytes>> {
    let records = |store: &dyn Store| {
        let prefixes = inspect_collections(store, Bytes::new(), 0, usize::MAX)?.unconverted;
        let owners = prefixes.iter().filter_map(|prefix| owner_of(prefix));
        let records = owners.map(|(database, key, _)| store.get(&record_key(database, &key)));
        records.filter_map(Result::transpose).collect()
    };
    let node = world.cluster.node(world.cluster.leader()?);
    node.observe(|inside| inside.raft.state().view().redis(0).ok()?.read(records).ok())?
}

impl Writer {
    fn add(&mut self, world: &mut World, name: &str, members: Range<u32>) -> Result<(), Failure> {
        let words = |of: fn(u32) -> String| Vec::from_iter(members.clone().map(of)).join(" ");
        let (single, pairs) = (words(|at| at.to_string()), words(|at| format!("{at} {at}")));
        self.log(world, &format!("HSET {name}:hash {pairs}"))?;
        self.log(world, &format!("SADD {name}:set {single}"))?;
        self.log(world, &format!("ZADD {name}:sorted {pairs}"))?;
        Ok(())
    }

    fn remove(&mut self, world: &mut World, name: &str, member: u32) -> Result<(), Failure> {
        self.log(world, &format!("HDEL {name}:hash {member}"))?;
        self.log(world, &format!("SREM {name}:set {member}"))?;
        self.log(world, &format!("ZREM {name}:sorted {member}"))?;
        Ok(())
    }

    /// Each collection of `name` must have exactly these members.
    fn check(&mut self, world: &mut World, name: &str, members: Range<u32>) -> Result<(), Failure> {
        let expected: BTreeSet<_> = members.map(|at| Bytes::from(at.to_string())).collect();
        for line in [
            format!("HKEYS {name}:hash"),
            format!("SMEMBERS {name}:set"),
            format!("ZRANGE {name}:sorted 0 -1"),
        ] {
            let items = match self.log(world, &line)? {
                Reply::Array(items) | Reply::Set(items) => items,
                other => return Err(Failure::Demand(format!("{line} gives {other:?}"))),
            };
            let count = items.len();
            let found = items.into_iter().filter_map(|item| match item {
                Reply::Bulk(member) => Some(member),
                _ => None,
            });
            let is_right = count == expected.len() && BTreeSet::from_iter(found) == expected;
            demand(is_right, || {
                format!(
                    "{line} gives {count} members, which are not the {} written",
                    expected.len()
                )
            })?;
        }
        Ok(())
    }

    /// Proposes the command to each new leader until it has a reply.
    fn log(&mut self, world: &mut World, line: &str) -> Result<Reply, Failure> {
        let sub_batch = self.sub_batch(line);
        let until = world.cluster.now() + STEP_TIME_MAX;
        while world.cluster.now() < until {
            let mut entry = EntryBuilder::new();
            entry.push(sub_batch.clone()).expect("the entry is empty");
            let node = leader(world)?;
            let answer = ask(world, node, |inside| async move {
                inside.raft.propose_built(entry).await.ok()?.await.ok()
            });
            let outcome = answer.wait(world, AWAY)?.flatten();
            if let Some(
                SubBatchOutcome::Executed(mut replies)
                | SubBatchOutcome::ExecutedEarlier(mut replies),
            ) = outcome.and_then(|mut outcome| outcome.sub_batches.pop())
            {
                let reply = replies
                    .pop()
                    .and_then(|mut own| Reply::decode(&mut own.value));
                return reply.ok_or_else(|| Failure::Demand(format!("{line:.40} has no reply")));
            }
        }
        Err(Failure::Demand(format!("no leader logs {line:.40}")))
    }

    fn sub_batch(&mut self, line: &str) -> SubBatch {
        let words = line.split(' ').map(|word| Bytes::from(word.to_owned()));
        let request = Request::command(words.collect(), RespVersion::V3).encode();
        let mut builder = SubBatchBuilder::new();
        let appended = builder.append(&Operation::Redis { request }.command(DATABASE));
        appended.expect("one command fits");
        let batch = self.next;
        self.next = batch.next();
        let id = SubBatchId {
            node: WRITER,
            boot: Boot::new(1),
            batch,
        };
        builder.take(id, batch)
    }
}
