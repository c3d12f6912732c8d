//! Rebuilds the logs from the records of the write-ahead log at open.
//!
//! A log's first head record sets its state. The entries it names are in older files, which may be
//! missing only if a later record discards them. Later heads must match the replayed state.

use std::collections::BTreeMap;
use std::ops::Range;

use super::{LogNumber, LogPosition, LogState};
use crate::base::ids::LogIndex;
use crate::log::wal::queue::RecordLocation;
use crate::log::wal::record::{Head, Record, StoredVote};

/// All logs while they are rebuilt.
#[derive(Debug, Default)]
pub(crate) struct ReplayLogs {
    logs: BTreeMap<LogNumber, ReplayLog>,
}

/// Invariants:
/// - The log is `missing` (known only by index), directly followed by the entries of `state`.
/// - `missing` is empty exactly when its ends are equal.
#[derive(Debug)]
struct ReplayLog {
    state: LogState,
    missing: Range<u64>,
}

impl ReplayLogs {
    /// The rebuilt logs.
    pub(crate) fn into_states(self) -> BTreeMap<LogNumber, LogState> {
        self.logs
            .into_iter()
            .map(|(number, log)| (number, log.state))
            .collect()
    }

    /// The votes of all logs that have one, in the order of their numbers.
    pub(crate) fn votes(&self) -> Vec<(LogNumber, StoredVote)> {
        let votes = self.logs.iter();
        let votes = votes.filter_map(|(number, log)| Some((*number, log.state.vote.clone()?)));
        votes.collect()
    }

    /// Creates an empty log for each of `votes` whose log was not replayed.
    pub(crate) fn adopt_votes(&mut self, votes: Vec<(LogNumber, StoredVote)>) {
        for (number, vote) in votes {
            let head = Head {
                vote: Some(vote),
                ..Head::default()
            };
            self.logs
                .entry(number)
                .or_insert_with(|| ReplayLog::from_head(&head));
        }
    }

    /// The rebuilt log `number`.
    pub(crate) fn state(&self, number: LogNumber) -> Option<&LogState> {
        self.logs.get(&number).map(|log| &log.state)
    }

    /// Applies a record of `log`; an error says why it cannot follow those before it.
    pub(crate) fn apply(
        &mut self,
        log: LogNumber,
        record: Record<'_>,
        location: RecordLocation,
    ) -> Result<(), String> {
        match (self.logs.get_mut(&log), record) {
            (Some(known), record) => known.apply(record, location),
            (None, Record::Head(head)) => {
                self.logs.insert(log, ReplayLog::from_head(&head));
                Ok(())
            }
            (None, record) => {
                let mut created = ReplayLog::from_head(&Head::default());
                created.apply(record, location)?;
                self.logs.insert(log, created);
                Ok(())
            }
        }
    }

    /// Describes the entries that are still needed from missing older files, if any.
    pub(crate) fn missing(&self) -> Option<String> {
        let (number, log) = self.logs.iter().find(|(_, log)| !log.missing.is_empty())?;
        let Range { start, end } = log.missing;
        Some(format!("it holds entries {start}..{end} of log {number}"))
    }
}

impl ReplayLog {
    fn from_head(head: &Head) -> Self {
        let mut state = LogState::default();
        state.vote.clone_from(&head.vote);
        state.committed = head.committed;
        state.purged = head.purged;
        let missing = head.entries.map_or(0..0, |(first, last)| {
            first.index.get()..last.index.get() + 1
        });
        Self { state, missing }
    }

    fn apply(&mut self, record: Record<'_>, location: RecordLocation) -> Result<(), String> {
        match record {
            Record::Append { position, .. } => {
                self.check_continues(position.index)?;
                self.state.append(position, location);
            }
            Record::TruncateSuffix { from } => {
                self.state.truncate_suffix(from);
                let end = self.missing.end.min(from.get()).max(self.missing.start);
                self.missing.end = end;
            }
            Record::DiscardPrefix { through } => self.discard(through),
            Record::PutVote(vote) => {
                let before = self.state.vote.as_ref().map_or(0, |stored| stored.sequence);
                if vote.sequence != before + 1 {
                    return Err(format!("vote {} follows vote {before}", vote.sequence));
                }
                self.state.vote = Some(vote);
            }
            Record::PutCommitted(committed) => self.state.committed = Some(committed),
            Record::Head(head) => self.check_head(&head)?,
        }
        Ok(())
    }

    fn check_continues(&self, got: LogIndex) -> Result<(), String> {
        if self.state.last().is_none() && !self.missing.is_empty() {
            let expected = self.missing.end;
            return (got.get() == expected)
                .then_some(())
                .ok_or_else(|| format!("entry {got} stands where entry {expected} belongs"));
        }
        self.state
            .check_continues(got)
            .map_err(|error| error.to_string())
    }

    fn discard(&mut self, through: LogPosition) {
        self.state.discard_prefix(through);
        let start = self
            .missing
            .start
            .max(through.index.get() + 1)
            .min(self.missing.end);
        self.missing.start = start;
    }

    fn check_head(&self, head: &Head) -> Result<(), String> {
        let own = self.state.to_head().head;
        let meta =
            own.vote == head.vote && own.committed == head.committed && own.purged == head.purged;
        let bounds = |head: &Head| head.entries.map(|(first, last)| (first.index, last.index));
        let mut entries = bounds(&own);
        if !self.missing.is_empty() {
            let last = entries.map_or(self.missing.end - 1, |(_, last)| last.get());
            entries = Some((LogIndex::new(self.missing.start), LogIndex::new(last)));
        }
        if meta && entries == bounds(head) {
            return Ok(());
        }
        Err(format!(
            "the head of the file is {head:?}, the records before it give {own:?}"
        ))
    }
}
