//! A client request, as encoded in the log.
//!
//! A command is encoded once, by the node that received it, and only copied after that. The head
//! suffices for routing and deduplication; the body depends on the opcode. A command with an
//! unsupported opcode is still well formed: apply refuses it identically on every replica.

use bytes::{BufMut, Bytes, BytesMut};

use super::codec::{DecodeError, SliceReader, length_u32, shared};
use super::ids::SessionId;
use super::limits::{
    COMMAND_HEAD_BYTES_MAX, COMMAND_HEAD_BYTES_MIN, COMMAND_IDENTITY_BYTES, LARGE_COMMAND_BYTES_MAX,
};

/// What a command does. The numbers are part of the log format; all of them are reserved in
/// `docs/formats/entry.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CommandOpcode(u8);

/// Declares the opcodes as constants and their names for logs and tools.
macro_rules! opcodes {
    ($($(#[$doc:meta])* $name:ident = $number:literal, $text:literal;)*) => {
        impl CommandOpcode {
            $($(#[$doc])* pub const $name: Self = Self($number);)*

            /// The name of a reserved opcode.
            pub const fn name(self) -> Option<&'static str> {
                match self.0 {
                    $($number => Some($text),)*
                    _ => None,
                }
            }
        }
    };
}

opcodes! {
    /// Writes a key unconditionally.
    PUT = 0x01, "put";
    /// Removes a key and reports whether it existed.
    DELETE = 0x02, "delete";
    /// Writes or removes a key if its revision or value is as expected.
    COMPARE_AND_SWAP = 0x03, "cas";
    /// Several puts and deletes under one revision.
    BATCH = 0x04, "batch";
    /// Conditions, and one of two lists of operations.
    TRANSACTION = 0x05, "txn";
    /// Sets or clears the deadline of a key.
    EXPIRE = 0x06, "expire";
    /// Adds to the decimal integer in a key.
    INCREMENT = 0x07, "incr";
    /// Adds to the decimal fraction in a key.
    INCREMENT_DECIMAL = 0x08, "incr_decimal";
    /// Appends bytes to a value.
    APPEND = 0x09, "append";
    /// Overwrites part of a value.
    SET_RANGE = 0x0A, "set_range";
    /// Removes a bounded number of keys of a range.
    DELETE_RANGE = 0x0B, "delete_range";
    /// Moves a value to another key.
    RENAME = 0x0C, "rename";
    /// Reads a key, in a transaction.
    GET = 0x0D, "get";
    /// A Redis command that is not one of the above, or a Redis transaction.
    REDIS = 0x20, "redis";
    /// Not used: `redis` also carries transactions.
    REDIS_TRANSACTION = 0x21, "redis_txn";
    /// Deletes a bounded number of keys whose deadline has passed.
    SWEEP = 0x41, "sweep";
    /// Makes every replica hash a range of its state as of this entry.
    HASH_AT = 0x42, "hash_at";
    /// Trims the change history below a revision.
    TRIM_HISTORY = 0x43, "trim_history";
    /// Deletes a bounded number of keys whose date has passed.
    SWEEP_DATES = 0x44, "sweep_dates";
    /// Opens a client session.
    OPEN_SESSION = 0x48, "open_session";
    /// Closes a client session.
    CLOSE_SESSION = 0x49, "close_session";
    /// Uses up a number of a relay, and changes no key.
    CANCEL = 0x4A, "cancel";
    /// Replaces the replicated limits.
    SET_LIMITS = 0x50, "set_limits";
    /// Raises the feature version once every node knows it.
    RAISE_FEATURES = 0x51, "raise_features";
    /// Raises the revision base above every revision of a restored backup.
    RAISE_REVISION_BASE = 0x52, "raise_revision_base";
    /// Takes the next node id for a host that will join.
    TAKE_NODE_ID = 0x53, "take_node_id";
    /// Changes users or trust decisions, and writes an audit record.
    ACCESS = 0x54, "access";
    /// Sets a replicated option, such as relaxed durability.
    SET_OPTION = 0x55, "set_option";
    /// Records the sending node's data directory.
    ANNOUNCE = 0x56, "announce";
    /// Sets the offset of Unix time from the replicated clock.
    SET_UNIX_OFFSET = 0x57, "set_unix_offset";
    /// Records the offset of the replicated clock from the sending node's boottime.
    NOTE_MACHINE = 0x58, "note_machine";
    /// Enables, disables or checks the slot rule.
    SLOT_RULE = 0x59, "slot_rule";
    /// A step of a split, or a copy of what all shards share.
    SHARD = 0x5A, "shard";
    /// Begins an epoch with this entry.
    BEGIN_EPOCH = 0x5B, "begin_epoch";
}

impl CommandOpcode {
    /// Wraps a raw opcode, known or not.
    pub const fn new(number: u8) -> Self {
        Self(number)
    }

    /// The raw opcode.
    pub const fn get(self) -> u8 {
        self.0
    }
}

/// Set in the encoded flags when an identity follows the head. No command's own flag may
/// use it.
const FLAG_IDENTIFIED: u8 = 0x80;

/// A command's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommandHead {
    /// What the command does.
    pub opcode: CommandOpcode,
    /// The database (key space) that it works on.
    pub database: u8,
    /// Options of the opcode; the highest bit belongs to the codec and must be clear.
    pub flags: u8,
    /// The session and sequence number; without them a retry is executed again.
    pub identity: Option<CommandIdentity>,
}

/// Uniquely identifies a command, so that it is executed once despite retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommandIdentity {
    /// The session of the client.
    pub session: SessionId,
    /// The client's number of the command within its session, from 1.
    pub sequence: u64,
    /// The client no longer needs the replies to commands below this number.
    pub floor: u64,
}

impl CommandHead {
    /// The flag of a command whose session belongs to the nodes. No client can set it.
    pub const NUMBERED: u8 = 0x20;

    /// This head with the number of a relay, if there is one.
    #[inline]
    #[must_use]
    pub const fn numbered(mut self, number: Option<CommandIdentity>) -> Self {
        if number.is_some() {
            self.flags |= Self::NUMBERED;
            self.identity = number;
        }
        self
    }

    /// A head without flags and session.
    pub const fn new(opcode: CommandOpcode, database: u8) -> Self {
        Self {
            opcode,
            database,
            flags: 0,
            identity: None,
        }
    }

    /// Bytes of the command with a body of `body_bytes`.
    pub fn encoded_bytes(&self, body_bytes: usize) -> usize {
        let identity_bytes = self.identity.map_or(0, |_| COMMAND_IDENTITY_BYTES);
        COMMAND_HEAD_BYTES_MIN + identity_bytes + body_bytes
    }

    /// Appends the head of a command whose body has `body_bytes`.
    pub fn encode_into(&self, body_bytes: usize, out: &mut BytesMut) {
        let marker = self.identity.map_or(0, |_| FLAG_IDENTIFIED);
        let mut head = [0; COMMAND_HEAD_BYTES_MAX];
        head[0] = self.opcode.get();
        head[1] = self.database;
        head[2] = (self.flags & !FLAG_IDENTIFIED) | marker;
        head[3..7].copy_from_slice(&length_u32(body_bytes).to_be_bytes());
        if let Some(identity) = self.identity {
            head[7..15].copy_from_slice(&identity.session.get().to_be_bytes());
            head[15..23].copy_from_slice(&identity.sequence.to_be_bytes());
            head[23..].copy_from_slice(&identity.floor.to_be_bytes());
            out.put_slice(&head);
        } else {
            out.put_slice(&head[..COMMAND_HEAD_BYTES_MIN]);
        }
    }
}

/// If `encoded` is exactly one command, sets `flag` in its head, announces `bytes` more of body and
/// returns true. The caller then appends them.
#[inline]
pub(crate) fn extend_only_command(encoded: &mut [u8], flag: u8, bytes: usize) -> bool {
    let Some(([_, _, flags, length @ ..], rest)) =
        encoded.split_first_chunk_mut::<COMMAND_HEAD_BYTES_MIN>()
    else {
        return false;
    };
    let identity_bytes = usize::from(*flags & FLAG_IDENTIFIED != 0) * COMMAND_IDENTITY_BYTES;
    let body_bytes = u32::from_be_bytes(*length) as usize;
    let is_only = rest.len() == identity_bytes + body_bytes;
    if is_only {
        *flags |= flag;
        *length = length_u32(body_bytes + bytes).to_be_bytes();
    }
    is_only
}

/// A command with a borrowed body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommandRef<'a> {
    /// Everything but the body.
    pub head: CommandHead,
    /// The body, laid out as the opcode says.
    pub body: &'a [u8],
}

impl<'a> CommandRef<'a> {
    fn read(reader: &mut SliceReader<'a>) -> Result<Self, DecodeError> {
        let opcode = CommandOpcode::new(reader.u8()?);
        let database = reader.u8()?;
        let flags = reader.u8()?;
        let body_bytes = reader.length()?;
        let mut head = CommandHead {
            flags: flags & !FLAG_IDENTIFIED,
            ..CommandHead::new(opcode, database)
        };
        if flags & FLAG_IDENTIFIED != 0 {
            let identity = CommandIdentity {
                session: SessionId::new(reader.u64()?),
                sequence: reader.u64()?,
                floor: reader.u64()?,
            };
            if identity.sequence == 0 {
                return Err(reader.malformed());
            }
            head.identity = Some(identity);
        }
        if body_bytes > LARGE_COMMAND_BYTES_MAX {
            return Err(reader.malformed());
        }
        Ok(Self {
            head,
            body: reader.take(body_bytes)?,
        })
    }
}

/// A command with an owned body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// What the command does.
    pub opcode: CommandOpcode,
    /// The database (key space) that it works on.
    pub database: u8,
    /// Options of the opcode; the highest bit belongs to the codec and is not encoded.
    pub flags: u8,
    /// The session and sequence number, if any.
    pub identity: Option<CommandIdentity>,
    /// The body, laid out as the opcode says.
    pub body: Bytes,
}

impl Command {
    /// Joins a head and a body.
    pub fn new(head: CommandHead, body: Bytes) -> Self {
        let CommandHead {
            opcode,
            database,
            flags,
            identity,
        } = head;
        Self {
            opcode,
            database,
            flags,
            identity,
            body,
        }
    }

    /// Everything but the body.
    pub const fn head(&self) -> CommandHead {
        CommandHead {
            opcode: self.opcode,
            database: self.database,
            flags: self.flags,
            identity: self.identity,
        }
    }

    /// See [`CommandHead::numbered`].
    #[must_use]
    pub fn numbered(self, number: Option<CommandIdentity>) -> Self {
        Self::new(self.head().numbered(number), self.body)
    }

    /// Bytes of the encoded command.
    pub fn encoded_bytes(&self) -> usize {
        self.head().encoded_bytes(self.body.len())
    }

    /// Appends the encoded command to `out`.
    pub fn encode_into(&self, out: &mut BytesMut) {
        out.reserve(self.encoded_bytes());
        self.head().encode_into(self.body.len(), out);
        out.put_slice(&self.body);
    }

    /// Reads exactly one command; the body shares the memory of `bytes`.
    pub fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
        let mut reader = SliceReader::new(bytes, "command");
        let command = CommandRef::read(&mut reader)?;
        reader.finish()?;
        Ok(Self::new(command.head, shared(bytes, command.body)))
    }
}

/// The commands of a sub-batch, read one by one without copying.
///
/// After the first malformed command the iterator yields one error and ends.
#[derive(Clone)]
pub struct Commands<'a> {
    reader: SliceReader<'a>,
}

impl<'a> Commands<'a> {
    /// Reads concatenated commands.
    pub const fn new(encoded: &'a [u8]) -> Self {
        Self {
            reader: SliceReader::new(encoded, "command"),
        }
    }
}

impl<'a> Iterator for Commands<'a> {
    type Item = Result<CommandRef<'a>, DecodeError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.reader.is_empty() {
            return None;
        }
        let command = CommandRef::read(&mut self.reader);
        if command.is_err() {
            self.reader.take_rest();
        }
        Some(command)
    }
}
