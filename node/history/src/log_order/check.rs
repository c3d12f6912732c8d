//! The checker's pass over the events.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kelp_seams::Monotonic;
use kelp_state::Revision;

use super::LogOrderReport;
use super::places::{Places, reported_place};
use super::reads;
use super::replay::Replay;
use crate::call::{Call, CallId, ProcessId};
use crate::operation::Operation;
use crate::refused::{Anomaly, Refused};

/// A log position that was reached, and the call whose reply proves it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Floor {
    pub(super) at: Revision,
    pub(super) by: Option<CallId>,
}

/// Clocks in tests drift by at most 1/50.
const DRIFT_DIVISOR: u64 = 50;

pub(super) struct Checker<'a> {
    pub(super) calls: &'a [Call],
    pub(super) replay: &'a Replay,
    pub(super) places: Places<'a>,
    /// The floor at the beginning of each call.
    floors: Vec<Floor>,
    floor: Floor,
    /// The time of the current event.
    now: Monotonic,
    /// When the floor was raised, and to what.
    raised: Vec<(Monotonic, Floor)>,
    /// The highest position that each process has observed in its own calls.
    seen: BTreeMap<ProcessId, Floor>,
    report: LogOrderReport,
}

impl<'a> Checker<'a> {
    pub(super) fn new(calls: &'a [Call], replay: &'a Replay) -> Self {
        Self {
            calls,
            replay,
            places: Places::new(calls, replay),
            floors: vec![Floor::default(); calls.len()],
            floor: Floor::default(),
            now: Monotonic::default(),
            raised: Vec::new(),
            seen: BTreeMap::new(),
            report: LogOrderReport::default(),
        }
    }

    pub(super) fn check(mut self) -> Result<LogOrderReport, Refused> {
        self.find_reported_places()?;
        self.find_lost_writes()?;
        self.walk()?;
        self.resolve_open_calls();
        self.check_unmatched_writes()?;
        let executed = self.replay.logged.iter();
        Ok(LogOrderReport {
            entries: self.replay.entries,
            commands: count(executed.filter(|logged| logged.expected.is_executed())),
            skipped_sub_batches: count(self.replay.skipped.iter()),
            ..self.report
        })
    }

    /// Matches the writes whose replies carry a revision.
    fn find_reported_places(&mut self) -> Result<(), Refused> {
        for call in self.calls {
            let Some((reported, reply)) = reported_place(call).zip(call.reply()) else {
                continue;
            };
            let content = self.places.content(call.id);
            let write = self
                .replay
                .find(reported)
                .filter(|write| Some(&self.replay.logged[*write].operation) == content)
                .ok_or_else(|| self.not_at(call, reported))?;
            if let Some(other) = self.places.owner(write) {
                return Err(self.duplicate_revision(call, other, reported));
            }
            if !self.replay.logged[write].expected.fits(reply) {
                return Err(self.wrong_reply(call, write));
            }
            self.places.own(write, call.id);
        }
        Ok(())
    }

    /// Finds acknowledged writes that are missing from the log.
    fn find_lost_writes(&self) -> Result<(), Refused> {
        let lost = self.calls.iter().find(|call| {
            call.operation.is_write()
                && call.reply().is_some()
                && self.places.same_as(call.id).is_empty()
        });
        match lost {
            Some(call) => Err(self.lost(call, "there is no such write in the log")),
            None => Ok(()),
        }
    }

    fn walk(&mut self) -> Result<(), Refused> {
        let begins = self.calls.iter().map(|call| (call.began.event, call));
        let ends = self
            .calls
            .iter()
            .filter_map(|call| Some((call.ended()?.event, call)));
        let mut events: Vec<(u64, &Call)> = begins.chain(ends).collect();
        events.sort_by_key(|(event, _)| *event);
        for (event, call) in events {
            if event == call.began.event {
                self.begin(call)?;
            } else {
                self.now = call.ended().map_or(self.now, |ended| ended.time);
                if call.operation.is_write() {
                    self.end_write(call)?;
                } else {
                    self.end_read(call)?;
                }
            }
        }
        Ok(())
    }

    fn begin(&mut self, call: &'a Call) -> Result<(), Refused> {
        self.floors[call.id.get()] = match call.operation {
            Operation::StaleRead { age_millis, .. } => self.floor_before(call, age_millis),
            _ => self.floor,
        };
        match self.places.place(call.id) {
            Some(at) if at <= self.floor.at => Err(self.too_early(call, at, self.floor)),
            _ => Ok(()),
        }
    }

    /// The floor of a stale read.
    fn floor_before(&self, call: &Call, age_millis: u64) -> Floor {
        let age_nanos = age_millis.saturating_mul(1_000_000);
        // A slow node clock underestimates the elapsed time.
        let age_nanos = age_nanos.saturating_add(age_nanos / DRIFT_DIVISOR);
        let since = call.began.time.as_nanos().saturating_sub(age_nanos);
        let before = self
            .raised
            .partition_point(|(time, _)| time.as_nanos() < since);
        let of_all = before.checked_sub(1).map(|last| self.raised[last].1);
        let own = self.seen.get(&call.process).copied();
        own.into_iter()
            .chain(of_all)
            .max_by_key(|floor| floor.at)
            .unwrap_or_default()
    }

    fn end_write(&mut self, call: &'a Call) -> Result<(), Refused> {
        let Some(reply) = call.reply() else {
            self.report.failed += 1;
            return Ok(());
        };
        let floor = self.floors[call.id.get()];
        if self.places.place(call.id).is_none() {
            let write = self
                .places
                .lowest_free(call.id, reply, floor.at)
                .ok_or_else(|| self.nowhere(call, reply, floor))?;
            self.places.own(write, call.id);
        }
        if let Some(at) = self.places.place(call.id) {
            self.raise(at, call.id);
            self.has_seen(call, at);
        }
        self.report.writes += 1;
        Ok(())
    }

    fn end_read(&mut self, call: &'a Call) -> Result<(), Refused> {
        let is_modelled = !matches!(call.operation, Operation::Redis { .. });
        let Some(reply) = call.reply().filter(|_| is_modelled) else {
            return Ok(());
        };
        let floor = self.floors[call.id.get()];
        let at = reads::earliest(self.replay, &call.operation, reply, floor.at)
            .map_err(|mismatch| self.mismatch(call, &mismatch, floor))?;
        self.raise(at, call.id);
        // Other reads do not report the log position they observed.
        if let Operation::Read { .. } | Operation::StaleRead { .. } = call.operation {
            self.has_seen(call, at);
        }
        self.report.reads += 1;
        Ok(())
    }

    fn raise(&mut self, at: Revision, by: CallId) {
        if at > self.floor.at {
            self.floor = Floor { at, by: Some(by) };
            self.raised.push((self.now, self.floor));
        }
    }

    fn has_seen(&mut self, call: &Call, at: Revision) {
        let floor = self.seen.entry(call.process).or_default();
        if at > floor.at {
            let by = Some(call.id);
            *floor = Floor { at, by };
        }
    }

    /// Assigns unmatched log writes to calls of unknown outcome. Greedy is enough: a call that fits
    /// a position fits all later ones. Writes that change state go first; only they need a call.
    fn resolve_open_calls(&mut self) {
        let mut open: BTreeMap<Operation, Vec<&Call>> = BTreeMap::new();
        for call in self.calls.iter().filter(|call| call.is_open()) {
            if let Some(content) = self.places.content(call.id) {
                open.entry(content.clone()).or_default().push(call);
            }
        }
        for mut calls in open.into_values() {
            let Some(first) = calls.first().map(|call| call.id) else {
                continue;
            };
            let mut free: Vec<usize> = self.places.free(first).collect();
            free.sort_by_key(|write| !self.replay.logged[*write].expected.changes());
            for write in free {
                let at = self.replay.logged[write].at;
                let taker = calls
                    .iter()
                    .position(|call| self.floors[call.id.get()].at < at);
                if let Some(taker) = taker {
                    self.places.own(write, calls.remove(taker).id);
                    self.report.open_applied += 1;
                }
            }
            self.report.open_lost += count(calls.iter());
        }
    }

    /// Every write that changed a key of the history must belong to a call.
    fn check_unmatched_writes(&self) -> Result<(), Refused> {
        let written: BTreeSet<&Bytes> = self
            .calls
            .iter()
            .filter(|call| call.operation.is_write())
            .flat_map(|call| call.operation.keys())
            .collect();
        let unmatched_write = (0..self.replay.logged.len()).find(|write| {
            let logged = &self.replay.logged[*write];
            let keys = logged.operation.keys();
            self.places.owner(*write).is_none()
                && logged.expected.changes()
                && keys.iter().any(|key| written.contains(key))
        });
        match unmatched_write {
            Some(write) => Err(self.unmatched_write(write)),
            None => Ok(()),
        }
    }

    /// The floor at the beginning of a call.
    pub(super) fn floor_of(&self, call: CallId) -> Floor {
        self.floors[call.get()]
    }

    /// The anomaly to report for a wrong reply to this write.
    pub(super) fn wrong_anomaly(call: &Call) -> Anomaly {
        match call.operation {
            Operation::CompareAndSwap { .. } => Anomaly::WrongCondition,
            _ => Anomaly::WrongReply,
        }
    }
}

fn count(items: impl Iterator) -> u64 {
    items.fold(0, |count, _| count + 1)
}
