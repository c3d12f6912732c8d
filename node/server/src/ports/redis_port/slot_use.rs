//! How connections use the hash slots: the sample for `kelp shard slots` and `kelp usage`, and the
//! pipelines and caches that `kelp shard check` reports.

use std::sync::Arc;
use std::time::Duration;

use kelp_raft::Raft;
use kelp_redis::cluster::SLOT_COUNT;
use kelp_redis::command::Command;
use kelp_redis::table::{Flag, Keys};
use kelp_state::shard::Target;

use super::RedisContext;
use super::arguments::Arguments;
use super::connection::Connection;
use super::input_pass::InputPass;
use super::replies::Replies;
use crate::replica::shard::RequestSampler;

/// Half of the shortest check.
const CACHES_PERIOD: Duration = Duration::from_millis(500);

/// The state of one connection.
#[derive(Default)]
pub(crate) struct SlotUse {
    pub(super) sampler: RequestSampler,
    /// Whether input had arrived behind the last command.
    has_more: bool,
    /// The shard of the pipeline's first key.
    shard: Option<u32>,
    is_counted: bool,
}

#[cold]
pub(super) fn sample(
    connection: &Connection,
    replies: &mut Replies,
    command: &Command,
    arguments: &Arguments<'_>,
) {
    let requests = &connection.context.replica().shards.requests;
    let sampler = &mut replies.recorder.slot_use.sampler;
    match first_key(connection, command, arguments) {
        None => sampler.add(requests, 0, &[]),
        Some((database, key)) if matches!(command.keys, Keys::OneKey) => {
            sampler.add(requests, database, &[key]);
        }
        Some((database, _)) => {
            let keys = command.keys_of(arguments.words()).into_iter();
            let keys: Vec<_> = keys.map(|key| &key[..]).collect();
            sampler.add(requests, database, &keys);
        }
    }
}

/// Notes a command, if a check runs.
#[inline(never)]
pub(super) fn check(
    connection: &Connection,
    replies: &mut Replies,
    pass: &InputPass,
    command: &Command,
    arguments: &Arguments<'_>,
) {
    let replica = connection.context.replica();
    let check = replica.raft.slot_guard().running_check();
    // A cluster client sends each key to its shard.
    let Some(check) = check.filter(|_| !connection.is_cluster() && connection.hops == 0) else {
        return;
    };
    let (affected, own) = (&replica.shards.affected, &mut replies.recorder.slot_use);
    if connection.recipient.tracking.is_on() {
        affected.add_caching_client(check, connection.login.caller.address());
    }
    if !own.has_more && replies.slots.len() == 0 {
        (own.shard, own.is_counted) = (None, false);
    }
    own.has_more = pass.has_more_input();
    if !own.is_counted
        && let Some((database, key)) = first_key(connection, command, arguments)
    {
        let shard = shard_of(&replica.raft, Target::of_key(database, key));
        own.is_counted = *own.shard.get_or_insert(shard) != shard;
        if own.is_counted {
            affected.add_pipeline(check);
        }
    }
}

/// Finds the caches that send no command during a check. Runs until the port closes.
pub(super) async fn find_idle_caches(context: Arc<RedisContext>) {
    let (replica, registry) = (context.replica(), context.registry());
    loop {
        replica.raft.ticks().next(CACHES_PERIOD).await;
        let Some(check) = replica.raft.slot_guard().running_check() else {
            continue;
        };
        let cluster_port = registry.topology.own.get().map(|(address, _)| *address);
        for client in registry
            .clients
            .select(|_, details| details.redirect.is_some())
        {
            if Some(client.listener) != cluster_port {
                replica
                    .shards
                    .affected
                    .add_caching_client(check, client.address);
            }
        }
    }
}

/// A cluster of one shard is taken as split in the middle.
fn shard_of(raft: &Raft, target: Target) -> u32 {
    let Target::Slot(slot) = target else {
        return 0;
    };
    let Some(state) = raft
        .shard_state()
        .filter(|state| state.map.shards.len() > 1)
    else {
        return u32::from(usize::from(slot) >= SLOT_COUNT / 2);
    };
    let mut shards = state.map.shards.iter();
    let found = shards.find(|(_, shard)| shard.slots.contains(&slot));
    found.map_or(0, |(number, _)| number.get())
}

fn first_key<'a>(
    connection: &Connection,
    command: &Command,
    arguments: &'a Arguments<'_>,
) -> Option<(u8, &'a [u8])> {
    let key = match command.keys {
        Keys::NoKey => return None,
        _ if command.has(Flag::PubSub) => return None,
        Keys::OneKey | Keys::StoreCounted => arguments.first(),
        Keys::Range(first, ..) => arguments.sent.get(first)?,
        Keys::Counted(_) | Keys::Found(_) => {
            &command.keys_of(arguments.words()).into_iter().next()?[..]
        }
    };
    let database = connection.transaction.selected();
    Some((database.unwrap_or(connection.database), key))
}
