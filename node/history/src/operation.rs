//! The requests and replies of a history.

use bytes::Bytes;
pub use kelp_state::Condition;
use kelp_state::Revision;

/// A request. Keys are given without the prefix and the database of a run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    /// Reads a key; returns [`Seen::Value`].
    Read {
        /// The key.
        key: Bytes,
    },
    /// Reads a key with bounded staleness, never older than what the process has already seen;
    /// returns [`Seen::Value`].
    StaleRead {
        /// The key.
        key: Bytes,
        /// How old the answer may be.
        age_millis: u64,
    },
    /// Reads several keys atomically; returns [`Seen::Values`].
    ReadMany {
        /// The keys.
        keys: Vec<Bytes>,
    },
    /// Reads a range atomically; returns [`Seen::Records`].
    Scan(Page),
    /// Sets a key unconditionally; returns [`Seen::Done`].
    Write {
        /// The key.
        key: Bytes,
        /// Its value.
        value: Bytes,
    },
    /// Sets a key with a TTL on the cluster's clock; returns [`Seen::Done`].
    Lease {
        /// The key.
        key: Bytes,
        /// Its value.
        value: Bytes,
        /// The TTL.
        millis: u64,
    },
    /// Sets or clears a key's TTL; returns [`Seen::Applied`], true if the key exists.
    Expire {
        /// The key.
        key: Bytes,
        /// The TTL; `None` clears it.
        millis: Option<u64>,
    },
    /// Deletes a key; returns [`Seen::Deleted`].
    Delete {
        /// The key.
        key: Bytes,
    },
    /// Sets or deletes a key if a condition holds; returns [`Seen::Applied`].
    CompareAndSwap {
        /// The key.
        key: Bytes,
        /// The condition.
        condition: Condition,
        /// The value; `None` deletes.
        value: Option<Bytes>,
    },
    /// Adds to a key's integer value; returns the sum as [`Seen::Number`].
    Increment {
        /// The key.
        key: Bytes,
        /// The amount to add.
        delta: i64,
    },
    /// Appends to a key's value; returns the new length as [`Seen::Number`].
    Append {
        /// The key.
        key: Bytes,
        /// The bytes.
        value: Bytes,
    },
    /// Applies several changes atomically; returns [`Seen::Done`] or [`Seen::Deleted`].
    Batch(Vec<Change>),
    /// Runs all steps atomically if all conditions hold; returns [`Seen::Transacted`].
    Transact {
        /// The keys and their conditions.
        conditions: Vec<(Bytes, Condition)>,
        /// The steps to run.
        steps: Vec<Step>,
    },
    /// Requests, mostly Redis commands, whose meaning only their workload knows; returns
    /// [`Seen::Redis`]. The checkers of this crate ignore them.
    Redis {
        /// The name of the workload.
        workload: String,
        /// What was asked, as JSON.
        request: String,
    },
}

/// A step of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    /// Reads a key, including the effects of earlier steps.
    Read {
        /// The key.
        key: Bytes,
    },
    /// A change.
    Change(Change),
}

impl Step {
    /// The step's key.
    pub fn key(&self) -> &Bytes {
        match self {
            Self::Read { key } => key,
            Self::Change(change) => change.key(),
        }
    }
}

/// A part of a batch.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Change {
    /// Sets a key.
    Put {
        /// The key.
        key: Bytes,
        /// Its value.
        value: Bytes,
    },
    /// Deletes a key.
    Delete {
        /// The key.
        key: Bytes,
    },
}

impl Change {
    /// The changed key.
    pub fn key(&self) -> &Bytes {
        match self {
            Self::Put { key, .. } | Self::Delete { key } => key,
        }
    }
}

/// Keys from `start` up to `end`, and how many of their records are wanted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Page {
    /// The lowest key; empty: unbounded.
    pub start: Bytes,
    /// The exclusive upper bound; `None`: unbounded.
    pub end: Option<Bytes>,
    /// The maximum number of records.
    pub limit: Option<u32>,
    /// From the last key to the first.
    pub reverse: bool,
}

/// An answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The result.
    pub seen: Seen,
    /// The revision that came with it: of the record that was read, or that the write made.
    pub revision: Option<Revision>,
}

impl Reply {
    /// An answer without a revision.
    pub const fn new(seen: Seen) -> Self {
        Self {
            seen,
            revision: None,
        }
    }

    /// The same answer at this revision.
    #[must_use]
    pub fn at(self, revision: Revision) -> Self {
        Self {
            revision: Some(revision),
            ..self
        }
    }
}

/// The result in a reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Seen {
    /// The value; `None` if the key is absent.
    Value(Option<Bytes>),
    /// One optional value per requested key.
    Values(Vec<Option<Bytes>>),
    /// The records of a page, in the order asked for.
    Records {
        /// The records.
        records: Vec<Record>,
        /// Whether the range continues after the last record; the rest was not observed.
        more: bool,
    },
    /// The write succeeded.
    Done,
    /// Whether the condition held. A conditional delete of an absent key counts as applied.
    Applied(bool),
    /// The number of keys deleted.
    Deleted(u64),
    /// A number or a length.
    Number(i64),
    /// The results of a transaction's reads; `None` if a condition failed.
    Transacted(Option<Vec<Option<Bytes>>>),
    /// What the workload read from the replies, as JSON.
    Redis(String),
}

/// A record of a scan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Its key.
    pub key: Bytes,
    /// Its value.
    pub value: Bytes,
    /// The revision of its last write, if reported.
    pub revision: Option<Revision>,
}

impl Operation {
    /// A short name of its kind, as in the lines of a history.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Read { .. } => "read",
            Self::StaleRead { .. } => "stale_read",
            Self::ReadMany { .. } => "read_many",
            Self::Scan(_) => "scan",
            Self::Write { .. } => "write",
            Self::Lease { .. } => "lease",
            Self::Expire { .. } => "expire",
            Self::Delete { .. } => "delete",
            Self::CompareAndSwap { .. } => "cas",
            Self::Increment { .. } => "incr",
            Self::Append { .. } => "append",
            Self::Batch(_) => "batch",
            Self::Transact { .. } => "txn",
            Self::Redis { .. } => "redis",
        }
    }

    /// Whether it may change one of its [`keys`](Self::keys).
    pub fn is_write(&self) -> bool {
        !matches!(
            self,
            Self::Read { .. }
                | Self::StaleRead { .. }
                | Self::ReadMany { .. }
                | Self::Scan(_)
                | Self::Redis { .. }
        )
    }

    /// The keys that it names; of a scan and of Redis commands, none.
    pub fn keys(&self) -> Vec<&Bytes> {
        match self {
            Self::Scan(_) | Self::Redis { .. } => Vec::new(),
            Self::Read { key }
            | Self::StaleRead { key, .. }
            | Self::Write { key, .. }
            | Self::Lease { key, .. }
            | Self::Expire { key, .. }
            | Self::Delete { key }
            | Self::CompareAndSwap { key, .. }
            | Self::Increment { key, .. }
            | Self::Append { key, .. } => vec![key],
            Self::ReadMany { keys } => keys.iter().collect(),
            Self::Batch(changes) => changes.iter().map(Change::key).collect(),
            Self::Transact { conditions, steps } => {
                let tested = conditions.iter().map(|(key, _)| key);
                tested.chain(steps.iter().map(Step::key)).collect()
            }
        }
    }

    /// The workload that sends it, which is the part of its keys before the first `/`.
    pub fn workload(&self) -> Option<&str> {
        let key = match self {
            Self::Redis { workload, .. } => return Some(workload),
            Self::Scan(page) => &page.start,
            other => *other.keys().first()?,
        };
        std::str::from_utf8(key.split(|byte| *byte == b'/').next()?).ok()
    }

    /// Whether `seen` is a valid type of reply to this request.
    pub fn is_answered_by(&self, seen: &Seen) -> bool {
        match (self, seen) {
            (Self::ReadMany { keys }, Seen::Values(values)) => keys.len() == values.len(),
            (Self::Read { .. } | Self::StaleRead { .. }, Seen::Value(_))
            | (Self::Scan(_), Seen::Records { .. })
            | (Self::Write { .. } | Self::Lease { .. } | Self::Batch(_), Seen::Done)
            | (Self::Delete { .. } | Self::Batch(_), Seen::Deleted(_))
            | (Self::CompareAndSwap { .. } | Self::Expire { .. }, Seen::Applied(_))
            | (Self::Increment { .. } | Self::Append { .. }, Seen::Number(_))
            | (Self::Redis { .. }, Seen::Redis(_))
            | (Self::Transact { .. }, Seen::Transacted(None)) => true,
            (Self::Transact { steps, .. }, Seen::Transacted(Some(values))) => {
                let reads = steps
                    .iter()
                    .filter(|step| matches!(step, Step::Read { .. }));
                reads.count() == values.len()
            }
            _ => false,
        }
    }
}

impl Page {
    /// Whether `key` is in the range.
    pub fn contains(&self, key: &[u8]) -> bool {
        key >= &self.start[..] && self.end.as_ref().is_none_or(|end| key < &end[..])
    }
}
