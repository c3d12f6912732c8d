//! Requests including those that need the hello feature [`FEATURE_REDIS`](crate::FEATURE_REDIS).
//!
//! They are a type of their own because [`Request`] is exhaustive. On the wire each is an existing
//! opcode with one more option, which a node without the feature refuses.

use std::time::Duration;

use super::{Request, Scan, Watch};
use crate::{Opcode, RedisCommands, Session, SessionToken, WriteOptions};

/// Any request of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ExtendedRequest<'a> {
    /// A request that every node serves.
    Plain(Request<'a>),
    /// A scan that also lists collections.
    TypedScan(Scan<'a>),
    /// A watch that names the type of a changed collection.
    TypedWatch(Watch<'a>),
    /// Executes Redis commands atomically. The reply's value is RESP2.
    Redis {
        /// Number of the logical database.
        database: u8,
        /// The commands.
        commands: RedisCommands<'a>,
        /// Further options.
        options: WriteOptions,
    },
}

impl<'a> ExtendedRequest<'a> {
    /// The equivalent for a node that has no collections, if there is one.
    pub fn plain(&self) -> Option<Request<'a>> {
        match *self {
            Self::Plain(request) => Some(request),
            Self::TypedScan(scan) => Some(Request::Scan(scan)),
            Self::TypedWatch(watch) => Some(Request::Watch(watch)),
            Self::Redis { .. } => None,
        }
    }

    /// The opcode of this request.
    pub fn opcode(&self) -> Opcode {
        self.plain().map_or(Opcode::Txn, |plain| plain.opcode())
    }

    /// As [`Request::is_write`]. Only a node knows whether Redis commands write.
    pub fn is_write(&self) -> bool {
        self.plain().is_none_or(|plain| plain.is_write())
    }

    /// As [`Request::takes_session`].
    pub fn takes_session(&self) -> bool {
        self.plain().is_none_or(|plain| plain.takes_session())
    }

    /// As [`Request::with_deadline`].
    #[must_use]
    pub fn with_deadline(mut self, deadline: Duration) -> Self {
        match &mut self {
            Self::Plain(request) => *request = request.with_deadline(deadline),
            Self::TypedScan(scan) => scan.options.deadline = Some(deadline),
            Self::TypedWatch(watch) => watch.deadline = Some(deadline),
            Self::Redis { options, .. } => options.deadline = Some(deadline),
        }
        self
    }

    /// As [`Request::with_token`].
    #[must_use]
    pub fn with_token(mut self, token: SessionToken) -> Self {
        match &mut self {
            Self::Plain(request) => *request = request.with_token(token),
            Self::TypedScan(scan) => scan.options.add_token(token),
            Self::TypedWatch(_) | Self::Redis { .. } => {}
        }
        self
    }

    /// As [`Request::in_session`].
    #[must_use]
    pub fn in_session(mut self, session: Session) -> Self {
        match &mut self {
            Self::Plain(request) => *request = request.in_session(session),
            Self::Redis { options, .. } => options.session = Some(session),
            Self::TypedScan(_) | Self::TypedWatch(_) => {}
        }
        self
    }
}
