//! Size limits of keys and batches.

/// The longest key. Four times what users may store, for the prefixes and escapes that embedders
/// add.
pub const KEY_BYTES_MAX: usize = 128 * 1024;

/// The largest batch, keys and values of all keyspaces together, and so the largest value. While it is written, it is in memory three
/// times. A length below it fits the 32 bits of every durable format.
pub const BATCH_BYTES_MAX: usize = 1 << 30;
