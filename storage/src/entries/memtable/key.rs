//! The order of a memtable: user key ascending, then newest version first.
//!
//! Comparisons start with the first eight bytes of the user key, cached as a big-endian number.
//! Short keys are inline in the list node, which makes inserts and lookups a quarter faster when
//! many keys share a prefix. Lookups borrow their key through [`VersionedKey`] and do not allocate.

use std::borrow::Borrow;
use std::cmp::Ordering;

use bytes::{Bytes, BytesMut};

use crate::entries::internal_key::Trailer;
use crate::entries::key_merge::prefix;

/// The longest inline key: with its length, it takes the space of a longer key's handle.
pub(super) const INLINE_BYTES_MAX: usize = 38;

/// The key of a list entry.
#[derive(Debug)]
pub(super) struct MemKey {
    prefix: u64,
    user_key: UserKey,
    trailer: Trailer,
}

/// A user key, inline if it is short.
#[derive(Clone, Debug)]
pub(super) enum UserKey {
    Inline {
        length: u8,
        bytes: [u8; INLINE_BYTES_MAX],
    },
    Shared(Bytes),
}

const _: () = assert!(
    size_of::<UserKey>() == size_of::<Bytes>() + size_of::<usize>(),
    "short keys take no more room than long ones"
);

impl UserKey {
    pub(super) fn new(user_key: Bytes) -> Self {
        match u8::try_from(user_key.len()) {
            Ok(length) if user_key.len() <= INLINE_BYTES_MAX => {
                let mut bytes = [0; INLINE_BYTES_MAX];
                bytes[..user_key.len()].copy_from_slice(&user_key);
                Self::Inline { length, bytes }
            }
            _ => Self::Shared(user_key),
        }
    }

    #[inline]
    pub(super) fn as_slice(&self) -> &[u8] {
        match self {
            Self::Inline { length, bytes } => &bytes[..usize::from(*length)],
            Self::Shared(bytes) => bytes,
        }
    }
}

impl MemKey {
    /// The key of one version of `user_key`.
    pub(super) fn new(user_key: UserKey, trailer: Trailer) -> Self {
        Self {
            prefix: prefix(user_key.as_slice()),
            user_key,
            trailer,
        }
    }

    pub(super) fn user_key(&self) -> &[u8] {
        self.user_key.as_slice()
    }

    /// The owned user key. An inline key is copied into the shared `buffer`.
    pub(super) fn to_user_key(&self, buffer: &mut BytesMut) -> Bytes {
        match &self.user_key {
            UserKey::Inline { .. } => {
                buffer.extend_from_slice(self.user_key());
                buffer.split().freeze()
            }
            UserKey::Shared(bytes) => bytes.clone(),
        }
    }

    /// Sequence number and kind.
    pub(super) fn trailer(&self) -> Trailer {
        self.trailer
    }

    /// Whether this is a version of `user_key`.
    pub(super) fn has_user_key(&self, user_key: &[u8]) -> bool {
        self.user_key() == user_key
    }
}

/// A borrowed search key.
pub(super) struct Probe<'a> {
    prefix: u64,
    user_key: &'a [u8],
    trailer: Trailer,
}

impl<'a> Probe<'a> {
    pub(super) fn new(user_key: &'a [u8], trailer: Trailer) -> Self {
        Self {
            prefix: prefix(user_key),
            user_key,
            trailer,
        }
    }

    /// The form in which the list compares it with its entries.
    pub(super) fn as_dyn(&self) -> &(dyn VersionedKey + 'a) {
        self
    }
}

/// The common view of owned and borrowed keys.
pub(super) trait VersionedKey {
    /// The parts that are compared.
    fn parts(&self) -> (u64, &[u8], Trailer);
}

impl VersionedKey for MemKey {
    fn parts(&self) -> (u64, &[u8], Trailer) {
        (self.prefix, self.user_key(), self.trailer)
    }
}

impl VersionedKey for Probe<'_> {
    fn parts(&self) -> (u64, &[u8], Trailer) {
        (self.prefix, self.user_key, self.trailer)
    }
}

impl<'a> Borrow<dyn VersionedKey + 'a> for MemKey {
    fn borrow(&self) -> &(dyn VersionedKey + 'a) {
        self
    }
}

impl Ord for dyn VersionedKey + '_ {
    fn cmp(&self, other: &Self) -> Ordering {
        compare(self.parts(), other.parts())
    }
}

impl PartialOrd for dyn VersionedKey + '_ {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for dyn VersionedKey + '_ {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for dyn VersionedKey + '_ {}

impl Ord for MemKey {
    fn cmp(&self, other: &Self) -> Ordering {
        compare(self.parts(), other.parts())
    }
}

impl PartialOrd for MemKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for MemKey {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for MemKey {}

#[inline]
fn compare(left: (u64, &[u8], Trailer), right: (u64, &[u8], Trailer)) -> Ordering {
    left.0
        .cmp(&right.0)
        .then_with(|| left.1.cmp(right.1))
        .then_with(|| right.2.cmp(&left.2))
}
