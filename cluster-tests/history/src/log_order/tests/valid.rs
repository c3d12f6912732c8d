//! Random histories of a correct cluster must pass, and fail after a single mutation.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::story::{Story, read};
use crate::log_order::check_log_order;
use crate::log_order::tests::cluster::right;
use crate::{Anomaly, History, KeyLimits, check_keys};

#[test]
fn histories_of_a_right_cluster_are_explained() {
    let mut total = [0; 4];
    for seed in 0..100 {
        let story = right(seed);
        let report = story.holds();
        for (total, part) in total.iter_mut().zip([
            report.reads,
            report.open_applied,
            report.open_lost,
            report.skipped_sub_batches,
        ]) {
            *total += part;
        }
        check_keys(&story.history, KeyLimits::default())
            .unwrap_or_else(|refused| panic!("seed {seed}: {refused}"));
    }
    assert!(total.iter().all(|part| *part > 50), "{total:?}");
}

#[test]
fn a_log_that_has_lost_an_entry_is_refused() {
    let mut found = 0;
    for seed in 0..40 {
        let mut story = right(seed);
        // Blank the entry, so that later entries keep their indexes.
        let place = 1 + story.log.entries.len() * 2 / 3;
        story.log.entries[place].payload = Bytes::from_static(&[0x40]);
        found += u32::from(story.check().is_err());
    }
    assert!(found >= 25, "{found}");
}

#[test]
fn an_answer_of_another_time_is_refused() {
    let mut anomalies = BTreeSet::new();
    for seed in 0..80 {
        let story = right(seed);
        if let Some(history) = with_first_answer_again(&story)
            && let Err(refused) = check_log_order(&history, story.log.entries.clone())
        {
            anomalies.insert(refused.anomaly);
        }
    }
    for anomaly in [Anomaly::StaleRead, Anomaly::Resurrected] {
        assert!(anomalies.contains(&anomaly), "{anomalies:?}");
    }
}

/// Mutates the history so that the last read of a key repeats the first read's reply.
fn with_first_answer_again(story: &Story) -> Option<History> {
    let text = story.history.to_jsonl();
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    let calls = story.history.calls();
    let mut answers = calls
        .iter()
        .filter(|call| call.operation == read("k0") && call.reply().is_some())
        .map(|call| {
            let head = format!("\"type\":\"ok\",\"call\":{},", call.id.get());
            let line = lines.iter().position(|line| line.contains(&head));
            let line = line.expect("an answered call has a line");
            let (start, answer) = lines[line].split_once(&head).expect("it has this head");
            (line, format!("{start}{head}"), answer.to_owned())
        });
    let (_, _, first) = answers.next()?;
    let (line, head, _) = answers.last()?;
    lines[line] = format!("{head}{first}");
    Some(History::from_jsonl(&lines.join("\n")).expect("only an answer was exchanged"))
}
