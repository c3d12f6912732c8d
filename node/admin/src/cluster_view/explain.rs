//! Diagnostic notes for the operator: missing leader, full disks, clock skew.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Answer;
use super::checker::{Checker, has_expired, unreached};
use crate::certs::expiry::{in_words, notice};
use crate::clock_skew::skewed_clocks;
use crate::status_report::{ReportedRole, ReportedTransfer, StatusReport};

/// One line per finding.
pub(super) fn notes(answers: &[Answer], checker: &Checker<'_>) -> Vec<String> {
    let leader = checker.leader.filter(|_| checker.has_quorum());
    let mut notes = Vec::new();
    if leader.is_none() {
        notes.extend(why_no_leader(answers, checker.is_partial()));
    } else {
        let problems = answers.iter().filter_map(|answer| {
            let problem = problem(answer, checker)?;
            Some(format!("node {} {problem}", answer.member.id))
        });
        notes.extend(problems);
    }
    notes.extend(answers.iter().filter_map(|answer| {
        let difference = checker.difference(answer)?;
        Some(format!("node {} {difference}", answer.member.id))
    }));
    notes.extend(transfers(answers));
    notes.extend(no_room(answers));
    notes.extend(answers.iter().filter_map(relaxed_sync));
    notes.extend(held_upgrade(answers));
    notes.extend(certificates(answers));
    notes.extend(wrong_clocks(answers, leader));
    notes
}

/// A member's problem while the cluster has a leader. The text follows "node N ".
pub(super) fn problem(answer: &Answer, checker: &Checker<'_>) -> Option<String> {
    let id = answer.member.id;
    let Some(report) = &answer.report else {
        let mut problem = if checker.is_heard_by_leader(id) == Some(true) {
            "takes part, but answers neither here nor through others".to_owned()
        } else {
            "does not answer".to_owned()
        };
        if let Some(reason) = &answer.failure {
            problem.push_str(": ");
            problem.push_str(reason);
        }
        return Some(problem);
    };
    if has_expired(report) {
        return Some(
            "has an expired certificate, and all new connections with it fail: issue a new one"
                .to_owned(),
        );
    }
    if checker.state(answer) == "isolated" {
        return Some(why_isolated(answer, report, checker));
    }
    if let Some(behind) = &report.behind {
        return Some(behind.clone());
    }
    let leader = checker.leader?;
    if let Some(reason) = unreached(report, leader) {
        return Some(format!(
            "does not reach node {leader}, which leads: {reason}"
        ));
    }
    if let Some((other, reason)) = checker.unreached_member(report) {
        return Some(format!("does not reach node {other}: {reason}"));
    }
    report
        .disk_full
        .then(|| "has a full disk; the cluster takes data while a majority has space".to_owned())
}

/// Why a reachable member is isolated, according to the leader or else the member itself.
fn why_isolated(answer: &Answer, report: &StatusReport, checker: &Checker<'_>) -> String {
    let id = answer.member.id;
    let Some(leader) = checker.leader else {
        return "hears from no leader".to_owned();
    };
    let from_leader = checker.leading().and_then(|leading| unreached(leading, id));
    let peer = &answer.member.peer;
    match (from_leader, unreached(report, leader)) {
        (Some(reason), _) => {
            format!("is cut off: node {leader}, which leads, does not reach it at {peer}: {reason}")
        }
        (None, Some(reason)) => {
            format!("is cut off: it does not reach node {leader}, which leads: {reason}")
        }
        (None, None) => format!("is cut off: it does not hear node {leader}, which leads"),
    }
}

/// What a node with a relaxed sync mode can lose.
fn relaxed_sync(answer: &Answer) -> Option<String> {
    let (id, mode) = (
        answer.member.id,
        answer.report.as_ref()?.relaxed_sync.as_ref()?,
    );
    // Without a timer of its own, the log is synced by the flush that runs every minute.
    let time = if mode == "everysec" {
        "second"
    } else {
        "minute"
    };
    Some(format!(
        "node {id} has the sync mode {mode}: if its machine fails, acknowledged writes of about the last {time} can be lost"
    ))
}

fn held_upgrade(answers: &[Answer]) -> Option<String> {
    let version = answers
        .iter()
        .filter_map(|answer| answer.report.as_ref()?.held_at)
        .max()?;
    Some(format!(
        "the upgrade is held at feature version {version}, and nodes can return to the previous release until `kelp upgrade finish`"
    ))
}

/// Notes on certificates that expire soon.
fn certificates(answers: &[Answer]) -> Vec<String> {
    let note = |answer: &Answer| {
        let left = answer.report.as_ref()?.certificate_left_s?;
        let left = Duration::from_secs(u64::try_from(left).ok()?);
        let lifetime = answer.report.as_ref()?.certificate_lifetime_s;
        let notice = notice(lifetime.map_or(Duration::MAX, Duration::from_secs));
        (!left.is_zero() && left < notice).then(|| {
            let (id, left) = (answer.member.id, in_words(left));
            format!("the certificate of node {id} expires in {left}: issue a new one")
        })
    };
    answers.iter().filter_map(note).collect()
}

/// Explains a missing leader per voter: reachability, vote, log lag and missing heartbeats.
fn why_no_leader(answers: &[Answer], is_partial: bool) -> Vec<String> {
    let voters = answers.iter().filter(|answer| answer.member.voter);
    let answering: BTreeSet<u16> = voters
        .clone()
        .filter(|answer| answer.report.is_some())
        .map(|answer| answer.member.id)
        .collect();
    let last_logs = voters.clone().filter_map(|answer| answer.report.as_ref());
    let longest = last_logs.filter_map(|report| report.last_log).max();
    let say = |answer: &Answer| {
        let (id, peer) = (answer.member.id, &answer.member.peer);
        let Some(report) = &answer.report else {
            let advice = if is_partial {
                let client = &answer.member.client;
                format!(
                    "it is down, or cut off from here; on its host, ask {client} for the status"
                )
            } else {
                format!("start it, or see whether {peer} is reached")
            };
            return format!("node {id} does not answer: {advice}");
        };
        let vote = match report.voted_for {
            _ if report.role == ReportedRole::Leader => "has lost its majority".to_owned(),
            Some(voted) if voted == id => "stands for election".to_owned(),
            Some(voted) => format!("has voted for node {voted}"),
            None => "has not voted yet".to_owned(),
        };
        let behind = match (longest, report.last_log) {
            (Some(longest), last) if last < Some(longest) => {
                let entries = longest - last.unwrap_or_default();
                let noun = if entries == 1 { "entry" } else { "entries" };
                format!("; its log is {entries} {noun} behind the longest")
            }
            _ => String::new(),
        };
        let heard = report.heartbeats.iter();
        let missing =
            heard.filter(|heard| heard.state == "missing" && answering.contains(&heard.peer));
        let missing: Vec<String> = missing.map(|heard| heard.peer.to_string()).collect();
        let deaf = if missing.is_empty() {
            String::new()
        } else {
            let nodes = missing.join(", ");
            format!(
                "; it does not hear node {nodes}, which you reach: see to the network between them"
            )
        };
        format!("node {id} {vote} in term {}{behind}{deaf}", report.term)
    };
    voters.map(say).collect()
}

/// The progress of snapshot transfers.
fn transfers(answers: &[Answer]) -> Vec<String> {
    let reports = answers.iter().filter_map(|answer| answer.report.as_ref());
    let sending = reports.flat_map(|report| report.sending.iter().map(|sent| (report.node, sent)));
    let say = |(from, sent): (u16, &ReportedTransfer)| {
        let (to, done, all) = (sent.to, sent.sent_bytes >> 20, sent.bytes >> 20);
        format!("node {to} gets its data from node {from}: {done} of {all} MiB so far")
    };
    sending.map(say).collect()
}

/// Notes on nodes that refuse new data, grouped by reason.
fn no_room(answers: &[Answer]) -> Vec<String> {
    let mut refusals: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for answer in answers {
        let reason = answer
            .report
            .as_ref()
            .and_then(|report| report.no_room.as_deref());
        if let Some(reason) = reason {
            refusals
                .entry(reason)
                .or_default()
                .push(answer.member.id.to_string());
        }
    }
    let say = |(reason, nodes): (&str, Vec<String>)| {
        let (node, take) = if nodes.len() == 1 {
            ("node", "takes")
        } else {
            ("nodes", "take")
        };
        format!(
            "{node} {} {take} no writes that add data: {reason}",
            nodes.join(", ")
        )
    };
    refusals.into_iter().map(say).collect()
}

/// Notes on clock skew, as seen by the leader or else by the first node that answered.
fn wrong_clocks(answers: &[Answer], leader: Option<u16>) -> Vec<String> {
    let mut reports = answers.iter().filter_map(|answer| answer.report.as_ref());
    let first = reports.clone().next();
    let leading = reports.find(|report| Some(report.node) == leader);
    let Some(viewer) = leading.or(first) else {
        return Vec::new();
    };
    let odd = skewed_clocks(&clocks(viewer)).into_iter();
    let said = odd.map(|(node, ahead)| {
        let side = if ahead < 0 { "behind" } else { "ahead of" };
        let millis = ahead.unsigned_abs();
        format!("the clock of node {node} is {millis} ms {side} most others: set it right")
    });
    said.collect()
}

/// How far each clock is ahead of the viewer's.
fn clocks(viewer: &StatusReport) -> BTreeMap<u16, i64> {
    let heard = viewer.heartbeats.iter();
    let offsets = heard.filter_map(|heard| Some((heard.peer, heard.clock_offset_ms?)));
    offsets.chain([(viewer.node, 0)]).collect()
}

#[cfg(test)]
mod tests;
