//! A command or a transaction, and its encoding in the log (`docs/formats/entry.md`).

use bytes::{Buf, BufMut, Bytes};
use kelp_wire::RespVersion;

use crate::layout::{put_sized, put_varint, take_sized, take_varint};
use crate::{Error, Result};

const FLAG_RESP3: u8 = 1;
const FLAG_TRANSACTION: u8 = 2;
const FLAG_DISK_FULL: u8 = 4;

/// What is executed atomically. Invariant: only a transaction has other than one command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The protocol of the reply.
    pub version: RespVersion,
    /// Whether the reply is an array with the reply of each command.
    pub is_transaction: bool,
    /// Whether commands that add data are refused.
    pub is_disk_full: bool,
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
            watches: Vec::new(),
            absent_through: 0,
            commands: vec![arguments],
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
                | flag(self.is_disk_full, FLAG_DISK_FULL),
        );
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
    pub fn decode(mut body: Bytes) -> Result<Self> {
        let flags = body.try_get_u8()?;
        let watches = (0..take_varint(&mut body)?).map(|_| {
            Ok(Watch {
                database: body.try_get_u8()?,
                key: take_sized(&mut body)?,
                revision: body.try_get_u64()?,
            })
        });
        let watches = watches.collect::<Result<Vec<_>>>()?;
        let absent_through = if watches.iter().any(Watch::is_absent) {
            body.try_get_u64()?
        } else {
            0
        };
        let mut commands = Vec::with_capacity(1);
        while !body.is_empty() {
            let arguments = (0..take_varint(&mut body)?).map(|_| take_sized(&mut body));
            commands.push(arguments.collect::<Result<Vec<_>>>()?);
        }
        let is_transaction = flags & FLAG_TRANSACTION != 0;
        let has_unknown_flag = flags & !(FLAG_RESP3 | FLAG_TRANSACTION | FLAG_DISK_FULL) != 0;
        if has_unknown_flag
            || commands.iter().any(Vec::is_empty)
            || !(is_transaction || commands.len() == 1)
        {
            return Err(Error::Corrupt("request"));
        }
        let version = if flags & FLAG_RESP3 == 0 {
            RespVersion::V2
        } else {
            RespVersion::V3
        };
        Ok(Self {
            version,
            is_transaction,
            is_disk_full: flags & FLAG_DISK_FULL != 0,
            watches,
            absent_through,
            commands,
        })
    }
}
