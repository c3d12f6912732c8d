//! Encodes and decodes operations as command bodies.

use bytes::{BufMut, BytesMut};
use kelp_storage::DatabaseId;

use super::{OperationError, OperationRef};
use crate::access::Credential;
use crate::model::batch::BatchRef;
use crate::model::codec::{DecodeError, SliceReader};
use crate::model::command::{CommandHead, CommandOpcode, CommandRef};
use crate::model::condition;
use crate::model::deadline::Deadline;
use crate::model::expiry::Expiry;
use crate::model::ids::{Revision, SessionId, StampMillis};
use crate::model::limits::KEY_BYTES_MAX;
use crate::model::machine_clock::MachineClock;
use crate::model::transaction::TransactionRef;
use crate::shard::RuleChange;

const ACTION_PUT: u8 = 1;
const ACTION_DELETE: u8 = 2;

impl<'a> OperationRef<'a> {
    /// The opcode of the operation.
    pub const fn opcode(&self) -> CommandOpcode {
        match self {
            Self::Put { .. } => CommandOpcode::PUT,
            Self::Delete { .. } => CommandOpcode::DELETE,
            Self::CompareAndSwap { .. } => CommandOpcode::COMPARE_AND_SWAP,
            Self::Batch(_) => CommandOpcode::BATCH,
            Self::Increment { .. } => CommandOpcode::INCREMENT,
            Self::Expire { .. } => CommandOpcode::EXPIRE,
            Self::Append { .. } => CommandOpcode::APPEND,
            Self::DeleteRange { .. } => CommandOpcode::DELETE_RANGE,
            Self::Get { .. } => CommandOpcode::GET,
            Self::Transaction(_) => CommandOpcode::TRANSACTION,
            Self::Sweep { from, .. } => match from {
                Deadline::Clock(_) => CommandOpcode::SWEEP,
                Deadline::Date(_) => CommandOpcode::SWEEP_DATES,
            },
            Self::HashAt { .. } => CommandOpcode::HASH_AT,
            Self::RaiseFeatures { .. } => CommandOpcode::RAISE_FEATURES,
            Self::Redis { .. } => CommandOpcode::REDIS,
            Self::Access { .. } => CommandOpcode::ACCESS,
            Self::OpenSession => CommandOpcode::OPEN_SESSION,
            Self::CloseSession { .. } => CommandOpcode::CLOSE_SESSION,
            Self::Announce { .. } => CommandOpcode::ANNOUNCE,
            Self::SetUnixOffset { .. } => CommandOpcode::SET_UNIX_OFFSET,
            Self::NoteMachine { .. } => CommandOpcode::NOTE_MACHINE,
            Self::SlotRule { .. } => CommandOpcode::SLOT_RULE,
            Self::RaiseRevisionBase { .. } => CommandOpcode::RAISE_REVISION_BASE,
            Self::BeginEpoch { .. } => CommandOpcode::BEGIN_EPOCH,
            Self::Cancel { .. } => CommandOpcode::CANCEL,
            Self::Shard { .. } => CommandOpcode::SHARD,
        }
    }

    /// The head of a command of `database` that belongs to no session.
    pub const fn head(&self, database: u8) -> CommandHead {
        let mut head = CommandHead::new(self.opcode(), database);
        head.flags = self.expiry().flags();
        head
    }

    const fn expiry(&self) -> Expiry {
        match self {
            Self::Put { expiry, .. }
            | Self::CompareAndSwap { expiry, .. }
            | Self::Increment { expiry, .. }
            | Self::Expire { expiry, .. } => *expiry,
            _ => Expiry::Never,
        }
    }

    /// Bytes of the encoded body.
    pub const fn body_bytes(&self) -> usize {
        let body_bytes = match self {
            Self::Put { key, value, .. } | Self::Append { key, value } => {
                2 + key.len() + value.len()
            }
            Self::Delete { key } | Self::Get { key } | Self::Expire { key, .. } => key.len(),
            Self::CompareAndSwap {
                key,
                condition,
                value,
                ..
            } => {
                let action_bytes = match value {
                    Some(value) => 2 + key.len() + value.len(),
                    None => key.len(),
                };
                condition::encoded_bytes(*condition) + 1 + action_bytes
            }
            Self::Batch(batch) => batch.as_bytes().len(),
            Self::Transaction(transaction) => transaction.as_bytes().len(),
            Self::Increment { key, .. } => 8 + key.len(),
            Self::DeleteRange { first, end, .. } => 4 + 2 + first.len() + end.len(),
            Self::Sweep { .. } => size_of::<u64>() + size_of::<u32>(),
            Self::HashAt { from, .. } => size_of::<u32>() + from.len(),
            Self::RaiseFeatures { .. } => size_of::<u32>(),
            Self::Redis { request: body }
            | Self::Access { command: body }
            | Self::Shard { command: body } => body.len(),
            Self::OpenSession => 0,
            Self::CloseSession { .. }
            | Self::SetUnixOffset { .. }
            | Self::RaiseRevisionBase { .. } => size_of::<u64>(),
            Self::Announce { directory } => directory.as_bytes().len(),
            Self::NoteMachine { .. } => MachineClock::BYTES,
            Self::SlotRule { .. } => RuleChange::BYTES,
            Self::BeginEpoch { random } => random.len(),
            Self::Cancel { .. } => size_of::<u16>(),
        };
        self.expiry().encoded_bytes() + body_bytes
    }

    /// Appends the encoded body.
    ///
    /// # Panics
    /// If a key is longer than [`KEY_BYTES_MAX`]; callers must validate it first.
    pub fn encode_body_into(&self, out: &mut BytesMut) {
        self.expiry().encode_into(out);
        match self {
            Self::Put { key, value, .. } | Self::Append { key, value } => {
                put_key(key, out);
                out.put_slice(value);
            }
            Self::Delete { key } | Self::Get { key } | Self::Expire { key, .. } => {
                out.put_slice(key);
            }
            Self::CompareAndSwap {
                key,
                condition,
                value,
                ..
            } => {
                condition::encode_into(*condition, out);
                if let Some(value) = value {
                    out.put_u8(ACTION_PUT);
                    put_key(key, out);
                    out.put_slice(value);
                } else {
                    out.put_u8(ACTION_DELETE);
                    out.put_slice(key);
                }
            }
            Self::Batch(batch) => out.put_slice(batch.as_bytes()),
            Self::Transaction(transaction) => out.put_slice(transaction.as_bytes()),
            Self::Increment { key, delta, .. } => {
                out.put_i64(*delta);
                out.put_slice(key);
            }
            Self::DeleteRange {
                count_max,
                first,
                end,
            } => {
                out.put_u32(*count_max);
                put_key(first, out);
                out.put_slice(end);
            }
            Self::Sweep { from, count_max } => {
                out.put_u64(from.millis());
                out.put_u32(*count_max);
            }
            Self::HashAt { bytes_max, from } => {
                out.put_u32(*bytes_max);
                out.put_slice(from);
            }
            Self::RaiseFeatures { version } => out.put_u32(*version),
            Self::Redis { request: body }
            | Self::Access { command: body }
            | Self::Shard { command: body } => out.put_slice(body),
            Self::OpenSession => {}
            Self::CloseSession { session } => out.put_u64(session.get()),
            Self::Announce { directory } => out.put_slice(directory.as_bytes()),
            Self::SetUnixOffset { millis } => out.put_i64(*millis),
            Self::NoteMachine { clock } => clock.encode_into(out),
            Self::SlotRule { change } => change.encode_into(out),
            Self::RaiseRevisionBase { base } => out.put_u64(base.get()),
            Self::BeginEpoch { random } => out.put_slice(random),
            Self::Cancel { slot } => out.put_u16(*slot),
        }
    }

    /// Decodes a command's body. Key and value sizes are not checked: their limits are replicated.
    /// A credential and the flag of a relay are skipped.
    pub fn decode(command: &CommandRef<'a>) -> Result<Self, OperationError> {
        let (_, mut command) = Credential::detach(command).ok_or(OperationError::Body)?;
        command.head.flags &= !CommandHead::NUMBERED;
        Self::decode_bare(&command)
    }

    /// Decodes a command that must not have a credential.
    pub(crate) fn decode_bare(command: &CommandRef<'a>) -> Result<Self, OperationError> {
        let CommandHead { opcode, flags, .. } = command.head;
        match opcode {
            CommandOpcode::PUT => read_put(flags, command.body),
            CommandOpcode::COMPARE_AND_SWAP => read_compare_and_swap(flags, command.body),
            CommandOpcode::INCREMENT => read_increment(flags, command.body),
            CommandOpcode::EXPIRE => match Expiry::split(flags, command.body)? {
                // This would be a no-op.
                (Expiry::Keep, _) => Err(OperationError::Flags { flags }),
                (expiry, key) => Ok(Self::Expire { key, expiry }),
            },
            _ => {
                let operation = Self::decode_plain(opcode, command.body)?;
                if flags == 0 {
                    Ok(operation)
                } else {
                    Err(OperationError::Flags { flags })
                }
            }
        }
    }

    /// Reads the body of a command that has no flags.
    fn decode_plain(opcode: CommandOpcode, body: &'a [u8]) -> Result<Self, OperationError> {
        Ok(match opcode {
            CommandOpcode::DELETE => Self::Delete { key: body },
            CommandOpcode::BATCH => Self::Batch(BatchRef::decode(body)?),
            CommandOpcode::APPEND => read_append(body)?,
            CommandOpcode::DELETE_RANGE => read_delete_range(body)?,
            CommandOpcode::REDIS => Self::Redis { request: body },
            CommandOpcode::ACCESS => Self::Access { command: body },
            CommandOpcode::GET => Self::Get { key: body },
            CommandOpcode::TRANSACTION => Self::Transaction(TransactionRef::decode(body)?),
            CommandOpcode::SWEEP => read_sweep(Deadline::Clock(StampMillis::default()), body)?,
            CommandOpcode::SWEEP_DATES => read_sweep(Deadline::Date(0), body)?,
            CommandOpcode::HASH_AT => read_hash_at(body)?,
            CommandOpcode::RAISE_FEATURES => Self::RaiseFeatures {
                version: u32::from_be_bytes(exactly(body)?),
            },
            CommandOpcode::OPEN_SESSION if body.is_empty() => Self::OpenSession,
            CommandOpcode::OPEN_SESSION => return Err(OperationError::Body),
            CommandOpcode::CLOSE_SESSION => Self::CloseSession {
                session: SessionId::new(u64::from_be_bytes(exactly(body)?)),
            },
            CommandOpcode::CANCEL => Self::Cancel {
                slot: u16::from_be_bytes(exactly(body)?),
            },
            CommandOpcode::ANNOUNCE => Self::Announce {
                directory: DatabaseId::from_bytes(exactly(body)?),
            },
            CommandOpcode::RAISE_REVISION_BASE => Self::RaiseRevisionBase {
                base: Revision::new(u64::from_be_bytes(exactly(body)?)),
            },
            CommandOpcode::BEGIN_EPOCH => Self::BeginEpoch {
                random: exactly(body)?,
            },
            CommandOpcode::SET_UNIX_OFFSET => Self::SetUnixOffset {
                millis: i64::from_be_bytes(exactly(body)?),
            },
            CommandOpcode::NOTE_MACHINE => read_machine(body)?,
            CommandOpcode::SHARD => Self::Shard { command: body },
            CommandOpcode::SLOT_RULE => Self::SlotRule {
                change: RuleChange::decode(body)?,
            },
            _ => return Err(OperationError::Opcode(opcode)),
        })
    }
}

impl From<DecodeError> for OperationError {
    fn from(_: DecodeError) -> Self {
        Self::Body
    }
}

pub(in crate::model) fn put_key(key: &[u8], out: &mut BytesMut) {
    assert!(
        key.len() <= KEY_BYTES_MAX,
        "a key of {} bytes was not refused",
        key.len()
    );
    let key_bytes = u16::try_from(key.len()).expect("the key limit fits a u16");
    out.put_u16(key_bytes);
    out.put_slice(key);
}

/// The body of an operation of `N` bytes.
fn exactly<const N: usize>(body: &[u8]) -> Result<[u8; N], OperationError> {
    body.try_into().map_err(|_| OperationError::Body)
}

fn read_put(flags: u8, body: &[u8]) -> Result<OperationRef<'_>, OperationError> {
    let (expiry, body) = Expiry::split(flags, body)?;
    let mut reader = SliceReader::new(body, "put");
    Ok(OperationRef::Put {
        key: reader.short()?,
        value: reader.take_rest(),
        expiry,
    })
}

fn read_append(body: &[u8]) -> Result<OperationRef<'_>, OperationError> {
    let mut reader = SliceReader::new(body, "append");
    Ok(OperationRef::Append {
        key: reader.short()?,
        value: reader.take_rest(),
    })
}

fn read_compare_and_swap(flags: u8, body: &[u8]) -> Result<OperationRef<'_>, OperationError> {
    let (expiry, body) = Expiry::split(flags, body)?;
    let mut reader = SliceReader::new(body, "cas");
    let condition = condition::read(&mut reader)?;
    let (key, value) = match reader.u8()? {
        ACTION_PUT => (reader.short()?, Some(reader.take_rest())),
        // A delete cannot have an expiry.
        ACTION_DELETE if flags != 0 => return Err(OperationError::Flags { flags }),
        ACTION_DELETE => (reader.take_rest(), None),
        _ => return Err(OperationError::Body),
    };
    Ok(OperationRef::CompareAndSwap {
        key,
        condition,
        value,
        expiry,
    })
}

fn read_increment(flags: u8, body: &[u8]) -> Result<OperationRef<'_>, OperationError> {
    let (expiry, body) = Expiry::split(flags, body)?;
    let mut reader = SliceReader::new(body, "incr");
    Ok(OperationRef::Increment {
        delta: i64::from_be_bytes(reader.array()?),
        key: reader.take_rest(),
        expiry,
    })
}

fn read_machine(body: &[u8]) -> Result<OperationRef<'_>, OperationError> {
    let mut reader = SliceReader::new(body, "machine clock");
    let clock = MachineClock::read(&mut reader)?;
    reader.finish()?;
    Ok(OperationRef::NoteMachine { clock })
}

fn read_sweep(scale: Deadline, body: &[u8]) -> Result<OperationRef<'_>, OperationError> {
    let mut reader = SliceReader::new(body, "sweep");
    let operation = OperationRef::Sweep {
        from: scale.with_millis(reader.u64()?),
        count_max: reader.u32()?,
    };
    reader.finish()?;
    Ok(operation)
}

fn read_hash_at(body: &[u8]) -> Result<OperationRef<'_>, OperationError> {
    let mut reader = SliceReader::new(body, "hash at");
    Ok(OperationRef::HashAt {
        bytes_max: reader.u32()?,
        from: reader.take_rest(),
    })
}

fn read_delete_range(body: &[u8]) -> Result<OperationRef<'_>, OperationError> {
    let mut reader = SliceReader::new(body, "delete range");
    Ok(OperationRef::DeleteRange {
        count_max: reader.u32()?,
        first: reader.short()?,
        end: reader.take_rest(),
    })
}
