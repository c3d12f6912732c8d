//! Why a request has no normal reply.
//!
//! The ports decide by the [`Effect`] and count by the cause. The text is made last, for a Redis
//! client or with a [`Status`]. Only this module reads such a text, and only one that comes from
//! outside the ports: from a handler, from apply or from another shard.
//!
//! Nodes of different versions read each other's texts, so their beginnings are a format
//! (docs/formats/relay.md).

#[cfg(test)]
mod tests;

use std::fmt;

use bytes::Bytes;
use kelp_redis::{Error, Reply};
use kelp_state::StateError;
use kelp_state::shard::Target;
use kelp_wire::Status;

pub(crate) type Result<T, E = Failure> = std::result::Result<T, E>;

/// What precedes the reason when EXEC itself is refused.
const DISCARDED: &[u8] = b"EXECABORT Transaction discarded because of: ";

/// In a numbered round of the relay, it replaces the `-` of an error that the port has made.
pub(crate) const PORT_ERROR: u8 = b'!';

const EXPIRED_SESSION: &str = "the shard has forgotten the session of the relay; not executed";

const BROKEN_READ: &str = "ERR this node cannot read its storage; try another node";

/// The causes of errors without an effect of their own. The first match decides, and any other
/// error is the client's mistake.
const FINAL_CAUSES: [(&str, Status); 8] = [
    ("OOM too many queued commands", Status::BadRequest),
    ("OOM the request needs more memory", Status::BadRequest),
    ("OOM this node closes", Status::Overloaded),
    ("OOM ", Status::Unavailable),
    (BROKEN_READ, Status::Unavailable),
    ("NOAUTH ", Status::Refused),
    ("NOPERM ", Status::Refused),
    ("WRONGPASS ", Status::Refused),
];

/// The same for the reasons after `TRYAGAIN` and `LOADING`. Any other means `Unavailable`.
const OVERLOAD_REASONS: [&str; 4] = [
    "this node has too many ",
    "this node has no memory ",
    "this node has reached its limit ",
    "this node is busy ",
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) effect: Effect,
    cause: Status,
    text: Bytes,
    form: Form,
}

/// What has become of the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// The error is its reply, and the port does nothing about it.
    Final,
    /// It was not executed, and may succeed a little later or on another node.
    NotExecuted,
    /// It was not executed, because this shard does not serve the target.
    Moved(Target),
    /// It may or may not be executed, or only in part.
    Unknown,
    /// It was executed, but its reply is lost or other shards have not confirmed it.
    Executed,
}

/// What the text lacks to be a Redis error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    Whole,
    WithoutCode,
    /// It is that of a status, which also tells whether the request was executed.
    OfStatus,
}

impl Failure {
    pub(crate) const BROKEN_READ: Self = Self::of(BROKEN_READ).caused_by(Status::Unavailable);
    pub(crate) const NO_LOGIN: Self =
        Self::of("NOAUTH Authentication required.").caused_by(Status::Refused);
    pub(crate) const SYNTAX: Self = Self::of("ERR syntax error");

    /// A mistake of the client. The text begins with its code.
    pub(crate) const fn of(text: &'static str) -> Self {
        Self::whole(Bytes::from_static(text.as_bytes()))
    }

    /// Like [`Failure::of`], with any text.
    pub(crate) fn new(text: impl Into<Bytes>) -> Self {
        Self::whole(text.into())
    }

    /// Blames something else than the client.
    pub(crate) const fn caused_by(mut self, cause: Status) -> Self {
        self.cause = cause;
        self
    }

    pub(crate) fn no_leader(reason: impl Into<Bytes>) -> Self {
        Self::with_reason(Effect::NotExecuted, Status::NoLeader, reason.into())
    }

    pub(crate) fn overloaded(reason: impl Into<Bytes>) -> Self {
        Self::with_reason(Effect::NotExecuted, Status::Overloaded, reason.into())
    }

    pub(crate) fn unavailable(reason: impl Into<Bytes>) -> Self {
        Self::with_reason(Effect::NotExecuted, Status::Unavailable, reason.into())
    }

    pub(crate) fn unknown(reason: impl Into<Bytes>) -> Self {
        Self::with_reason(Effect::Unknown, Status::OutcomeUnknown, reason.into())
    }

    pub(crate) fn executed(reason: impl Into<Bytes>) -> Self {
        Self::with_reason(Effect::Executed, Status::OutcomeUnknown, reason.into())
    }

    /// The failure of a read of the state. It logs a fault of the storage.
    pub(crate) fn of_read(error: &StateError) -> Self {
        if let StateError::Overdue = error {
            return Self::unavailable(error.to_string());
        }
        let error: &(dyn std::error::Error + 'static) = error;
        tracing::error!(error, "a read failed in the storage engine");
        Self::BROKEN_READ
    }

    /// Whether it is that of a read which has met an overdue key.
    pub(crate) fn is_overdue(&self) -> bool {
        *self == Self::of_read(&StateError::Overdue)
    }

    /// The inverse of [`Failure::status`] and [`Failure::status_text`].
    pub(crate) fn with_status(status: Status, text: impl Into<Bytes>) -> Self {
        let effect = match status {
            Status::BadRequest => return Self::parse(&text.into()),
            Status::OutcomeUnknown => Effect::Unknown,
            Status::AnswerLost => Effect::Executed,
            _ if status.is_transient() => Effect::NotExecuted,
            _ => Effect::Final,
        };
        Self {
            form: Form::OfStatus,
            ..Self::with_reason(effect, status, text.into())
        }
    }

    pub(crate) fn expired_session() -> Self {
        Self::unavailable(EXPIRED_SESSION)
    }

    pub(crate) fn malformed_message() -> Self {
        Self::with_status(
            Status::Unsupported,
            "a message of another shard is malformed",
        )
    }

    /// Reads the text of a Redis error from outside the ports.
    pub(crate) fn parse(text: &Bytes) -> Self {
        let after = |code: &[u8]| text.strip_prefix(code).map(|rest| text.slice_ref(rest));
        if let Some(target) = Target::of_error(text) {
            target.into()
        } else if let Some(reason) = after(b"CLUSTERDOWN ") {
            Self::no_leader(reason)
        } else if let Some(reason) = after(b"TRYAGAIN ") {
            Self::of_busy_node(reason)
        } else if let Some(reason) = after(b"LOADING ") {
            Self::of_loading_node(reason).into_loading()
        } else if let Some(reason) = after(b"INDOUBT ") {
            Self::unknown(reason)
        } else if let Some(reason) = after(DISCARDED).filter(|rest| !rest.starts_with(DISCARDED)) {
            Self::whole(text.clone()).caused_by(Self::parse(&reason).cause)
        } else {
            let mut causes = FINAL_CAUSES.into_iter();
            let known = causes.find(|(start, _)| text.starts_with(start.as_bytes()));
            Self::whole(text.clone()).caused_by(known.map_or(Status::BadRequest, |(_, own)| own))
        }
    }

    /// Like [`Failure::parse`], for an encoded reply. `None` if that is no error.
    pub(crate) fn of_reply(reply: &[u8]) -> Option<Self> {
        error_text(reply).map(|text| Self::parse(&text))
    }

    /// Like [`Failure::of_reply`]. A script can return any text and was executed all the same, so
    /// only the errors of the commands that it calls blame something else than the client.
    pub(crate) fn of_script_reply(reply: &[u8]) -> Option<Self> {
        let text = error_text(reply)?;
        let is_oom = text
            .strip_prefix(DISCARDED)
            .unwrap_or(&text)
            .starts_with(b"OOM ");
        let cause = match Self::parse(&text).cause {
            Status::Refused => Status::Refused,
            Status::Unavailable if is_oom => Status::Unavailable,
            _ => Status::BadRequest,
        };
        Some(Self::whole(text).caused_by(cause))
    }

    /// The failure in the reply of another shard, if the relaying node must stop its pipeline too.
    /// `reconnects` is whether that node makes `LOADING` itself.
    pub(crate) fn of_relayed_reply(reply: &[u8], reconnects: bool) -> Option<Self> {
        let text = error_text(reply)?;
        match text.strip_prefix(b"LOADING ") {
            Some(reason) => reconnects.then(|| Self::of_loading_node(text.slice_ref(reason))),
            None => Some(Self::parse(&text)).filter(Self::is_in_doubt),
        }
    }

    /// Whether the client cannot tell what its request has done.
    pub(crate) fn is_in_doubt(&self) -> bool {
        matches!(self.effect, Effect::Unknown | Effect::Executed)
    }

    pub(crate) fn is_expired_session(&self) -> bool {
        self.reason() == EXPIRED_SESSION
    }

    /// Whether it is over a limit, so that smaller steps may succeed.
    pub(crate) fn is_too_large(&self) -> bool {
        self.cause == Status::TooLarge
    }

    /// Whether it was refused for lack of memory or disk space.
    pub(crate) fn is_out_of_memory(&self) -> bool {
        self.text.starts_with(b"OOM ")
    }

    /// Whether a handler has met a key of another type.
    pub(crate) fn is_wrong_type(&self) -> bool {
        self.text.starts_with(b"WRONGTYPE ")
    }

    /// Whether a handler has refused a library of functions, which exists or does not.
    pub(crate) fn is_about_library(&self) -> bool {
        self.text.starts_with(b"ERR Library ")
    }

    /// The label under which the Redis port counts it.
    pub(crate) fn cause(&self) -> Status {
        match self.cause {
            _ if self.is_in_doubt() => Status::OutcomeUnknown,
            cause if cause.is_transient() || cause == Status::Refused => cause,
            _ => Status::BadRequest,
        }
    }

    /// What a Redis that restarts would say instead.
    pub(crate) fn into_loading(self) -> Self {
        Self::new([b"LOADING ", &self.reason()[..]].concat()).caused_by(self.cause)
    }

    /// What a Redis Cluster that cannot serve would say instead. Its clients then read the slots.
    pub(crate) fn into_cluster_down(self) -> Self {
        Self::new([b"CLUSTERDOWN ", &self.reason()[..]].concat()).caused_by(self.cause)
    }

    /// The failure of an EXEC that is refused with this one.
    pub(crate) fn discarding(self) -> Self {
        Self::whole(text_of(Error::Reply(self.resp_error()).discarding())).caused_by(self.cause())
    }

    /// The Redis error, without the `-` of its encoding.
    pub(crate) fn resp_error(&self) -> Bytes {
        let code = match (self.effect, self.cause) {
            _ if self.form == Form::Whole => return self.text.clone(),
            (Effect::NotExecuted, Status::NoLeader) => "CLUSTERDOWN ",
            (Effect::NotExecuted, _) => "TRYAGAIN ",
            (Effect::Unknown | Effect::Executed, _) => "INDOUBT ",
            (_, Status::Refused) => "NOPERM ",
            _ => "ERR ",
        };
        [code.as_bytes(), &self.reason()].concat().into()
    }

    /// The first word of that error, cut to `bytes_max`.
    pub(crate) fn code(&self, bytes_max: usize) -> String {
        let start = self.resp_error().into_iter().take(bytes_max);
        start
            .take_while(|byte| byte.is_ascii_alphanumeric() || *byte == b'_')
            .map(char::from)
            .collect()
    }

    /// That error without its code.
    pub(crate) fn reason(&self) -> Bytes {
        match self.form {
            Form::Whole => {
                let space = self.text.iter().position(|byte| *byte == b' ');
                self.text.slice(space.map_or(0, |at| at + 1)..)
            }
            Form::OfStatus if self.effect == Effect::NotExecuted => {
                [&self.text[..], b"; not executed"].concat().into()
            }
            Form::OfStatus | Form::WithoutCode => self.text.clone(),
        }
    }

    /// Its status on the client port and between shards. `BadRequest` carries a Redis error.
    pub(crate) fn status(&self) -> Status {
        match self.form {
            Form::OfStatus => self.cause,
            Form::Whole | Form::WithoutCode => Status::BadRequest,
        }
    }

    /// The text that goes with that status.
    pub(crate) fn status_text(&self) -> String {
        match self.form {
            Form::OfStatus => String::from_utf8_lossy(&self.text).into_owned(),
            Form::Whole | Form::WithoutCode => self.to_string(),
        }
    }

    const fn whole(text: Bytes) -> Self {
        Self {
            effect: Effect::Final,
            cause: Status::BadRequest,
            text,
            form: Form::Whole,
        }
    }

    fn with_reason(effect: Effect, cause: Status, text: Bytes) -> Self {
        Self {
            effect,
            cause,
            text,
            form: Form::WithoutCode,
        }
    }

    fn of_busy_node(reason: Bytes) -> Self {
        if OVERLOAD_REASONS
            .iter()
            .any(|start| reason.starts_with(start.as_bytes()))
        {
            Self::overloaded(reason)
        } else {
            Self::unavailable(reason)
        }
    }

    fn of_loading_node(reason: Bytes) -> Self {
        if reason.starts_with(b"no leader") {
            Self::no_leader(reason)
        } else {
            Self::of_busy_node(reason)
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&String::from_utf8_lossy(&self.resp_error()))
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::parse(&text_of(error))
    }
}

impl From<Target> for Failure {
    fn from(target: Target) -> Self {
        Self {
            effect: Effect::Moved(target),
            ..Self::new(target.to_string())
        }
    }
}

impl From<Failure> for Reply {
    fn from(failure: Failure) -> Self {
        Self::Error(failure.resp_error())
    }
}

fn text_of(error: Error) -> Bytes {
    match Reply::from(error) {
        Reply::Error(text) => text,
        _ => unreachable!("an error becomes an error reply"),
    }
}

fn error_text(reply: &[u8]) -> Option<Bytes> {
    let line = reply.strip_prefix(b"-")?;
    Some(Bytes::copy_from_slice(
        line.strip_suffix(b"\r\n").unwrap_or(line),
    ))
}
