//! What the serving node has collected from the members: their last status, and copies of their
//! samples and events. The copies outlive a member's process, so a chart keeps its past.

use std::collections::BTreeMap;

use kelp_admin::cluster_view::Answer;
use kelp_admin::status_report::{ReportedMember, StatusReport};
use kelp_server::observe::history::{
    DiskFigures, EVENT_COUNT_MAX, Event, RecentReport, SampleRing,
};

/// Consecutive questions and answers overlap by this many seconds: the newest sample of a member
/// may not exist yet, an event may be backdated, and clocks differ a little.
const OVERLAP_SECONDS: u64 = 3;

/// A smaller difference of two clocks is left alone; the message itself may have taken that long.
const CLOCK_DIFFERENCE_MIN_MS: u64 = 1_500;

/// Members notice the same thing within this time of each other, as each checks once a second.
const SAME_EVENT_MS: u64 = 2_000;

/// A member's report, or the reason why there is none.
pub(super) type MemberAnswer = Result<Box<RecentReport>, String>;

/// Invariant: each of `answers` has its entry in `mirrors`.
#[derive(Default)]
pub(in crate::api) struct Collected {
    pub(super) cluster_id: String,
    pub(super) answers: Vec<Answer>,
    pub(super) mirrors: BTreeMap<u16, Mirror>,
    /// The oldest first.
    pub(super) events: Vec<Event>,
    /// The Unix second of the last round.
    second: u64,
    /// When a member last returned, and the second after which it brought data.
    returned: Option<(u64, u64)>,
}

/// The copy of one member's figures, on this node's clock.
#[derive(Default)]
pub(super) struct Mirror {
    pub(super) samples: SampleRing,
    /// `None` unless it answered in the last round.
    pub(super) disk: Option<DiskFigures>,
    /// The Unix second of the last round in which it answered.
    heard: Option<u64>,
    has_missed_round: bool,
}

impl Collected {
    /// How many seconds to ask a member for.
    pub(super) fn seconds_missing(&self, node: u16, now_ms: u64) -> u32 {
        let heard = self.mirrors.get(&node).and_then(|mirror| mirror.heard);
        let missing = heard.and_then(|heard| (now_ms / 1_000).checked_sub(heard));
        let missing = missing.and_then(|missing| u32::try_from(missing + OVERLAP_SECONDS).ok());
        missing.unwrap_or(u32::MAX)
    }

    /// Takes the answers of a round, each with the time of its arrival.
    pub(super) fn renew(
        &mut self,
        cluster_id: String,
        began_ms: u64,
        answers: Vec<(ReportedMember, MemberAnswer, u64)>,
    ) {
        (self.cluster_id, self.second) = (cluster_id, began_ms / 1_000);
        let mut mirrors = std::mem::take(&mut self.mirrors);
        self.answers.clear();
        for (member, heard, arrived_ms) in answers {
            let mut mirror = mirrors.remove(&member.id).unwrap_or_default();
            mirror.disk = None;
            let status = heard.map(|report| self.merge(&mut mirror, *report, arrived_ms));
            mirror.has_missed_round = status.is_err();
            self.mirrors.insert(member.id, mirror);
            self.answers.push(match status {
                Ok(status) => Answer::heard(member, status),
                Err(reason) => Answer::silent(member, reason),
            });
        }
    }

    /// Adds events. Of those with one id, the earliest is kept: a node that was down learns late.
    /// So is the earliest report of what several members have noticed.
    fn add_events(&mut self, events: impl IntoIterator<Item = Event>) {
        self.events.extend(events);
        let all = &mut self.events;
        all.sort_by(|one, other| (&one.id, one.at_ms).cmp(&(&other.id, other.at_ms)));
        all.dedup_by(|later, earlier| later.id == earlier.id);
        all.sort_by_key(|event| event.at_ms);
        let mut newest: BTreeMap<u16, (u64, String)> = BTreeMap::new();
        all.retain(|event| {
            let before = newest.insert(event.node, (event.at_ms, event.text.clone()));
            before.is_none_or(|(at_ms, text)| {
                text != event.text || event.at_ms - at_ms > SAME_EVENT_MS
            })
        });
        all.drain(..all.len().saturating_sub(EVENT_COUNT_MAX));
    }

    /// The `after` for a client's next request.
    pub(super) fn next(&self) -> u64 {
        self.second.saturating_sub(OVERLAP_SECONDS)
    }

    /// The second after which a client that sent `after` lacks data. A member that was cut off
    /// brings old data.
    pub(super) fn resume_after(&self, after: u64) -> u64 {
        match self.returned {
            Some((at, from)) if after < at => after.min(from),
            _ => after,
        }
    }

    fn merge(
        &mut self,
        mirror: &mut Mirror,
        report: RecentReport,
        arrived_ms: u64,
    ) -> StatusReport {
        let behind_ms = arrived_ms.checked_signed_diff(report.now_ms);
        let behind_ms = behind_ms.filter(|behind| behind.unsigned_abs() >= CLOCK_DIFFERENCE_MIN_MS);
        let behind_ms = behind_ms.unwrap_or(0);
        let behind = behind_ms.saturating_add(500).div_euclid(1_000);
        mirror.samples.merge(&report.samples, behind);
        self.add_events(report.events.into_iter().map(|event| Event {
            at_ms: event.at_ms.saturating_add_signed(behind_ms),
            ..event
        }));
        if mirror.has_missed_round {
            let from = mirror.heard.unwrap_or(0).saturating_sub(OVERLAP_SECONDS);
            self.returned = Some((self.second, from.min(self.resume_after(self.next()))));
        }
        (mirror.disk, mirror.heard) = (Some(report.disk), Some(self.second));
        report.status
    }
}

/// Takes any bytes as a member's report, for fuzzing.
pub(crate) fn read_any_report(bytes: &[u8]) {
    if let Ok(report) = serde_json::from_slice(bytes) {
        let mut mirror = Mirror::default();
        Collected::default().merge(&mut mirror, report, 1 << 40);
        drop(
            mirror
                .samples
                .after(0, &kelp_server::observe::history::SERIES),
        );
    }
}
