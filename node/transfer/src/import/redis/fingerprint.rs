//! A summary of a key that does not depend on its encoding or on the order of a scan.

use std::hash::{DefaultHasher, Hash, Hasher};

use bytes::Bytes;
use kelp_redis::rdb::Element;
use kelp_redis::{Kind, hyperloglog_registers};

/// How far an expiry time may be off if it was computed from a TTL.
const TOLERANCE_MILLIS: u64 = 5_000;

/// A string is read and summed in pages of this size, because GET refuses the longest ones.
pub(super) const STRING_PAGE_BYTES: usize = 1 << 20;

/// The default is an absent key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Fingerprint {
    pub(super) kind: Option<Kind>,
    pub(super) expires_at: Option<u64>,
    pub(super) is_expiry_estimated: bool,
    pub(super) count: u64,
    /// The earliest expiry time of a field.
    field_expires_at: Option<u64>,
    /// Whether the server cannot say when fields expire.
    pub(super) are_field_expiries_unknown: bool,
    /// Sums of hashes.
    contents: u64,
    field_expiries: u64,
    groups: u64,
}

impl Fingerprint {
    /// Adds an element of a snapshot. `owner` keeps the current group and consumer.
    pub(super) fn add_element(&mut self, kind: Kind, element: &Element, owner: &mut [Bytes; 2]) {
        self.kind = Some(kind);
        match element {
            Element::Plain(text) if kind == Kind::String => {
                for page in text.chunks(STRING_PAGE_BYTES) {
                    self.add_string_page(page);
                }
            }
            Element::Plain(text) => self.add(text, &[]),
            Element::Scored(member, score) => self.add_scored(member, *score),
            Element::Field(name, value, expiry) => {
                self.add(name, std::slice::from_ref(value));
                if let Some(time) = expiry {
                    self.add_field_expiry(name, *time);
                }
            }
            Element::Entry(id, fields) => self.add(id.to_string().as_bytes(), fields),
            Element::Counters { last_id, .. } => {
                self.add_position(last_id.to_string().as_bytes(), &[]);
            }
            Element::Group { name, last_id, .. } => {
                owner[0] = name.clone();
                self.add_position(last_id.to_string().as_bytes(), &owner[..1]);
            }
            Element::Consumer { name, .. } => owner[1] = name.clone(),
            Element::Pending(entry) => self.add_position(entry.id.to_string().as_bytes(), owner),
            // No command lists them.
            Element::Idempotence { .. } | Element::Message(_) => {}
        }
    }

    pub(super) fn add(&mut self, name: &[u8], values: &[Bytes]) {
        let index = matches!(self.kind, Some(Kind::List | Kind::String)).then_some(self.count);
        self.contents = self.contents.wrapping_add(hash((index, name, values)));
        self.count += 1;
    }

    /// Adds the next page of a string. An empty one is behind its end.
    pub(super) fn add_string_page(&mut self, page: &[u8]) {
        if !page.is_empty() {
            self.add(hyperloglog_registers(page).as_deref().unwrap_or(page), &[]);
        }
    }

    pub(super) fn add_scored(&mut self, member: &[u8], score: f64) {
        // The addition turns -0 into 0, as some encodings of Redis do.
        self.add(
            member,
            &[Bytes::copy_from_slice(&(score + 0.0).to_be_bytes())],
        );
    }

    pub(super) fn add_field_expiry(&mut self, name: &[u8], time: u64) {
        self.field_expiries = self.field_expiries.wrapping_add(hash((name, time)));
        self.field_expires_at = Some(self.field_expires_at.map_or(time, |first| first.min(time)));
    }

    /// Adds the last id of a stream or a group, or a pending id of a group and consumer.
    pub(super) fn add_position(&mut self, id: &[u8], owner: &[Bytes]) {
        self.groups = self.groups.wrapping_add(hash((id, owner)));
    }

    /// Whether the key or one of its fields expires by this time.
    pub(super) fn expires_by(&self, time: u64) -> bool {
        [self.expires_at, self.field_expires_at]
            .iter()
            .flatten()
            .any(|expiry| *expiry <= time)
    }

    /// How a copy differs from this source.
    pub(super) fn difference(&self, copy: &Self) -> Option<&'static str> {
        let is_expiry_equal = match (self.expires_at, copy.expires_at) {
            (Some(one), Some(other)) if self.is_expiry_estimated => {
                one.abs_diff(other) <= TOLERANCE_MILLIS
            }
            (one, other) => one == other,
        };
        Some(match (self.kind, copy.kind) {
            (None, None) => return None,
            (Some(_), None) => "it is missing in Kelp",
            (None, Some(_)) => "it is missing in the source",
            (one, other) if one != other => "the type differs",
            _ if self.count != copy.count && self.kind != Some(Kind::String) => {
                "the number of elements differs"
            }
            _ if self.contents != copy.contents => "the value differs",
            _ if self.field_expiries != copy.field_expiries && !self.are_field_expiries_unknown => {
                "the TTL of a field differs"
            }
            _ if self.groups != copy.groups => {
                "the last id, the consumer groups or the pending entries differ"
            }
            _ if !is_expiry_equal => "the TTL differs",
            _ => return None,
        })
    }
}

pub(super) fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
