//! CLUSTER SLOT-STATS. The cluster-mode port shows the slots of its node, because its clients ask
//! every node. The other Redis ports show all.

use std::ops::Range;

use bytes::Bytes;
use kelp_redis::Reply;
use kelp_redis::arguments::{integer, is, keyword, next, shown};
use kelp_redis::cluster::SLOT_COUNT;

use super::NodeCall;
use super::topology::own_slots;
use crate::ports::failure::{Failure, Result};
use crate::ports::services::administration::SlotUsage;

type Metric = fn(&SlotUsage) -> u64;

const METRICS: [(&str, Metric); 3] = [
    ("key-count", |usage| usage.keys),
    ("memory-bytes", |usage| usage.bytes),
    ("request-count", |usage| usage.requests),
];

struct Query {
    slots: Range<usize>,
    order: Metric,
    is_ascending: bool,
    count_max: usize,
}

pub(super) async fn reply(call: &NodeCall) -> Result<Reply> {
    let (query, context) = (Query::parse(&call.arguments)?, &call.context);
    let own = if call.is_cluster {
        own_slots(context)
    } else {
        0..SLOT_COUNT
    };
    let slots = own.start.max(query.slots.start)..own.end.min(query.slots.end);
    let mut rows = Vec::new();
    for shard in context.services.measure_slots(slots.clone()).await {
        if !shard.has_answered {
            let text = format!(
                "CLUSTERDOWN no node of shard {} reports its slots",
                shard.shard
            );
            return Err(Failure::new(text));
        }
        let wanted =
            (shard.first_slot..=shard.last_slot).filter(|slot| slots.contains(&usize::from(*slot)));
        rows.extend(wanted.map(|slot| (shard.usage_of(slot), shard.is_exact)));
    }
    rows.sort_by_key(|(usage, _)| {
        let value = (query.order)(usage);
        (
            if query.is_ascending {
                value
            } else {
                u64::MAX - value
            },
            usage.slot,
        )
    });
    let rows = rows.iter().take(query.count_max).map(|(usage, is_exact)| {
        let metrics = METRICS.map(|(name, metric)| (name, Reply::count(metric(usage))));
        let note = (!is_exact).then_some(("estimated", Reply::Integer(1)));
        Reply::Array(vec![
            Reply::count(usage.slot),
            Reply::fields(metrics.into_iter().chain(note)),
        ])
    });
    Ok(Reply::Array(rows.collect()))
}

impl Query {
    fn parse(arguments: &[Bytes]) -> Result<Self> {
        match &arguments[2..] {
            [form, first, last] if is(form, "slotsrange") => Self::of_range(first, last),
            [form, metric, options @ ..] if is(form, "orderby") => Self::ordered(metric, options),
            _ => Err(Failure::new(format!(
                "ERR unknown subcommand or wrong number of arguments for '{}'. Try CLUSTER HELP.",
                shown(&arguments[1])
            ))),
        }
    }

    fn of_range(first: &[u8], last: &[u8]) -> Result<Self> {
        let slots = number_in(first, 0..SLOT_COUNT).zip(number_in(last, 0..SLOT_COUNT));
        let (first, last) = slots.ok_or(Failure::of("ERR Invalid or out of range slot"))?;
        if first > last {
            return Err(Failure::new(format!(
                "ERR Start slot number {first} is greater than end slot number {last}"
            )));
        }
        Ok(Self {
            slots: first..last + 1,
            order: |usage| usage.slot.into(),
            is_ascending: true,
            count_max: SLOT_COUNT,
        })
    }

    fn ordered(metric: &[u8], options: &[Bytes]) -> Result<Self> {
        let found = METRICS.into_iter().find(|(name, _)| is(metric, name));
        let (_, order) = found.ok_or(Failure::of("ERR Unrecognized sort metric for ORDERBY."))?;
        let (mut count_max, mut is_ascending, mut rest) = (None, None, options.iter());
        while let Some(option) = rest.next() {
            let is_repeated = match &keyword(option)[..] {
                b"asc" => is_ascending.replace(true).is_some(),
                b"desc" => is_ascending.replace(false).is_some(),
                b"limit" => {
                    let text =
                        "ERR Limit has to lie in between 1 and 16384 (maximum number of slots).";
                    let count = number_in(next(&mut rest)?, 1..SLOT_COUNT + 1);
                    count_max.replace(count.ok_or(Failure::of(text))?).is_some()
                }
                _ => return Err(Failure::SYNTAX),
            };
            if is_repeated {
                return Err(Failure::of(
                    "ERR Multiple filters of the same type are disallowed.",
                ));
            }
        }
        Ok(Self {
            slots: 0..SLOT_COUNT,
            order,
            is_ascending: is_ascending == Some(true),
            count_max: count_max.unwrap_or(SLOT_COUNT),
        })
    }
}

fn number_in(word: &[u8], range: Range<usize>) -> Option<usize> {
    let number = usize::try_from(integer(word).ok()?).ok()?;
    range.contains(&number).then_some(number)
}
