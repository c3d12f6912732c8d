//! Writes a stream into an RDB file, a page at a time. The result is that of DUMP, but for
//! what the [`Dialect`] changes: some sizes, and the list of the entries that XNACK has released.

use std::collections::VecDeque;

use bytes::{BufMut, Bytes};

use super::delivery::Delivery;
use super::group::{Consumer, Group};
use super::id::{ALL, Ids};
use super::idempotence::{LiveProducer, Producers};
use super::record::{Stream, decode_fields};
use crate::collection::Collection;
use crate::rdb::{
    Dialect, NO_STATISTICS, NODE_ENTRIES_MAX, PAGE_COUNT, PIECE_BYTES, RdbTotals, put_id,
    put_length, put_node, put_producer, put_raw_id, put_string,
};
use crate::{Context, Direction, Result, StreamId};

pub(crate) struct StreamExport {
    stream: Stream,
    dialect: Dialect,
    /// Whether it is written as type 27, in which each group lists its released entries.
    lists_released: bool,
    producers: Producers,
    /// Those that are not written yet.
    live: VecDeque<LiveProducer>,
    /// Whether it has limits or messages of IDMP, which need type 26 or 27.
    has_idempotence: bool,
    stage: Stage,
    /// The ids that the stage has not visited.
    ids: Ids,
    /// The first is being written.
    groups: VecDeque<Group>,
    consumers: VecDeque<Consumer>,
    /// The pending entries of that group whose owner has an empty name, or that XNACK has released.
    /// They are written as those of a consumer with an empty name. Type 27 counts only released ones.
    unnamed_count: u64,
}

#[derive(Clone, Copy)]
enum Stage {
    CountNodes(u64),
    Nodes,
    Group,
    Pending,
    Unnamed,
    Consumer,
    Owned,
    Released,
    Producer,
}

impl StreamExport {
    pub(crate) fn new(
        context: &Context<'_>,
        collection: Collection,
        dialect: Dialect,
    ) -> Result<Self> {
        let stream = Stream::decode(collection.into())?;
        let producers = Producers::open(context, &stream)?;
        let live = producers.live(context)?;
        Ok(Self {
            has_idempotence: producers.has_state(&live),
            producers,
            live: live.into(),
            lists_released: dialect == Dialect::Redis8_8 && has_released(context, &stream)?,
            stream,
            dialect,
            stage: Stage::CountNodes(0),
            ids: ALL,
            groups: VecDeque::new(),
            consumers: VecDeque::new(),
            unnamed_count: 0,
        })
    }

    pub(crate) fn type_number(&self) -> u8 {
        match self.dialect {
            _ if self.lists_released => 27,
            Dialect::Redis8_8 | Dialect::Records if self.has_idempotence => 26,
            _ => 21,
        }
    }

    /// Returns whether more follows.
    pub(crate) fn write_next(
        &mut self,
        context: &Context<'_>,
        out: &mut Vec<u8>,
        totals: &mut RdbTotals,
    ) -> Result<bool> {
        let stage = self.stage;
        let next = match stage {
            Stage::CountNodes(count) if self.next_node(context)?.is_empty() => {
                put_length(out, count);
                Some(Stage::Nodes)
            }
            Stage::CountNodes(count) => {
                self.stage = Stage::CountNodes(count + 1);
                None
            }
            Stage::Nodes => self.write_node(context, out, totals)?,
            Stage::Group => {
                let Some(group) = self.groups.front() else {
                    return Ok(self.begin_producers(out, totals));
                };
                put_string(out, &group.row.name);
                put_id(out, group.last_id);
                put_length(out, group.entries_read.unwrap_or(u64::MAX));
                put_length(out, group.pending.count);
                (self.consumers, self.unnamed_count) = (group.consumers(context)?.into(), 0);
                Some(Stage::Pending)
            }
            Stage::Pending => self.write_pending(context, out, totals)?,
            Stage::Unnamed => {
                let page = self.next_deliveries(context, false)?;
                let unnamed = page.iter().filter(|delivery| delivery.owner.is_empty());
                unnamed.for_each(|delivery| put_raw_id(out, delivery.id));
                page.is_empty().then_some(Stage::Consumer)
            }
            Stage::Consumer => Some(if let Some(consumer) = self.consumers.front() {
                put_consumer(out, Some(consumer), consumer.pending.count);
                Stage::Owned
            } else if self.lists_released {
                put_length(out, self.unnamed_count);
                Stage::Released
            } else {
                self.groups.pop_front();
                Stage::Group
            }),
            Stage::Owned => {
                let page = self.next_deliveries(context, true)?;
                for owned in &page {
                    put_raw_id(out, owned.id);
                }
                self.consumers.pop_front_if(|_| page.is_empty());
                page.is_empty().then_some(Stage::Consumer)
            }
            Stage::Released => {
                let page = self.next_deliveries(context, false)?;
                let released = page.iter().filter(|own| own.consumer().is_none());
                released.for_each(|delivery| put_raw_id(out, delivery.id));
                self.groups.pop_front_if(|_| page.is_empty());
                page.is_empty().then_some(Stage::Group)
            }
            Stage::Producer => {
                let Some(producer) = self.live.pop_front() else {
                    out.extend(NO_STATISTICS);
                    return Ok(false);
                };
                let messages = self.producers.messages(context, &producer)?;
                put_producer(out, &messages.iter().collect::<Vec<_>>());
                None
            }
        };
        if let Some(stage) = next {
            (self.stage, self.ids) = (stage, ALL);
        }
        Ok(true)
    }

    /// Returns whether the type has a place for them.
    fn begin_producers(&mut self, out: &mut Vec<u8>, totals: &mut RdbTotals) -> bool {
        if self.type_number() == 21 {
            totals.lost_idempotence += u64::from(self.has_idempotence);
            return false;
        }
        let (seconds, size) = self.producers.limits();
        for number in [seconds, size, self.live.len() as u64] {
            put_length(out, number);
        }
        self.stage = Stage::Producer;
        true
    }

    fn write_node(
        &mut self,
        context: &Context<'_>,
        out: &mut Vec<u8>,
        totals: &mut RdbTotals,
    ) -> Result<Option<Stage>> {
        let mut entries = Vec::new();
        for (id, value) in self.next_node(context)? {
            entries.push((id, decode_fields(context, value)?));
        }
        if !entries.is_empty() {
            let node: Vec<_> = entries.iter().map(|(id, fields)| (*id, fields)).collect();
            totals.has_version_specific_stream |= put_node(out, &node, self.dialect.size_form());
            return Ok(None);
        }
        let stream = &self.stream;
        put_length(out, stream.entries.count);
        for id in [stream.last_id, stream.entries.first, stream.max_deleted_id] {
            put_id(out, id);
        }
        put_length(out, stream.entries_added);
        self.groups = Group::all(context, stream)?.into();
        put_length(out, self.groups.len() as u64);
        Ok(Some(Stage::Group))
    }

    fn write_pending(
        &mut self,
        context: &Context<'_>,
        out: &mut Vec<u8>,
        totals: &mut RdbTotals,
    ) -> Result<Option<Stage>> {
        let page = self.next_deliveries(context, false)?;
        for delivery in &page {
            put_raw_id(out, delivery.id);
            out.put_u64_le(delivery.consumer().map_or(0, |_| delivery.at));
            put_length(out, delivery.count);
            let is_released = delivery.consumer().is_none();
            if self.lists_released {
                self.unnamed_count += u64::from(is_released);
            } else {
                self.unnamed_count += u64::from(delivery.owner.is_empty());
                // An export recognises them by the time 0.
                totals.lost_releases += u64::from(is_released && self.dialect != Dialect::Records);
            }
        }
        if !page.is_empty() {
            return Ok(None);
        }
        if self.unnamed_count == 0 || self.lists_released {
            put_length(out, self.consumers.len() as u64);
            return Ok(Some(Stage::Consumer));
        }
        // Consumers are ordered by name.
        let unnamed = self
            .consumers
            .pop_front_if(|first| first.row.name.is_empty());
        put_length(out, self.consumers.len() as u64 + 1);
        put_consumer(out, unnamed.as_ref(), self.unnamed_count);
        Ok(Some(Stage::Unnamed))
    }

    /// The stored entries of the next node; none at the end.
    fn next_node(&mut self, context: &Context<'_>) -> Result<Vec<(StreamId, Bytes)>> {
        let (mut node, mut bytes) = (Vec::new(), 0);
        let (entries, ids) = (&self.stream.entries, self.ids.clone());
        for row in entries.scan(context, ids, Direction::Forward) {
            let (id, value) = row?;
            (self.ids, bytes) = (id.above(), bytes + value.len());
            node.push((id, value));
            if node.len() == NODE_ENTRIES_MAX || bytes >= PIECE_BYTES {
                break;
            }
        }
        Ok(node)
    }

    /// The next pending entries of the current group or consumer; none at the end.
    fn next_deliveries(&mut self, context: &Context<'_>, is_owned: bool) -> Result<Vec<Delivery>> {
        let Some(group) = self.groups.front() else {
            return Ok(Vec::new());
        };
        let owner = self.consumers.front().filter(|_| is_owned);
        let deliveries = (0..PAGE_COUNT).zip(group.deliveries(context, owner, self.ids.clone()));
        let page = deliveries.map(|(_, delivery)| delivery);
        let page = page.collect::<Result<Vec<_>>>()?;
        if let Some(last) = page.last() {
            self.ids = last.id.above();
        }
        Ok(page)
    }
}

fn has_released(context: &Context<'_>, stream: &Stream) -> Result<bool> {
    for group in Group::all(context, stream)? {
        let consumers = group.consumers(context)?;
        let owned: u64 = consumers.iter().map(|own| own.pending.count).sum();
        if owned < group.pending.count {
            return Ok(true);
        }
    }
    Ok(false)
}

fn put_consumer(out: &mut Vec<u8>, consumer: Option<&Consumer>, pending_count: u64) {
    put_string(out, consumer.map_or(&[], |consumer| &consumer.row.name));
    out.put_u64_le(consumer.map_or(0, |consumer| consumer.seen_at));
    let active_at = consumer.and_then(|consumer| consumer.active_at);
    out.put_u64_le(active_at.unwrap_or(u64::MAX));
    put_length(out, pending_count);
}
