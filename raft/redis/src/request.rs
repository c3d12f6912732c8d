//! A command or a transaction, and its encoding in the log (`docs/formats/entry.md`).

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};
use kelp_wire::RespVersion;

use crate::layout::{put_sized, put_varint, take_sized, take_varint};
use crate::{Error, Result};

const FLAG_RESP3: u8 = 1;
const FLAG_TRANSACTION: u8 = 2;
const FLAG_DISK_FULL: u8 = 4;
const FLAG_REVISION: u8 = 8;
const FLAG_CALLS: u8 = 16;
const FLAG_SLOTS: u8 = 32;
const ALL_FLAGS: u8 =
    FLAG_RESP3 | FLAG_TRANSACTION | FLAG_DISK_FULL | FLAG_REVISION | FLAG_CALLS | FLAG_SLOTS;

/// What is executed atomically. Invariant: only a transaction has other than one command.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "they are the flags of the format"
)]
pub struct Request {
    /// The protocol of the reply.
    pub version: RespVersion,
    /// Whether the reply is an array with the reply of each command.
    pub is_transaction: bool,
    /// Whether commands that add data are refused.
    pub is_disk_full: bool,
    /// Whether apply puts the reply of a pop that takes something into a pair, behind its revision.
    pub reports_revision: bool,
    /// Whether the reply also has the commands that scripts have called; see [`crate::ScriptCalls`].
    pub reports_calls: bool,
    /// The only hash slots that KEYS, SCAN and DBSIZE cover. If it is empty, they fail.
    pub listed_slots: Option<Range<u16>>,
    /// Nothing is executed unless these keys are unchanged.
    pub watches: Vec<Watch>,
    /// The node has seen no write to the watched keys that are absent, up to this revision.
    /// It is 0 without such keys.
    pub absent_through: u64,
    /// The commands, each with its name first.
    pub commands: Vec<Vec<Bytes>>,
}

/// A watched key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watch {
    /// Its database.
    pub database: u8,
    /// The user key.
    pub key: Bytes,
    /// Its revision; 0 if it is absent.
    pub revision: u64,
}

impl Watch {
    /// Whether the key did not exist.
    pub fn is_absent(&self) -> bool {
        self.revision == 0
    }
}

impl Request {
    /// A single command.
    pub fn command(arguments: Vec<Bytes>, version: RespVersion) -> Self {
        Self {
            version,
            is_transaction: false,
            is_disk_full: false,
            reports_revision: false,
            reports_calls: false,
            listed_slots: None,
            watches: Vec::new(),
            absent_through: 0,
            commands: vec![arguments],
        }
    }

    /// Appends what [`Request::encode`] returns for a single command, whose arguments are borrowed.
    pub fn encode_command<'a>(
        arguments: impl ExactSizeIterator<Item = &'a [u8]>,
        version: RespVersion,
        is_disk_full: bool,
        out: &mut Vec<u8>,
    ) {
        let flags = (u8::from(version == RespVersion::V3) * FLAG_RESP3)
            | (u8::from(is_disk_full) * FLAG_DISK_FULL);
        // It has no watches.
        out.extend_from_slice(&[flags, 0]);
        put_length(out, arguments.len());
        for argument in arguments {
            put_length(out, argument.len());
            out.extend_from_slice(argument);
        }
    }

    /// The body of a log command.
    pub fn encode(&self) -> Bytes {
        let arguments = self.commands.iter().flatten();
        let bytes: usize = arguments.map(|argument| argument.len() + 4).sum();
        let mut out = Vec::with_capacity(bytes + 8);
        let flag = |is_set: bool, flag: u8| u8::from(is_set) * flag;
        out.put_u8(
            flag(self.version == RespVersion::V3, FLAG_RESP3)
                | flag(self.is_transaction, FLAG_TRANSACTION)
                | flag(self.is_disk_full, FLAG_DISK_FULL)
                | flag(self.reports_revision, FLAG_REVISION)
                | flag(self.reports_calls, FLAG_CALLS)
                | flag(self.listed_slots.is_some(), FLAG_SLOTS),
        );
        if let Some(slots) = &self.listed_slots {
            out.put_u16(slots.start);
            out.put_u16(slots.end);
        }
        put_varint(&mut out, self.watches.len() as u64);
        for watch in &self.watches {
            out.put_u8(watch.database);
            put_sized(&mut out, &watch.key);
            out.put_u64(watch.revision);
        }
        if self.watches.iter().any(Watch::is_absent) {
            out.put_u64(self.absent_through);
        }
        for command in &self.commands {
            put_varint(&mut out, command.len() as u64);
            for argument in command {
                put_sized(&mut out, argument);
            }
        }
        out.into()
    }

    /// Reads the body of a log command. Arguments share its memory.
    pub fn decode(body: Bytes) -> Result<Self> {
        let mut request = Self::command(Vec::new(), RespVersion::V2);
        request.decode_in_place(body)?;
        Ok(request)
    }

    /// Like `decode`, and reuses the vectors of this request. After an error it is invalid.
    pub fn decode_in_place(&mut self, mut body: Bytes) -> Result<()> {
        let flags = body.try_get_u8()?;
        self.listed_slots = if flags & FLAG_SLOTS == 0 {
            None
        } else {
            Some(body.try_get_u16()?..body.try_get_u16()?)
        };
        self.watches.clear();
        for _ in 0..take_varint(&mut body)? {
            self.watches.push(Watch {
                database: body.try_get_u8()?,
                key: take_sized(&mut body)?,
                revision: body.try_get_u64()?,
            });
        }
        self.absent_through = if self.watches.iter().any(Watch::is_absent) {
            body.try_get_u64()?
        } else {
            0
        };
        let mut count = 0;
        while !body.is_empty() {
            if count == self.commands.len() {
                self.commands.push(Vec::new());
            }
            take_command(&mut body, &mut self.commands[count])?;
            count += 1;
        }
        self.commands.truncate(count);
        self.is_transaction = flags & FLAG_TRANSACTION != 0;
        self.is_disk_full = flags & FLAG_DISK_FULL != 0;
        self.reports_revision = flags & FLAG_REVISION != 0;
        self.reports_calls = flags & FLAG_CALLS != 0;
        if flags & !ALL_FLAGS != 0 || !(self.is_transaction || count == 1) {
            return Err(Error::Corrupt("request"));
        }
        self.version = if flags & FLAG_RESP3 == 0 {
            RespVersion::V2
        } else {
            RespVersion::V3
        };
        Ok(())
    }
}

#[inline]
fn put_length(out: &mut Vec<u8>, length: usize) {
    match u8::try_from(length) {
        Ok(short @ ..0x80) => out.push(short),
        _ => put_varint(out, length as u64),
    }
}

/// Replaces `arguments` by those of the next command.
fn take_command(body: &mut Bytes, arguments: &mut Vec<Bytes>) -> Result<()> {
    /// Most commands have no more arguments. A larger count may be damaged, so it reserves nothing.
    const RESERVED_COUNT_MAX: usize = 64;
    let Ok(count @ 1..) = usize::try_from(take_varint(body)?) else {
        return Err(Error::Corrupt("request"));
    };
    arguments.clear();
    if count <= RESERVED_COUNT_MAX {
        arguments.reserve_exact(count);
    }
    for _ in 0..count {
        let length = usize::try_from(take_varint(body)?).unwrap_or(usize::MAX);
        if length > body.len() {
            return Err(Error::Corrupt("length"));
        }
        arguments.push(body.split_to(length));
    }
    Ok(())
}
