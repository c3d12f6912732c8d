//! Positions: byte strings that sort like (score, member).
//!
//! A position is an encoded score followed by a short name. The bound of a range is a position too,
//! though no member may be there.

use bytes::Bytes;

use crate::collection::members::short_name;
use crate::layout::{StackKey, copied, join};
use crate::{Error, Result, Span};

/// The length of an encoded score. No position is shorter.
pub(super) const SCORE_BYTES: usize = 8;
const SIGN: u64 = 1 << 63;

/// The positions of all members.
pub(super) const ALL: Span =
    Bytes::from_static(&[0; SCORE_BYTES])..Bytes::from_static(&[0xFF; SCORE_BYTES]);
/// A range without members.
pub(super) const NONE: Span =
    Bytes::from_static(&[0; SCORE_BYTES])..Bytes::from_static(&[0; SCORE_BYTES]);

/// The position of a member.
pub(super) fn of(name: &[u8], score: f64) -> Bytes {
    copied(&on_stack(name, score))
}

/// Like `of`, without an allocation.
#[inline]
pub(super) fn on_stack(name: &[u8], score: f64) -> StackKey {
    StackKey::of_two(&encode_score(score), &short_name(name))
}

/// A score as it is stored.
pub(super) fn encode_score(score: f64) -> [u8; SCORE_BYTES] {
    ordered(score).to_be_bytes()
}

/// The smallest byte string above `position`.
pub(super) fn after(position: &[u8]) -> Bytes {
    join(&[position, &[0]])
}

/// The encoded score, which is also the lowest position with this score.
pub(crate) fn before_score(score: f64) -> Bytes {
    join(&[&encode_score(score)])
}

/// The lowest position with a higher score.
pub(super) fn after_score(score: f64) -> Bytes {
    join(&[&ordered(score).saturating_add(1).to_be_bytes()])
}

/// The score at the start of a position.
pub(crate) fn score_of(position: &[u8]) -> Result<f64> {
    let bits = u64::from_be_bytes(*position.first_chunk().ok_or(Error::Corrupt("score"))?);
    Ok(f64::from_bits(if bits & SIGN == 0 {
        !bits
    } else {
        bits ^ SIGN
    }))
}

/// Checks the length of a stored position.
pub(super) fn checked(position: Bytes) -> Result<Bytes> {
    score_of(&position).map(|_| position)
}

/// A number that sorts like the score. Both zeros give the same one.
pub(super) fn ordered(score: f64) -> u64 {
    if score < 0.0 {
        !score.to_bits()
    } else {
        score.to_bits() | SIGN
    }
}
