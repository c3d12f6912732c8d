use kelp_history::{ProcessId, Reply, Seen};
use kelp_seams::Monotonic;

use super::*;

const SECOND: u64 = 1_000_000_000;

fn record(history: &History, second: u64, operation: Operation, seen: Seen) {
    let now = Monotonic::from_nanos(second * SECOND);
    history.ok(
        history.invoke(now, ProcessId::new(0), None, operation),
        now,
        Reply::new(seen),
    );
}

/// One write in each of `count` seconds, except for seconds 5 and 6, in which a node was down.
fn history(count: u64, effect: Option<&str>) -> History {
    let (history, key) = (History::new(), Bytes::from("steady/0"));
    let (target, workloads) = ("<script>".to_owned(), vec!["steady".to_owned()]);
    history.note(
        Monotonic::default(),
        Note::Run {
            target,
            workloads,
            seed: 7,
        },
    );
    for second in (0..count).filter(|second| !(5..=6).contains(second)) {
        let (key, value) = (key.clone(), second.to_string().into());
        record(
            &history,
            second,
            Operation::Write { key, value },
            Seen::Done,
        );
    }
    let fault = Note::Fault {
        kind: "kill".to_owned(),
        text: "kill \"n1\" <b>".to_owned(),
        from: 4 * SECOND,
        to: 6 * SECOND,
        effect: effect.map(str::to_owned),
    };
    history.note(Monotonic::default(), fault);
    history
}

fn last_line(history: &History) -> String {
    Verdict::of(history, Vec::new()).lines().pop().unwrap()
}

#[test]
fn the_result_has_the_fields_of_its_format() {
    let verdict = Verdict::of(&history(30, Some("down")), Vec::new());
    let json = serde_json::to_string_pretty(&verdict).unwrap();
    assert_eq!(
        json,
        include_str!("../../testdata/v1/result.json").trim_end()
    );
}

#[test]
fn a_run_that_proves_too_little_is_unknown() {
    assert_eq!(
        last_line(&history(30, Some("down"))),
        "valid: no anomaly in 28 calls under 1 fault"
    );
    assert_eq!(
        last_line(&history(30, None)),
        "unknown: no fault of the kind kill had a visible effect"
    );
    assert_eq!(
        last_line(&history(10, Some("down"))),
        "unknown: fewer than 20 calls succeeded in: steady"
    );
    assert!(last_line(&History::new()).starts_with("unknown: "));
    let damaged = Verdict::of(&history(30, Some("down")), vec!["cut".to_owned()]);
    assert_eq!(damaged.conclusion, Conclusion::Unknown);
}

#[test]
fn an_anomaly_outweighs_doubts_and_the_report_shows_it_as_text() {
    let history = history(10, None);
    let read = Operation::Read {
        key: "steady/0".into(),
    };
    record(&history, 11, read, Seen::Value(Some("8".into())));
    assert_eq!(last_line(&history), "invalid: stale read in steady");
    let verdict = Verdict::of(&history, Vec::new());
    assert_eq!(verdict.anomalies[0].proof.len(), 3);
    let page = crate::report(&verdict, &history);
    assert!(page.contains("stale read") && page.contains("kill &quot;n1&quot; &lt;b&gt;"));
    assert!(!page.contains("<script") && !page.contains("<b>") && !page.contains("NaN"));
}
