//! The replicated decisions about CAs and certificates. The node combines them with its files.

use std::collections::BTreeMap;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

/// The most CAs that were ever trusted or distrusted: a replacement each year for decades.
pub(crate) const AUTHORITIES_MAX: usize = 64;

/// The most revoked certificates that have not expired. Each change copies the list in memory.
pub(crate) const REVOCATIONS_MAX: usize = 10_000;

/// The CAs and revocations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Trust {
    /// The CAs in the order in which they were first named.
    pub authorities: Vec<Authority>,
    /// The revoked certificates.
    pub revoked: BTreeMap<SerialId, Revocation>,
}

/// A CA that an operator has trusted or distrusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authority {
    /// Its certificate in DER; below 64 KiB.
    pub certificate: Bytes,
    /// False if it is refused even where a file lists it.
    pub is_trusted: bool,
}

/// A revoked certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revocation {
    /// Its serial number, big endian; below 64 KiB.
    pub serial: Bytes,
    /// When it expires, in Unix milliseconds; `u64::MAX` if that is not known. A later revocation
    /// drops the entry once that has passed.
    pub not_after: u64,
}

/// The hash of a serial number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SerialId(pub(super) u64);

impl SerialId {
    /// The id of a big-endian serial number. Leading zero bytes, which DER may add, do not count.
    pub fn of(serial: &[u8]) -> Self {
        let zeros = serial.iter().take_while(|byte| **byte == 0).count();
        Self(xxh3_64(&serial[zeros..]))
    }
}
