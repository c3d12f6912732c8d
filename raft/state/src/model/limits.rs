//! Size limits that are part of the formats and thus equal on all replicas.
//!
//! The key and value limits are defaults: a limits record in the replicated state replaces them, so
//! that apply never asks local configuration.

/// Longest user key: fits the `u16` of the command body, and the engine's 128 KiB with every key
/// prefix around it.
pub const KEY_BYTES_MAX: usize = 32 << 10;

/// Longest value below feature version 12: one command stays below [`COMMAND_BYTES_MAX`] with its longest key.
pub const VALUE_BYTES_MAX: usize = 8 << 20;

/// Longest encoded command below feature version 12: the longest value plus a key, a head and an expected value's digest.
pub const COMMAND_BYTES_MAX: usize = 9 << 20;

/// Longest value from feature version 12.
pub const LARGE_VALUE_BYTES_MAX: usize = kelp_wire::LARGE_VALUE_BYTES_MAX;

/// Longest encoded command from feature version 12: two of the longest values with their keys.
pub const LARGE_COMMAND_BYTES_MAX: usize = 2 * LARGE_VALUE_BYTES_MAX + (1 << 20);

/// Longest encoded entry from feature version 12, and the limit of the decoders.
pub const LARGE_ENTRY_BYTES_MAX: usize = LARGE_COMMAND_BYTES_MAX + (64 << 10);

/// Size at which a batch of commands stops growing: large enough that one fsync is shared by
/// thousands of commands, small enough that an entry is sent and applied within a few milliseconds.
pub(crate) const ENTRY_BYTES_TARGET: usize = 1 << 20;

/// Most commands in one entry: the position of a command is the low 16 bits of its revision.
pub(crate) const ENTRY_COMMANDS_MAX: usize = 1 << 16;

/// Most keys per range delete: a few milliseconds of work, so later commands are not held up.
pub(crate) const DELETE_RANGE_KEYS_MAX: usize = 10_000;

/// Bytes of keys after which a command stops removing a range: as much as an entry usually writes.
pub(crate) const DELETE_RANGE_BYTES_MAX: usize = 1 << 20;

/// Most comparisons, and most operations of either list, of a transaction: all are executed at once,
/// and each may read the disk while the entries behind it wait.
pub(super) const TRANSACTION_OPERATIONS_MAX: usize = 1_024;

/// Most keys that one operation of a transaction removes from a range.
pub const TRANSACTION_RANGE_KEYS_MAX: u32 = 1_000;

/// Most index entries per sweep. Each may need a disk read, which delays later commands.
pub const SWEEP_KEYS_MAX: u32 = 1_000;

/// What the reply of a transaction may have besides the longest value: the result headers.
pub(crate) const TRANSACTION_HEADERS_BYTES_MAX: usize = 32 << 10;

/// Limits an entry's work beyond its own size: bytes copied by appends, keys visited by range
/// deletes. Without it a small entry could cause unbounded writes on every replica. It allows
/// appends to eight values of the maximum size.
pub(crate) const ENTRY_WORK_MAX: usize = 64 << 20;

/// Most client sessions (about 10 MB per node); beyond it the least recently used is evicted.
pub(crate) const SESSIONS_MAX: usize = 100_000;

/// How far a session may run ahead of its oldest unanswered command; that many replies are kept.
pub(crate) const SESSION_WINDOW: u64 = 1_024;

/// Longest value that is kept with the reply to a command of a session.
pub(crate) const SESSION_REPLY_BYTES_MAX: usize = 4 << 10;

/// Most bytes of long values that are kept for one session.
pub(crate) const SESSION_LONG_BYTES_MAX: u32 = 256 << 10;

/// Longest encoded entry below feature version 12: one command of the maximum size plus headers.
pub const ENTRY_BYTES_MAX: usize = COMMAND_BYTES_MAX + (64 << 10);

/// Longest head of an encoded command: opcode, database, flags, body length and identity.
pub const COMMAND_HEAD_BYTES_MAX: usize = COMMAND_HEAD_BYTES_MIN + COMMAND_IDENTITY_BYTES;

/// Head of a command that carries no client identity.
pub(crate) const COMMAND_HEAD_BYTES_MIN: usize = 7;

/// Session, sequence and floor.
pub(crate) const COMMAND_IDENTITY_BYTES: usize = 24;

const _: () = assert!(
    KEY_BYTES_MAX + VALUE_BYTES_MAX + COMMAND_HEAD_BYTES_MAX + 2 <= COMMAND_BYTES_MAX,
    "the largest put is a legal command"
);
const _: () = assert!(KEY_BYTES_MAX <= u16::MAX as usize, "a key length is a u16");
const _: () = assert!(
    ENTRY_BYTES_MAX <= 15 << 20,
    "an entry fits a write-ahead-log frame of 16 MiB"
);
