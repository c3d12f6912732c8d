//! What a lane keeps of a request until its outcome.

use bytes::Bytes;
use kelp_seams::Monotonic;

use super::Footprint;

/// A write that was passed to the proposer.
pub(super) struct Submitted<M> {
    pub(super) mark: M,
    pub(super) footprint: Footprint,
}

pub(super) struct Write<M> {
    pub(super) mark: M,
    pub(super) footprint: Footprint,
    pub(super) command: Bytes,
    pub(super) deadline: Monotonic,
}

pub(super) struct ReadJob<M, R> {
    pub(super) mark: M,
    pub(super) footprint: Footprint,
    /// Whether it must use a ReadIndex round instead of piggybacking.
    pub(super) needs_round: bool,
    pub(super) read: R,
    pub(super) deadline: Monotonic,
    /// Set only by [`super::PiggybackedReads`].
    pub(super) is_refused: bool,
}

impl<M, R> ReadJob<M, R> {
    pub(super) fn new(mark: M, footprint: Footprint, deadline: Monotonic, read: R) -> Self {
        Self {
            mark,
            footprint,
            needs_round: false,
            read,
            deadline,
            is_refused: false,
        }
    }
}

pub(super) enum Held<M, R> {
    Write(Write<M>),
    Read(ReadJob<M, R>),
}
