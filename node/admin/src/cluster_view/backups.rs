//! The line about the backups that the cluster takes itself. They have no effect on its health.

use std::time::Duration;

use super::Answer;
use crate::certs::expiry::in_words;
use crate::status_report::ReportedBackups;

/// The leader's report, or else that of any node with a schedule, with what a follower has found.
pub(super) fn combined(answers: &[Answer], leader: Option<u16>) -> Option<ReportedBackups> {
    let scheduled = answers.iter().filter(|answer| answer.backups().is_some());
    let chosen = scheduled.max_by_key(|answer| Some(answer.member.id) == leader)?;
    let mut report = chosen.backups()?.clone();
    let mut all = answers.iter().filter_map(Answer::backups);
    report.unshared = all.find_map(|own| own.unshared.clone());
    Some(report)
}

pub(super) fn note(backups: &ReportedBackups) -> String {
    let age = |at_ms: u64| {
        in_words(Duration::from_millis(
            backups.reported_ms.saturating_sub(at_ms),
        ))
    };
    let mut parts = vec![backups.last_ms.map_or_else(
        || "none is known".to_owned(),
        |at_ms| format!("the last is {} old", age(at_ms)),
    )];
    parts.extend(backups.is_running.then(|| "one is running".to_owned()));
    let archived = backups.archived_ms.map(age);
    parts.extend(archived.map(|age| format!("the log was archived {age} ago")));
    if let Some(newest) = backups.restorable_ms.map(age) {
        let oldest = backups.restorable_since_ms.map(age);
        parts.push(match oldest.filter(|oldest| *oldest != newest) {
            Some(oldest) => format!("any time from {oldest} to {newest} ago can be restored"),
            None => format!("the state of {newest} ago can be restored"),
        });
    }
    parts.extend(
        backups
            .missing
            .as_ref()
            .map(|cause| format!("some earlier states are lost ({cause})")),
    );
    let problem = backups
        .problem()
        .map(|cause| format!("; they FAIL: {cause}"));
    let (target, problem) = (&backups.target, problem.unwrap_or_default());
    format!("backups to {target}: {}{problem}\n", parts.join(", "))
}

#[cfg(test)]
mod tests {
    use super::super::{ClusterView, Health};
    use super::*;
    use crate::testing::up;

    #[test]
    fn a_span_whose_ends_read_alike_is_one_state() {
        let line = note(&ReportedBackups {
            reported_ms: 10_000,
            restorable_since_ms: Some(1_100),
            restorable_ms: Some(1_900),
            ..ReportedBackups::default()
        });
        assert!(line.contains("the state of 8 seconds ago"), "{line}");
    }

    #[test]
    fn the_line_has_the_report_of_the_leader() {
        let mut answers = [up(1, Some(1)), up(2, Some(1)), up(3, Some(1))];
        let view = |answers: &[Answer]| ClusterView::new("c".to_owned(), answers);
        assert!(!view(&answers).json().contains("backups"));
        let unknown = ReportedBackups {
            target: "s3://b/p".to_owned(),
            reported_ms: 10_000_000,
            ..ReportedBackups::default()
        };
        answers[2].report.as_mut().unwrap().backups = Some(unknown.clone());
        assert_eq!(
            view(&answers).notes(),
            "backups to s3://b/p: none is known\n"
        );
        answers[0].report.as_mut().unwrap().backups = Some(ReportedBackups {
            last_ms: Some(9_700_000),
            archived_ms: Some(9_960_000),
            archive_failure: Some("no space".to_owned()),
            ..unknown
        });
        assert_eq!(
            view(&answers).notes(),
            "backups to s3://b/p: the last is 5 minutes old, the log was archived 40 seconds ago; \
             they FAIL: no space\n"
        );
        assert_eq!(view(&answers).health(), Health::Healthy);
        answers[0].report.as_mut().unwrap().backups = Some(ReportedBackups {
            restorable_since_ms: Some(9_700_000),
            restorable_ms: Some(9_960_000),
            target: "b".to_owned(),
            ..answers[2].backups().unwrap().clone()
        });
        answers[2]
            .report
            .as_mut()
            .unwrap()
            .backups
            .as_mut()
            .unwrap()
            .unshared = Some("not shared".to_owned());
        assert_eq!(
            view(&answers).notes(),
            "backups to b: none is known, any time from 5 minutes to 40 seconds ago can be restored; \
             they FAIL: not shared\n"
        );
    }
}
