//! Request opcodes.

/// The opcodes that this version serves. A reply carries the same byte with the high bit set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Opcode {
    /// Send the value back.
    Echo = 0x01,
    /// Set a key.
    Put = 0x02,
    /// Read a key.
    Get = 0x03,
    /// Remove a key.
    Delete = 0x04,
    /// Read a range of keys in order, by pages.
    Scan = 0x07,
    /// Send the login and protocol version; the first frame of a connection.
    Hello = 0x08,
    /// Write or remove a key if a condition holds.
    Cas = 0x09,
    /// Write and remove several keys atomically.
    Batch = 0x0A,
    /// Compare keys, then run one of two lists of operations atomically.
    Txn = 0x0B,
    /// Set or clear the expiry of a key.
    Expire = 0x0C,
    /// Add to the integer in a key.
    Incr = 0x0D,
    /// Wait for changes to a key or a prefix.
    Watch = 0x0E,
    /// Open or close a session, in which retried writes happen once.
    Session = 0x0F,
    /// Describe the cluster as this node sees it, in JSON.
    Status = 0x10,
    /// Change the membership or transfer leadership.
    Members = 0x11,
    /// Return the most recent slow requests, in JSON.
    SlowLog = 0x12,
    /// Copy the node's data, step by step.
    Backup = 0x13,
    /// Return the node's metrics, in Prometheus text format.
    Metrics = 0x14,
}

impl Opcode {
    /// The bit that a response sets in the opcode of its request.
    pub const RESPONSE_BIT: u8 = 0x80;

    /// The opcode in an error frame about a request whose opcode is not known.
    pub const UNKNOWN: u8 = 0x7F;

    /// Every opcode, in order of its number.
    pub const ALL: [Self; 18] = [
        Self::Echo,
        Self::Put,
        Self::Get,
        Self::Delete,
        Self::Scan,
        Self::Hello,
        Self::Cas,
        Self::Batch,
        Self::Txn,
        Self::Expire,
        Self::Incr,
        Self::Watch,
        Self::Session,
        Self::Status,
        Self::Members,
        Self::SlowLog,
        Self::Backup,
        Self::Metrics,
    ];

    /// The opcode of a request byte, unless this version does not serve it.
    pub const fn from_byte(byte: u8) -> Option<Self> {
        Some(match byte {
            0x01 => Self::Echo,
            0x02 => Self::Put,
            0x03 => Self::Get,
            0x04 => Self::Delete,
            0x07 => Self::Scan,
            0x08 => Self::Hello,
            0x09 => Self::Cas,
            0x0A => Self::Batch,
            0x0B => Self::Txn,
            0x0C => Self::Expire,
            0x0D => Self::Incr,
            0x0E => Self::Watch,
            0x0F => Self::Session,
            0x10 => Self::Status,
            0x11 => Self::Members,
            0x12 => Self::SlowLog,
            0x13 => Self::Backup,
            0x14 => Self::Metrics,
            _ => return None,
        })
    }

    /// The byte of a request.
    pub const fn to_byte(self) -> u8 {
        self as u8
    }

    /// The byte that a reply to a request of byte `request` carries.
    pub const fn response_byte(request: u8) -> u8 {
        match Self::from_byte(request) {
            Some(opcode) => opcode.to_byte() | Self::RESPONSE_BIT,
            None => Self::UNKNOWN | Self::RESPONSE_BIT,
        }
    }

    /// A short stable name for logs and metric labels.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Echo => "echo",
            Self::Put => "put",
            Self::Get => "get",
            Self::Delete => "delete",
            Self::Scan => "scan",
            Self::Hello => "hello",
            Self::Cas => "cas",
            Self::Batch => "batch",
            Self::Txn => "txn",
            Self::Expire => "expire",
            Self::Incr => "incr",
            Self::Watch => "watch",
            Self::Session => "session",
            Self::Status => "status",
            Self::Members => "members",
            Self::SlowLog => "slow_log",
            Self::Backup => "backup",
            Self::Metrics => "metrics",
        }
    }
}
