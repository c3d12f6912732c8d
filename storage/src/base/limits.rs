//! Size limits of keys and batches, and of the count of keyspaces.

/// The longest key. Four times what users may store, for the prefixes and escapes that embedders
/// add.
pub const KEY_BYTES_MAX: usize = 128 * 1024;

/// The largest batch, keys and values of all keyspaces together, and so the largest value. While it is written, its short values are in memory
/// three times. A length below it fits the 32 bits of every durable format.
pub const BATCH_BYTES_MAX: usize = 1 << 30;

/// The most keyspaces in one database. Each file of the write-ahead log begins with 12 bytes per
/// keyspace, which must fit one frame of 1 MiB.
pub const KEYSPACES_MAX: usize = 1 << 16;
