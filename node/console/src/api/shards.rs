//! `GET /api/v1/shards`: what `kelp shard list` shows, and the consoles of all nodes.
//! `GET /api/v1/slots`: what `kelp shard slots` shows.

use std::collections::BTreeMap;

use axum::response::Response;
use kelp_redis::cluster::SLOT_COUNT;
use kelp_server::ports::services::administration::{ShardSlots, ShardsReport, SlotSummary};
use serde::Serialize;

use super::Call;
use super::cluster::ClientRoute;
use crate::{ApiError, json_response};

/// The answer.
#[derive(Serialize)]
struct Shards<'a> {
    #[serde(flatten)]
    report: &'a ShardsReport,
    /// By node id.
    consoles: BTreeMap<u16, String>,
}

pub(crate) async fn get(call: Call) -> Result<Response, ApiError> {
    call.request.query()?.finish()?;
    let (mut round, is_due) = call.api.shards.join().await;
    if is_due {
        round.state = call.node.list_shards().await;
        round.end();
    }
    let (report, reached) = (&round.state, ClientRoute::of(&call));
    let nodes = report.shards.iter().flat_map(|shard| &shard.nodes);
    let consoles = nodes.filter_map(|node| {
        Some((
            node.id,
            reached.console_at(node.id, &node.http, &node.peer)?,
        ))
    });
    let consoles = consoles.collect();
    Ok(json_response(&Shards { report, consoles }))
}

pub(crate) async fn slots(call: Call) -> Result<Response, ApiError> {
    call.request.query()?.finish()?;
    let (mut round, is_due) = call.api.hash_slots.join().await;
    if is_due {
        let shards = call.api.parts.services.measure_slots(0..SLOT_COUNT).await;
        round.state = shards.into_iter().map(ShardSlots::into_summary).collect();
        round.end();
    }
    // The keys depend on the caller's rights, so they are no part of the round.
    let mut shards = round.state.clone();
    drop(round);
    let slots = SlotSummary::busiest_slots(&shards);
    let keys = (call.api.parts.services).busiest_keys_of(call.rights()?, slots, false);
    SlotSummary::add_keys(&mut shards, &keys.await);
    Ok(json_response(&BTreeMap::from([("shards", shards)])))
}
