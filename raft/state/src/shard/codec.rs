//! The encodings of the record and the commands of shards (`docs/formats/shards.md`).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::{BufMut, Bytes, BytesMut};
use kelp_redis::shard::SharedTable;

use super::command::ShardCommand;
use super::map::{MapChange, SLOT_END, Shard, ShardMap, Split};
use super::state::{Origin, ShardState, Suspension};
use crate::model::{
    DecodeError, GroupId, LogIndex, Member, NodeId, Revision, SessionId, SliceReader,
};

const VERSION: u8 = 1;

type Decoded<T> = Result<T, DecodeError>;

/// A part of these formats. Each takes at least a byte, so the input bounds a list.
pub(crate) trait Codec: Sized {
    fn put(&self, out: &mut BytesMut);

    fn take(input: &mut SliceReader<'_>) -> Decoded<Self>;

    /// A whole value, with the version of the format.
    fn encode(&self) -> Bytes {
        let mut out = BytesMut::from(&[VERSION][..]);
        self.put(&mut out);
        out.freeze()
    }

    fn decode(bytes: &[u8]) -> Decoded<Self> {
        let mut input = SliceReader::new(bytes, "shard record or command");
        input.version(VERSION)?;
        let value = Self::take(&mut input)?;
        input.finish().map(|()| value)
    }
}

/// Appends each value.
macro_rules! put {
    ($out:ident: $($value:expr),+) => {{ $(Codec::put($value, $out);)+ }};
}

/// Reads the fields of a struct or a variant, in the given order.
macro_rules! take {
    ($input:ident: $($name:ident)::+ { $($field:ident),+ }) => {
        $($name)::+ { $($field: Codec::take($input)?),+ }
    };
}

/// Implements integers as big endian.
macro_rules! integers {
    ($($name:ident),+) => {$(
        impl Codec for $name {
            fn put(&self, out: &mut BytesMut) {
                out.put_slice(&self.to_be_bytes());
            }

            fn take(input: &mut SliceReader<'_>) -> Decoded<Self> {
                input.$name()
            }
        }
    )+};
}

/// Implements a number by the integer within it.
macro_rules! numbers {
    ($($name:ty: $integer:ident),+) => {$(
        impl Codec for $name {
            fn put(&self, out: &mut BytesMut) {
                out.put_slice(&self.get().to_be_bytes());
            }

            fn take(input: &mut SliceReader<'_>) -> Decoded<Self> {
                input.$integer().map(Self::new)
            }
        }
    )+};
}

/// Implements a struct as its fields in the given order.
macro_rules! record {
    ($name:ty { $($field:ident),+ }) => {
        impl Codec for $name {
            fn put(&self, out: &mut BytesMut) {
                put!(out: $(&self.$field),+);
            }

            fn take(input: &mut SliceReader<'_>) -> Decoded<Self> {
                Ok(take!(input: Self { $($field),+ }))
            }
        }
    };
}

integers!(u8, u16, u64);
numbers!(NodeId: u16, GroupId: u32, LogIndex: u64, Revision: u64, SessionId: u64);
record!(Suspension { child, index });
record!(Range<u16> { start, end });
record!(Origin {
    parent,
    revision,
    time_ms
});
record!(Split {
    child,
    first_slot,
    members
});
record!(ShardMap {
    version,
    newest_node,
    newest_shard,
    shards
});
record!(ShardState {
    own,
    map,
    tables,
    suspension,
    leaving,
    cleanup,
    origin,
    is_rejoining,
    inherited
});

impl ShardMap {
    /// The map in the reply to a change.
    pub fn of_reply(value: &[u8]) -> Decoded<Self> {
        Self::decode(value)
    }
}

impl ShardCommand {
    /// Its encoding, also for a peer message.
    pub fn body(&self) -> Bytes {
        self.encode()
    }

    pub fn of_body(body: &[u8]) -> Decoded<Self> {
        Self::decode(body)
    }
}

impl Codec for ShardCommand {
    fn put(&self, out: &mut BytesMut) {
        match self {
            Self::ChangeMap(change) => put!(out: &1_u8, change),
            Self::CopyMap(map) => put!(out: &2_u8, map),
            Self::CopyTable {
                table,
                version,
                rows,
            } => put!(out: &3_u8, &(*table as u8), version, rows),
            Self::Suspend { child } => put!(out: &4_u8, child),
            Self::Cleanup {
                slot_end,
                from,
                rows,
                next,
            } => put!(out: &5_u8, slot_end, from, rows, next),
            Self::Resume => put!(out: &6_u8),
        }
    }

    fn take(input: &mut SliceReader<'_>) -> Decoded<Self> {
        Ok(match input.u8()? {
            1 => Self::ChangeMap(Codec::take(input)?),
            2 => Self::CopyMap(Codec::take(input)?),
            3 => {
                let table = SharedTable::ALL.get(usize::from(input.u8()?));
                let table = *table.ok_or(input.malformed())?;
                let (version, rows): (_, Vec<(Bytes, Bytes)>) = Codec::take(input)?;
                let span = table.span();
                if !rows.iter().all(|(key, _)| span.contains(key)) {
                    return Err(input.malformed());
                }
                Self::CopyTable {
                    table,
                    version,
                    rows,
                }
            }
            4 => take!(input: Self::Suspend { child }),
            5 => take!(input: Self::Cleanup { slot_end, from, rows, next }),
            6 => Self::Resume,
            _ => return Err(input.malformed()),
        })
    }
}

impl Codec for MapChange {
    fn put(&self, out: &mut BytesMut) {
        match self {
            Self::Plan {
                parent,
                first_slot,
                members,
                numbers,
            } => put!(out: &1_u8, parent, first_slot, members, numbers),
            Self::Commit { child } => put!(out: &2_u8, child),
            Self::Abort { child, cause } => put!(out: &3_u8, child, cause),
            Self::Admit {
                shard,
                node,
                member,
            } => put!(out: &4_u8, shard, node, member),
            Self::Report {
                shard,
                since,
                newest_node,
                members,
            } => put!(out: &5_u8, shard, since, newest_node, members),
            Self::Rejoin {
                shard,
                slots,
                members,
            } => put!(out: &6_u8, shard, slots, members),
        }
    }

    fn take(input: &mut SliceReader<'_>) -> Decoded<Self> {
        Ok(match input.u8()? {
            1 => take!(input: Self::Plan { parent, first_slot, members, numbers }),
            2 => take!(input: Self::Commit { child }),
            3 => take!(input: Self::Abort { child, cause }),
            4 => take!(input: Self::Admit { shard, node, member }),
            5 => take!(input: Self::Report { shard, since, newest_node, members }),
            6 => take!(input: Self::Rejoin { shard, slots, members }),
            _ => return Err(input.malformed()),
        })
    }
}

impl Codec for Shard {
    fn put(&self, out: &mut BytesMut) {
        put!(out: &self.slots.start, &self.slots.end, &self.members, &self.members_since);
        put!(out: &self.split, &self.aborted);
    }

    fn take(input: &mut SliceReader<'_>) -> Decoded<Self> {
        let (start, end) = (input.u16()?, input.u16()?);
        let (members, members_since) = Codec::take(input)?;
        let (split, aborted): (Option<Split>, _) = Codec::take(input)?;
        let is_within = |split: &Split| start < split.first_slot && split.first_slot < end;
        if start >= end || end > SLOT_END || !split.as_ref().is_none_or(is_within) {
            return Err(input.malformed());
        }
        Ok(Self {
            slots: start..end,
            members,
            members_since,
            split,
            aborted,
        })
    }
}

impl Codec for Member {
    fn put(&self, out: &mut BytesMut) {
        put!(out: &self.name, &self.peer, &self.client, &self.http);
    }

    fn take(input: &mut SliceReader<'_>) -> Decoded<Self> {
        let ((name, peer), (client, http)) = Codec::take(input)?;
        Ok(Self {
            name,
            peer,
            client,
            http,
            ..Self::default()
        })
    }
}

impl Codec for bool {
    fn put(&self, out: &mut BytesMut) {
        out.put_u8((*self).into());
    }

    fn take(input: &mut SliceReader<'_>) -> Decoded<Self> {
        match input.u8()? {
            flag @ (0 | 1) => Ok(flag == 1),
            _ => Err(input.malformed()),
        }
    }
}

impl Codec for Bytes {
    fn put(&self, out: &mut BytesMut) {
        put_count(self.len(), out);
        out.put_slice(self);
    }

    fn take(input: &mut SliceReader<'_>) -> Decoded<Self> {
        let length = input.length()?;
        input.take(length).map(Self::copy_from_slice)
    }
}

impl Codec for String {
    fn put(&self, out: &mut BytesMut) {
        put!(out: &Bytes::from(self.clone()));
    }

    fn take(input: &mut SliceReader<'_>) -> Decoded<Self> {
        Self::from_utf8(<Bytes as Codec>::take(input)?.into()).map_err(|_| input.malformed())
    }
}

impl<T: Codec> Codec for Option<T> {
    fn put(&self, out: &mut BytesMut) {
        match self {
            None => put!(out: &0_u8),
            Some(value) => put!(out: &1_u8, value),
        }
    }

    fn take(input: &mut SliceReader<'_>) -> Decoded<Self> {
        match input.u8()? {
            0 => Ok(None),
            1 => T::take(input).map(Some),
            _ => Err(input.malformed()),
        }
    }
}

impl<A: Codec, B: Codec> Codec for (A, B) {
    fn put(&self, out: &mut BytesMut) {
        put!(out: &self.0, &self.1);
    }

    fn take(input: &mut SliceReader<'_>) -> Decoded<Self> {
        Ok((A::take(input)?, B::take(input)?))
    }
}

impl<T: Codec> Codec for [T; 3] {
    fn put(&self, out: &mut BytesMut) {
        put!(out: &self[0], &self[1], &self[2]);
    }

    fn take(input: &mut SliceReader<'_>) -> Decoded<Self> {
        Ok([T::take(input)?, T::take(input)?, T::take(input)?])
    }
}

impl<T: Codec> Codec for Vec<T> {
    fn put(&self, out: &mut BytesMut) {
        put_count(self.len(), out);
        for item in self {
            item.put(out);
        }
    }

    fn take(input: &mut SliceReader<'_>) -> Decoded<Self> {
        (0..input.length()?).map(|_| T::take(input)).collect()
    }
}

impl Codec for BTreeSet<NodeId> {
    fn put(&self, out: &mut BytesMut) {
        put!(out: &self.iter().copied().collect::<Vec<_>>());
    }

    fn take(input: &mut SliceReader<'_>) -> Decoded<Self> {
        Ok(Vec::<NodeId>::take(input)?.into_iter().collect())
    }
}

impl<K: Codec + Ord, V: Codec> Codec for BTreeMap<K, V> {
    fn put(&self, out: &mut BytesMut) {
        put_count(self.len(), out);
        for (key, value) in self {
            put!(out: key, value);
        }
    }

    fn take(input: &mut SliceReader<'_>) -> Decoded<Self> {
        Ok(Vec::<(K, V)>::take(input)?.into_iter().collect())
    }
}

fn put_count(count: usize, out: &mut BytesMut) {
    out.put_u32(u32::try_from(count).expect("a command is far below 4 GiB"));
}
