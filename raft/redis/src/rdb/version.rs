//! The version of a file or payload. Redis and Valkey give the same type numbers different meanings.

/// The first version of Valkey's own.
const VALKEY_FIRST: u16 = 80;
/// The newest version of Redis that RESTORE takes below feature version 23.
const REDIS_8_8: u16 = 14;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Version {
    pub(super) number: u16,
    pub(super) is_valkey: bool,
}

impl Version {
    /// A payload has no name of a server, but Redis has only the numbers below Valkey's.
    pub(super) fn of_payload(number: u16) -> Self {
        Self {
            number,
            is_valkey: number >= VALKEY_FIRST,
        }
    }

    /// Reads the header of a file.
    pub(super) fn of_file(head: &[u8]) -> Option<Self> {
        let head = head.get(..9)?;
        let valkey = head.strip_prefix(b"VALKEY");
        let digits = valkey.or_else(|| head.strip_prefix(b"REDIS"))?;
        Some(Self {
            number: str::from_utf8(digits).ok()?.parse().ok()?,
            is_valkey: valkey.is_some(),
        })
    }

    /// Whether it is from Redis 8.10, Valkey 9.2 or a later server. Other servers use the type
    /// numbers that these added, but in earlier versions.
    pub(super) fn is_recent(self) -> bool {
        self.number
            > if self.is_valkey {
                VALKEY_FIRST
            } else {
                REDIS_8_8
            }
    }

    pub(super) fn is_recent_redis(self) -> bool {
        self.is_recent() && !self.is_valkey
    }
}
