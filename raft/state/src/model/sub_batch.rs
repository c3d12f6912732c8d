//! A numbered group of commands from one node, executed exactly once.
//!
//! A node numbers its sub-batches 1, 2, 3 ... within one boot. It may send one again, unchanged,
//! after a broken link or a change of leader; apply executes each of them once. The commands are
//! encoded when they arrive and only copied after that.

use bytes::{BufMut, Bytes, BytesMut};

use super::Boot;
use super::codec::{DecodeError, SliceReader, length_u32, shared};
use super::command::{Command, Commands};
use super::ids::{BatchNumber, NodeId};
use super::limits::{
    COMMAND_BYTES_MAX, COMMAND_HEAD_BYTES_MIN, ENTRY_BYTES_TARGET, ENTRY_COMMANDS_MAX,
    LARGE_COMMAND_BYTES_MAX,
};

/// Node, boot, batch, floor, count and length.
pub(crate) const SUB_BATCH_HEAD_BYTES: usize = 2 + 8 + 8 + 8 + 4 + 4;

/// Identifies a sub-batch; never reused within a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SubBatchId {
    /// The node that received the commands.
    pub node: NodeId,
    /// That node's boot.
    pub boot: Boot,
    /// The number within the boot.
    pub batch: BatchNumber,
}

/// A group of commands that one node sends together.
///
/// Invariants:
/// - `command_count` is the number of commands in `commands`, which
///   [`check_commands`](Self::check_commands) checks.
///   Test: `sub_batch_with_a_wrong_count_fails_validation`.
/// - It has at most `ENTRY_COMMANDS_MAX` commands and [`LARGE_COMMAND_BYTES_MAX`] bytes of them,
///   which decoding checks. Test: `a_sub_batch_or_an_entry_over_its_limits_is_refused`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubBatch {
    /// Its id.
    pub id: SubBatchId,
    /// The lowest batch whose answer the node still waits for; results below it may be dropped.
    pub floor: BatchNumber,
    /// The number of commands.
    pub command_count: u32,
    /// The encoded commands, one after the other.
    pub commands: Bytes,
}

impl SubBatch {
    /// Bytes of the encoded sub-batch.
    pub fn encoded_bytes(&self) -> usize {
        SUB_BATCH_HEAD_BYTES + self.commands.len()
    }

    /// Appends the encoded sub-batch to `out`: a head and a copy of the commands.
    pub fn encode_into(&self, out: &mut BytesMut) {
        out.reserve(self.encoded_bytes());
        out.put_u16(self.id.node.get());
        out.put_u64(self.id.boot.get());
        out.put_u64(self.id.batch.get());
        out.put_u64(self.floor.get());
        out.put_u32(self.command_count);
        out.put_u32(length_u32(self.commands.len()));
        out.put_slice(&self.commands);
    }

    /// The encoded sub-batch.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(self.encoded_bytes());
        self.encode_into(&mut out);
        out.freeze()
    }

    /// Decodes all of `bytes`. The commands share its memory and are not parsed.
    pub fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
        let mut reader = SliceReader::new(bytes, "sub-batch");
        let sub_batch = Self::read(&mut reader, bytes)?;
        reader.finish()?;
        Ok(sub_batch)
    }

    pub(crate) fn read(reader: &mut SliceReader<'_>, source: &Bytes) -> Result<Self, DecodeError> {
        let node = NodeId::new(reader.u16()?);
        let boot = Boot::new(reader.u64()?);
        let batch = BatchNumber::new(reader.u64()?);
        let floor = BatchNumber::new(reader.u64()?);
        let command_count = reader.u32()?;
        let commands_bytes = reader.length()?;
        let commands = reader.take(commands_bytes)?;
        let count = usize::try_from(command_count).map_err(|_| reader.malformed())?;
        let fits = count <= ENTRY_COMMANDS_MAX
            && count <= commands_bytes / COMMAND_HEAD_BYTES_MIN
            && commands_bytes <= LARGE_COMMAND_BYTES_MAX;
        if !fits || batch < BatchNumber::FIRST {
            return Err(reader.malformed());
        }
        let id = SubBatchId { node, boot, batch };
        Ok(Self {
            id,
            floor,
            command_count,
            commands: shared(source, commands),
        })
    }

    /// The commands, read one by one.
    pub fn commands(&self) -> Commands<'_> {
        Commands::new(&self.commands)
    }

    /// Checks that the commands are well formed and as many as the head says.
    ///
    /// The proposer checks every forwarded sub-batch. Apply would refuse bad commands, but a
    /// correct node never sends them.
    pub fn check_commands(&self) -> Result<(), DecodeError> {
        let mut count = 0_u32;
        for command in self.commands() {
            command?;
            count += 1;
        }
        if count == self.command_count {
            Ok(())
        } else {
            Err(DecodeError::malformed("sub-batch"))
        }
    }
}

/// Why a command was not appended to a sub-batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    /// The command is over [`COMMAND_BYTES_MAX`] and fits nowhere.
    #[error("a command of {bytes} bytes is over the limit of {COMMAND_BYTES_MAX}")]
    CommandTooLarge {
        /// Bytes of the encoded command.
        bytes: usize,
    },
    /// The sub-batch has reached its target size: send it and append to the next one.
    #[error("the sub-batch is full")]
    Full,
}

/// Collects commands until they are sent.
#[derive(Debug, Default)]
pub struct SubBatchBuilder {
    commands: BytesMut,
    command_count: u32,
}

impl SubBatchBuilder {
    /// An empty sub-batch.
    pub fn new() -> Self {
        Self::default()
    }

    /// Appends a command and returns its position, which is also the position of its reply.
    pub fn append(&mut self, command: &Command) -> Result<usize, AppendError> {
        let position = self.admit(command.encoded_bytes())?;
        command.encode_into(&mut self.commands);
        Ok(position)
    }

    /// Takes the collected commands as a sub-batch named `id` and starts an empty one.
    pub fn take(&mut self, id: SubBatchId, floor: BatchNumber) -> SubBatch {
        SubBatch {
            id,
            floor,
            command_count: std::mem::take(&mut self.command_count),
            commands: std::mem::take(&mut self.commands).freeze(),
        }
    }

    /// Checks that a command of `bytes` fits, and assigns it the next position.
    fn admit(&mut self, bytes: usize) -> Result<usize, AppendError> {
        if bytes > COMMAND_BYTES_MAX {
            return Err(AppendError::CommandTooLarge { bytes });
        }
        let position = usize::try_from(self.command_count).expect("a u32 fits a usize");
        let over_target = self.commands.len() + bytes > ENTRY_BYTES_TARGET;
        if position == ENTRY_COMMANDS_MAX || (over_target && position > 0) {
            return Err(AppendError::Full);
        }
        self.command_count += 1;
        Ok(position)
    }
}
