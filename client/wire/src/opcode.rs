//! Request opcodes.

use crate::byte_enum::byte_enum;

byte_enum! {
    /// The opcodes that this version serves. A reply carries the same byte with the high bit set.
    Opcode[18] {
        /// Send the value back.
        Echo = 0x01, "echo";
        /// Set a key.
        Put = 0x02, "put";
        /// Read a key.
        Get = 0x03, "get";
        /// Remove a key.
        Delete = 0x04, "delete";
        /// Read a range of keys in order, by pages.
        Scan = 0x07, "scan";
        /// Send the login and protocol version; the first frame of a connection.
        Hello = 0x08, "hello";
        /// Write or remove a key if a condition holds.
        Cas = 0x09, "cas";
        /// Write and remove several keys atomically.
        Batch = 0x0A, "batch";
        /// Compare keys, then run one of two lists of operations atomically.
        Txn = 0x0B, "txn";
        /// Set or clear the expiry of a key.
        Expire = 0x0C, "expire";
        /// Add to the integer in a key.
        Incr = 0x0D, "incr";
        /// Wait for changes to a key or a prefix.
        Watch = 0x0E, "watch";
        /// Open or close a session, in which retried writes happen once.
        Session = 0x0F, "session";
        /// Describe the cluster as this node sees it, in JSON.
        Status = 0x10, "status";
        /// Change the membership or transfer leadership.
        Members = 0x11, "members";
        /// Return the most recent slow requests, in JSON.
        SlowLog = 0x12, "slow_log";
        /// Copy the node's data, step by step.
        Backup = 0x13, "backup";
        /// Return the node's metrics, in Prometheus text format.
        Metrics = 0x14, "metrics";
    }
}

impl Opcode {
    /// The bit that a response sets in the opcode of its request.
    pub const RESPONSE_BIT: u8 = 0x80;

    /// The opcode in an error frame about a request whose opcode is not known.
    pub const UNKNOWN: u8 = 0x7F;

    /// The byte that a reply to a request of byte `request` carries.
    pub const fn response_byte(request: u8) -> u8 {
        match Self::from_byte(request) {
            Some(opcode) => opcode.to_byte() | Self::RESPONSE_BIT,
            None => Self::UNKNOWN | Self::RESPONSE_BIT,
        }
    }
}
