//! What a request has done besides its reply, and the [`Outcome`] that reports both.

use std::time::Duration;

use bytes::Bytes;

use crate::acl::{Denial, ScriptRefusal};
use crate::layout::HEAD_BYTES;
use crate::stored::{Body, Stored};
use crate::{Ending, Error, Event, Kind, Overlay, Reply, Result, Value};

/// The effects of the running request. An abort takes all of them back, together with its writes.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub(crate) struct Effects {
    pub(super) events: Vec<Event>,
    pub(super) blocked: Option<Blocked>,
    /// Whether it wrote a row that a read view must not drop.
    pub(super) has_written: bool,
    pub(crate) has_changed_data: bool,
    /// Whether it returns popped elements. A refusal would lose them.
    pub(crate) is_put_back: bool,
    pub(crate) has_script_flushed: bool,
    pub(super) endings: Vec<Ending>,
}

impl Effects {
    /// Adds an event for each record that the request has written.
    pub(super) fn add_changes(&mut self, overlay: &Overlay) -> Result<()> {
        for (key, record) in overlay.written_records() {
            self.events.push(Event::Changed {
                value: record.cloned().map(changed_value).transpose()?,
                database: key[1],
                key: key.slice(2..),
            });
        }
        Ok(())
    }
}

/// Whether an outcome has an event for each written record.
#[derive(Clone, Copy)]
pub(super) enum ChangeEvents {
    Listed,
    Omitted,
}

/// Fails if the request has written a record without a head, which it has copied from a damaged one.
pub(super) fn check_records(overlay: &Overlay) -> Result<()> {
    let mut records = overlay.written_records().filter_map(|(_, record)| record);
    if records.any(|record| record.len() < HEAD_BYTES) {
        return Err(Error::Corrupt("record"));
    }
    Ok(())
}

fn changed_value(record: Bytes) -> Result<Value> {
    let mut stored = Stored::decode(record)?;
    let body = match &mut stored.body {
        Body::Whole(body) => std::mem::take(body),
        Body::Segments(_) => Bytes::new(),
    };
    Ok(stored.with_body(body))
}

/// The result of a request.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub struct Outcome {
    /// The reply. For a blocked command it is the reply after a timeout.
    pub reply: Reply,
    /// Its effects, in order.
    pub events: Vec<Event>,
    /// Set if a blocking command has nothing to return yet.
    pub blocked: Option<Blocked>,
    /// The work that was charged.
    pub work: u64,
    /// Whether it changed a key or published a message.
    pub has_changed_data: bool,
    /// Whether it wrote anything at all. A result from a read view is then not valid. Also set if a
    /// trial had written when it exceeded a lowered budget.
    pub needs_log: bool,
    /// Whether it read something that expires between `clock` and `asked_at`.
    pub saw_overdue: bool,
    /// Whether it exceeded its budget. The reply is then an error, and nothing was changed.
    pub is_over_budget: bool,
    /// The right that its user lacks. The reply is then an error, and nothing was executed.
    pub denial: Option<Denial>,
    /// The first commands that its scripts have called without the right.
    pub script_refusals: Vec<ScriptRefusal>,
    /// Whether a script has emptied or exchanged databases, which no port can see in advance.
    pub has_script_flushed: bool,
    /// How it has ended the contents of keys, in order. It is empty on a read view.
    pub endings: Vec<Ending>,
}

/// What a blocking command waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blocked {
    /// It is tried again when one of these keys changes and is of `kind`.
    pub keys: Vec<Bytes>,
    /// The type that it reads.
    pub kind: Kind,
    /// Whether it is also tried again when a key is removed or gets another type.
    pub wakes_on_removal: bool,
    /// How long it waits at most.
    pub timeout: Option<Duration>,
    /// The command for later tries, if it differs: XREAD replaces `$` by an id.
    pub retry: Option<Vec<Bytes>>,
    /// What XREADGROUP CLAIM has found.
    pub claim: ClaimWait,
}

/// The wait of XREADGROUP CLAIM for an idle entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClaimWait {
    /// When the next pending entry becomes idle, unless something is written.
    pub idle_in: Option<Duration>,
    /// Whether it has written or cleaned the index of a group, which makes later tries cheap.
    pub has_updated_index: bool,
}

impl ClaimWait {
    /// The wait for either of two streams.
    pub(crate) fn or(self, other: Self) -> Self {
        Self {
            idle_in: self.idle_in.into_iter().chain(other.idle_in).min(),
            has_updated_index: self.has_updated_index || other.has_updated_index,
        }
    }
}
