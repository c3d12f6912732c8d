//! Random histories of a correct cluster must pass, and fail after a single mutation.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::scenario::{Scenario, read};
use crate::log_order::check_log_order;
use crate::log_order::tests::cluster::right;
use crate::{Anomaly, History, KeyLimits, check_keys};

#[test]
fn histories_of_a_correct_cluster_pass() {
    let mut total = [0; 4];
    for seed in 0..100 {
        let scenario = right(seed);
        let report = scenario.holds();
        for (total, part) in total.iter_mut().zip([
            report.reads,
            report.open_applied,
            report.open_lost,
            report.skipped_sub_batches,
        ]) {
            *total += part;
        }
        check_keys(&scenario.history, KeyLimits::default())
            .unwrap_or_else(|refused| panic!("seed {seed}: {refused}"));
    }
    assert!(total.iter().all(|part| *part > 50), "{total:?}");
}

#[test]
fn a_log_that_has_lost_an_entry_is_refused() {
    let mut found = 0;
    for seed in 0..40 {
        let mut scenario = right(seed);
        // Blank the entry, so that later entries keep their indexes.
        let place = 1 + scenario.log.entries.len() * 2 / 3;
        scenario.log.entries[place].payload = Bytes::from_static(&[0x40]);
        found += u32::from(scenario.check().is_err());
    }
    assert!(found >= 25, "{found}");
}

#[test]
fn an_answer_of_another_time_is_refused() {
    let mut anomalies = BTreeSet::new();
    for seed in 0..80 {
        let scenario = right(seed);
        if let Some(history) = with_first_answer_again(&scenario)
            && let Err(refused) = check_log_order(&history, scenario.log.entries.clone())
        {
            anomalies.insert(refused.anomaly);
        }
    }
    for anomaly in [Anomaly::StaleRead, Anomaly::Resurrected] {
        assert!(anomalies.contains(&anomaly), "{anomalies:?}");
    }
}

/// Mutates the history so that the last read of a key repeats the first read's reply.
fn with_first_answer_again(scenario: &Scenario) -> Option<History> {
    let text = scenario.history.to_jsonl();
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    let calls = scenario.history.calls();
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
