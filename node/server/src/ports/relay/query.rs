//! What one shard is asked for a request that needs several. Format: docs/formats/relay.md.

use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kelp_redis::Reply;
use kelp_state::{CommandIdentity, GroupId, LARGE_COMMAND_BYTES_MAX};
use kelp_wire::Status;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::Outbound;
use super::message::{StreamEnd, number_bytes, put_bytes, take_bytes, take_number};
use super::{Accepted, Exchange, Origin, Service, SilenceLimit};
use crate::ports::connections::PortContext;
use crate::ports::failure::Failure;

/// A longer query could be no command of the log.
pub(super) const QUERY_BYTES_MAX: usize = LARGE_COMMAND_BYTES_MAX;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Query {
    /// The shard refuses a listing or a flush unless it serves all of these.
    pub(crate) slots: Range<u16>,
    pub(crate) database: u8,
    /// Each shard keeps its own reply under it.
    pub(crate) identity: Option<CommandIdentity>,
    /// Whether that is a number of the relaying node, and not of the client.
    pub(crate) is_numbered: bool,
    pub(crate) page: Option<PageQuery>,
    /// Each shard writes an audit record of the flush, with this id.
    pub(crate) flush: Option<u64>,
    /// The Redis command; empty for a scan of the client port. SCAN has a key as its cursor.
    pub(crate) words: Vec<Bytes>,
}

/// One page of an ordered range.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PageQuery {
    pub(crate) start: Bytes,
    /// Excluded. `None` is the end of all keys.
    pub(crate) end: Option<Bytes>,
    pub(crate) is_reverse: bool,
    pub(crate) keys_only: bool,
    /// Only a node before 0.5.0 sends false. It passes the entries to its client unchecked.
    pub(crate) lists_collections: bool,
    pub(crate) entry_count_max: usize,
    pub(crate) bytes_max: usize,
}

impl Query {
    /// Sends it once. `is_write` says whether a second execution would matter. Returns the log index
    /// of its write, and its result.
    pub(super) async fn ask(
        &self,
        port: &PortContext,
        relay: &Arc<Outbound>,
        shard: GroupId,
        origin: Origin,
        is_write: bool,
    ) -> Result<(u64, Bytes), Failure> {
        let request = self.encode();
        if request.len() > QUERY_BYTES_MAX {
            let text = format!("the keys of one shard are over {QUERY_BYTES_MAX} bytes together");
            return Err(Failure::with_status(Status::TooLarge, text));
        }
        let mut exchange = Exchange::open(
            port,
            relay,
            shard,
            Service::Part,
            origin,
            SilenceLimit::Short,
        );
        if self.is_numbered && exchange.wait_for_node().await.is_err() {
            return Err(Failure::with_status(
                Status::NoLeader,
                format!("shard {shard} takes no write now"),
            ));
        }
        exchange.set_movable(self.is_numbered || !is_write);
        let position = exchange.send(request);
        exchange.close();
        let reply = exchange.reply().await.map_err(|broken| {
            if is_write && broken.may_have_executed(position) {
                Failure::with_status(Status::OutcomeUnknown, broken.doubt())
            } else {
                Failure::with_status(Status::NoLeader, broken.text)
            }
        })?;
        let Some(Reply::Bulk(mut reply)) = Reply::decode(&mut reply.freeze()) else {
            return Err(Failure::malformed_message());
        };
        let index = reply
            .try_get_u64()
            .map_err(|_| Failure::malformed_message())?;
        match reply.try_get_u8().ok().and_then(Status::from_byte) {
            Some(Status::Ok) => {
                let mut memory = port.budget.share();
                memory.set(reply.len());
                Ok((index, memory.attach(reply)))
            }
            Some(status) => Err(Failure::with_status(status, reply)),
            None => Err(Failure::malformed_message()),
        }
    }

    pub(super) fn encode(&self) -> BytesMut {
        let mut out = BytesMut::new();
        out.put_u16(self.slots.start);
        out.put_u16(self.slots.end);
        let flags = u8::from(self.identity.is_some())
            | u8::from(self.flush.is_some()) << 1
            | u8::from(self.is_numbered) << 2;
        out.put_slice(&[self.database, flags]);
        self.flush.inspect(|id| out.put_u64(*id));
        self.identity
            .inspect(|own| out.put_slice(&number_bytes(*own)));
        out.put_u8(self.page.is_some().into());
        if let Some(page) = &self.page {
            out.put_slice(
                &[
                    page.end.is_some(),
                    page.is_reverse,
                    page.keys_only,
                    page.lists_collections,
                ]
                .map(u8::from),
            );
            put_bytes(&mut out, &page.start);
            put_bytes(&mut out, page.end.as_deref().unwrap_or_default());
            out.put_u64(page.entry_count_max as u64);
            out.put_u64(page.bytes_max as u64);
        }
        self.words.iter().for_each(|word| put_bytes(&mut out, word));
        out
    }

    pub(super) fn decode(mut input: Bytes) -> Option<Self> {
        let flag = |input: &mut Bytes| Some(input.try_get_u8().ok()? == 1);
        let number = |input: &mut Bytes| input.try_get_u64().ok();
        let input = &mut input;
        let mut query = Self {
            slots: input.try_get_u16().ok()?..input.try_get_u16().ok()?,
            database: input.try_get_u8().ok()?,
            ..Self::default()
        };
        let flags = input.try_get_u8().ok()?;
        if flags & 2 != 0 {
            query.flush = Some(number(input)?);
        }
        if flags & 1 != 0 {
            (query.identity, query.is_numbered) = (Some(take_number(input)?), flags & 4 != 0);
        }
        if flag(input)? {
            let has_end = flag(input)?;
            query.page = Some(PageQuery {
                is_reverse: flag(input)?,
                keys_only: flag(input)?,
                lists_collections: flag(input)?,
                start: take_bytes(input)?,
                end: has_end.then_some(take_bytes(input)?),
                entry_count_max: number(input)?.try_into().ok()?,
                bytes_max: number(input)?.try_into().ok()?,
            });
        }
        while !input.is_empty() {
            query.words.push(take_bytes(input)?);
        }
        Some(query)
    }
}

impl Accepted {
    /// The query of a stream for [`Service::Part`].
    pub(crate) async fn query(&mut self) -> Result<Query, Failure> {
        self.whole_input()
            .await
            .and_then(Query::decode)
            .ok_or_else(Failure::malformed_message)
    }

    /// All up to the end of the stream; `None` if that is lost or too long.
    pub(super) async fn whole_input(&mut self) -> Option<Bytes> {
        let mut bytes = Vec::new();
        let mut input = (&mut self.stream).take(QUERY_BYTES_MAX as u64 + 1);
        (input.read_to_end(&mut bytes).await.ok()? <= QUERY_BYTES_MAX).then(|| bytes.into())
    }

    /// Answers that query. `index` is 0 unless it has written.
    pub(crate) async fn answer(mut self, index: u64, result: Result<Bytes, Failure>) {
        let (status, body) = result.map_or_else(
            |error| (error.status(), error.status_text().into()),
            |body| (Status::Ok, body),
        );
        let mut share = self.port.budget.share();
        share.set(body.len());
        let head = [
            format!("${}\r\n", size_of_val(&index) + 1 + body.len()).as_bytes(),
            &index.to_be_bytes(),
            &[status.to_byte()],
        ]
        .concat();
        let mut reply = Buf::chain(&head[..], body).chain(&b"\r\n"[..]);
        // Nobody waits for a reply that cannot be written.
        drop(self.stream.write_all_buf(&mut reply).await);
        self.stream.finish(StreamEnd::Closed);
    }
}
