//! Assesses each member's health, and how many more failures the cluster tolerates.
//!
//! A node that answers the CLI may still be cut off from its peers, so its own report is not
//! enough. It counts only if it and the leader hear each other and its disk accepts writes.

use super::{Answer, Health, differences};
use crate::status_report::{ReportedMember, ReportedRole, StatusReport};

/// A node lags if it has more committed entries than this left to apply. Under full load, reports
/// taken at slightly different times differ by a few hundred.
pub(super) const LAG_MAX: u64 = 1_000;

/// Evaluates the answers of all members together.
pub(super) struct Checker<'a> {
    answers: &'a [Answer],
    /// The leader of the newest term, even if it has no majority.
    pub(super) leader: Option<u16>,
    pub(super) term: u64,
    pub(super) committed: Option<u64>,
    /// The report of the leader, if it answers.
    leading: Option<&'a StatusReport>,
}

impl<'a> Checker<'a> {
    pub(super) fn new(answers: &'a [Answer]) -> Self {
        let reports = || answers.iter().filter_map(|answer| answer.report.as_ref());
        let term = reports().map(|report| report.term).max().unwrap_or(0);
        let leader = leader_of(&reports().collect::<Vec<_>>(), term);
        Self {
            answers,
            leader,
            term,
            committed: reports().filter_map(|report| report.committed).max(),
            leading: reports().find(|report| Some(report.node) == leader),
        }
    }

    pub(super) fn leading(&self) -> Option<&'a StatusReport> {
        self.leading
    }

    fn voters(&self) -> impl Iterator<Item = &'a Answer> {
        self.answers.iter().filter(|answer| answer.member.voter)
    }

    fn majority(&self) -> usize {
        self.voters().count() / 2 + 1
    }

    /// Whether a majority follows one leader.
    pub(super) fn has_quorum(&self) -> bool {
        self.voters().filter(|answer| self.follows(answer)).count() >= self.majority()
    }

    /// Whether the silent voters are a majority, which may have a leader that no answer shows.
    pub(super) fn is_partial(&self) -> bool {
        let silent = self.voters().filter(|answer| answer.report.is_none());
        !self.has_quorum() && silent.count() >= self.majority()
    }

    /// The nodes that answer, if the view is partial.
    pub(super) fn partial_viewers(&self) -> Vec<u16> {
        let answering = self.answers.iter().filter(|answer| answer.report.is_some());
        let ids = answering.map(|answer| answer.member.id);
        ids.filter(|_| self.is_partial()).collect()
    }

    /// How the member differs from the other voters. The text follows "node N ".
    pub(super) fn difference(&self, answer: &Answer) -> Option<String> {
        differences::of(answer, self.answers)
    }

    pub(super) fn health(&self) -> Health {
        if !self.has_quorum() {
            Health::NoQuorum
        } else if self.answers.iter().all(|answer| self.is_healthy(answer)) && self.has_all_spares()
        {
            Health::Healthy
        } else {
            Health::Degraded
        }
    }

    /// The member's state, in one word.
    pub(super) fn state(&self, answer: &Answer) -> &'static str {
        match &answer.report {
            Some(report) if report.stopping => "stopping",
            Some(report) if self.is_isolated(report) => "isolated",
            Some(_) => "up",
            None if self.is_heard_by_leader(answer.member.id) == Some(true) => "up",
            None => "down",
        }
    }

    /// Whether the member serves linearizable reads; `None` if unknown.
    pub(super) fn serves_reads(&self, answer: &Answer) -> Option<bool> {
        let Some(report) = &answer.report else {
            let is_heard = self.is_heard_by_leader(answer.member.id) == Some(true);
            return (!is_heard && !self.is_partial()).then_some(false);
        };
        let reaches_leader = self.leader.is_some_and(|leader| reaches(report, leader));
        let is_current = self.keeps_up(report) && !self.is_behind(answer);
        Some(self.has_quorum() && self.follows(answer) && reaches_leader && is_current)
    }

    /// The same for writes that add data.
    pub(super) fn serves_writes(&self, answer: &Answer) -> Option<bool> {
        let refuses = |report: &StatusReport| report.no_room.is_some();
        let is_refused =
            answer.report.as_ref().is_some_and(refuses) || self.leading.is_some_and(refuses);
        self.serves_reads(answer)
            .map(|serves| serves && !is_refused)
    }

    /// How many more voters, whichever they are, can fail without stopping writes: the number of
    /// writable, fully connected voters beyond a majority.
    pub(super) fn can_lose(&self) -> usize {
        let counting = self.voters().filter(|answer| self.counts(answer));
        let connected = connected(counting.collect(), self.leader);
        connected.saturating_sub(self.majority())
    }

    /// Whether all voters beyond a majority are spares.
    fn has_all_spares(&self) -> bool {
        self.can_lose() + self.majority() == self.voters().count()
    }

    /// Whether the member and the leader hear each other.
    pub(super) fn follows(&self, answer: &Answer) -> bool {
        let is_heard = self.is_heard_by_leader(answer.member.id);
        match &answer.report {
            Some(report) => {
                self.leader.is_some()
                    && report.leader == self.leader
                    && report.term == self.term
                    && report.hears_leader
                    && is_heard != Some(false)
            }
            None => is_heard == Some(true),
        }
    }

    /// Whether the leader hears the member; `None` if no leader reports it.
    pub(super) fn is_heard_by_leader(&self, node: u16) -> Option<bool> {
        let leading = self.leading?;
        let answering = leading.answering.as_ref()?;
        Some(leading.hears_leader && answering.contains(&node))
    }

    /// Whether others have a leader, and the member is cut off from it.
    fn is_isolated(&self, report: &StatusReport) -> bool {
        let is_unheard = self.is_heard_by_leader(report.node) == Some(false);
        (is_unheard || !report.hears_leader) && self.has_quorum()
    }

    /// Whether the member adds to the majority that a write needs.
    fn counts(&self, answer: &Answer) -> bool {
        let takes_writes = |report: &StatusReport| {
            let committed = self.committed.unwrap_or_default();
            let last_log = report.last_log.max(report.applied).unwrap_or_default();
            let has_log = last_log + LAG_MAX >= committed;
            has_log && !report.stopping && !report.disk_full && !has_expired(report)
        };
        self.follows(answer)
            && !self.is_behind(answer)
            && answer.report.as_ref().is_none_or(takes_writes)
    }

    /// Whether the member says that it is behind. The leader also knows to whom it sends a snapshot.
    fn is_behind(&self, answer: &Answer) -> bool {
        let mut transfers = self.leading.iter().flat_map(|leading| &leading.sending);
        answer.behind().is_some()
            || transfers.any(|sent| sent.to == answer.member.id && sent.sent_bytes < sent.bytes)
    }

    fn keeps_up(&self, report: &StatusReport) -> bool {
        let is_near = |committed| behind(committed, report) <= LAG_MAX;
        report.applied.is_some() && self.committed.is_some_and(is_near)
    }

    /// Whether the member has its expected role, is caught up and has no known problem.
    fn is_healthy(&self, answer: &Answer) -> bool {
        let Some(report) = &answer.report else {
            return false;
        };
        self.follows(answer)
            && takes_part(report, &answer.member)
            && self.keeps_up(report)
            && !self.is_behind(answer)
            && !report.stopping
            && !report.disk_full
            && !has_expired(report)
            && report.no_room.is_none()
            && self.leader.is_some_and(|leader| reaches(report, leader))
            && self.unreached_member(report).is_none()
            && self.difference(answer).is_none()
    }

    /// A member that runs and that this node does not reach, with the reason.
    pub(super) fn unreached_member<'r>(&self, report: &'r StatusReport) -> Option<(u16, &'r str)> {
        let running = self.answers.iter().filter(|answer| self.follows(answer));
        let mut ids = running.map(|answer| answer.member.id);
        ids.find_map(|id| Some((id, unreached(report, id)?)))
    }
}

/// The leader of the newest term: the node that claims it, or a silent node that others name. A
/// named node that denies it has restarted and no longer leads.
fn leader_of(reports: &[&StatusReport], term: u64) -> Option<u16> {
    let newest: Vec<_> = reports
        .iter()
        .filter(|report| report.term == term)
        .collect();
    let own = newest
        .iter()
        .find(|report| report.role == ReportedRole::Leader)
        .map(|report| report.node);
    let named = newest.iter().find_map(|report| report.leader);
    let answers = |node| reports.iter().any(|report| report.node == node);
    own.or_else(|| named.filter(|node| !answers(*node)))
}

fn takes_part(report: &StatusReport, member: &ReportedMember) -> bool {
    match report.role {
        ReportedRole::Leader | ReportedRole::Follower => member.voter,
        ReportedRole::Learner => !member.voter,
        ReportedRole::Candidate | ReportedRole::Stopped => false,
    }
}

pub(super) fn has_expired(report: &StatusReport) -> bool {
    report.certificate_left_s.is_some_and(|left| left <= 0)
}

/// The error of this node's link to `peer`, if it is down. An unused link has no error.
pub(super) fn unreached(report: &StatusReport, peer: u16) -> Option<&str> {
    let link = report.links.iter().find(|link| link.peer == peer)?;
    link.error.as_deref().filter(|_| !link.reached)
}

fn reaches(report: &StatusReport, peer: u16) -> bool {
    unreached(report, peer).is_none()
}

/// The number of committed entries not yet applied. Indexes start at 0, so `None` counts as -1.
pub(super) fn behind(committed: u64, report: &StatusReport) -> u64 {
    match report.applied {
        Some(applied) => committed.saturating_sub(applied),
        None => committed.saturating_add(1),
    }
}

/// The size of a fully connected subset of `voters`, in which any majority can elect a leader.
/// Greedily drops the voter with the most broken links; a tie keeps the leader.
fn connected(mut voters: Vec<&Answer>, leader: Option<u16>) -> usize {
    let cut = |one: &Answer, other: &Answer| {
        let to = |from: &Answer, to: &Answer| {
            let report = from.report.as_ref();
            report.is_none_or(|report| reaches(report, to.member.id))
        };
        one.member.id != other.member.id && !(to(one, other) && to(other, one))
    };
    loop {
        let missing = |voter: &&Answer| voters.iter().filter(|other| cut(voter, other)).count();
        let worst = voters
            .iter()
            .map(|voter| {
                (
                    missing(voter),
                    Some(voter.member.id) != leader,
                    voter.member.id,
                )
            })
            .max();
        match worst {
            Some((missing, _, worst)) if missing > 0 => {
                voters.retain(|voter| voter.member.id != worst);
            }
            _ => return voters.len(),
        }
    }
}

#[cfg(test)]
mod tests;
