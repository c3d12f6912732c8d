use bytes::Bytes;
use kelp_seams::Monotonic;

use crate::{
    Anomaly, CallId, Change, Condition, History, KeyLimits, KeyVerdict, Operation, Page, ProcessId,
    Record, Reply, Seen, check_each_key, check_keys,
};

fn own(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn read() -> Operation {
    Operation::Read { key: own("a") }
}

fn write(value: &str) -> Operation {
    Operation::Write {
        key: own("a"),
        value: own(value),
    }
}

fn value(text: &str) -> Seen {
    Seen::Value(Some(own(text)))
}

/// Records a call and its reply; `None` is an unknown outcome.
fn reported(history: &History, operation: Operation, seen: Option<Seen>) -> CallId {
    let now = Monotonic::from_nanos(0);
    let call = history.invoke(now, ProcessId::new(0), None, operation);
    if let Some(seen) = seen {
        history.ok(call, now, Reply::new(seen));
    }
    call
}

fn check(steps: &[(Operation, Option<Seen>)], refused: Option<usize>) {
    let history = History::new();
    for (operation, seen) in steps {
        reported(&history, operation.clone(), seen.clone());
    }
    let found = check_keys(&history, KeyLimits::default());
    match refused {
        None => drop(found.unwrap()),
        Some(call) => {
            let found = found.unwrap_err();
            assert_eq!(found.anomaly, Anomaly::NotLinearizable);
            assert_eq!(found.call, Some(CallId::new(call)), "{found}");
            assert!(found.neighbours[0].starts_with("refused: #"), "{found}");
        }
    }
}

#[test]
fn the_proof_of_a_stale_read_has_only_the_calls_that_show_it() {
    let proof = |last: Seen| {
        let history = History::new();
        for text in ["0", "1", "2", "3"] {
            reported(&history, write(text), Some(Seen::Done));
            reported(&history, read(), Some(value(text)));
        }
        reported(&history, read(), Some(last));
        let mut found = None;
        check_each_key(&history.calls(), KeyLimits::default(), |_, verdict| {
            if let KeyVerdict::Found(finding) = verdict {
                let proof = finding.proof.iter().map(|call| call.get());
                found = Some((finding.anomaly, proof.collect::<Vec<_>>()));
            }
        });
        found
    };
    assert_eq!(proof(value("3")), None);
    assert_eq!(proof(value("1")), Some((Anomaly::StaleRead, vec![2, 4, 8])));
    assert_eq!(
        proof(Seen::Value(None)),
        Some((Anomaly::StaleRead, vec![7, 8]))
    );
    assert_eq!(proof(value("9")).unwrap().0, Anomaly::NotLinearizable);
}

#[test]
fn reads_follow_writes() {
    let done = || Some(Seen::Done);
    check(&[(write("1"), done()), (read(), Some(value("1")))], None);
    check(&[(write("1"), done()), (read(), Some(value("2")))], Some(1));
    check(
        &[(write("1"), done()), (read(), Some(Seen::Value(None)))],
        Some(1),
    );
    let overwritten = [(write("1"), done()), (write("2"), done())];
    check(
        &[&overwritten[..], &[(read(), Some(value("1")))]].concat(),
        Some(2),
    );
}

#[test]
fn a_write_without_an_answer_may_happen_late_or_never() {
    let open = [(write("1"), None), (read(), Some(Seen::Value(None)))];
    check(&open, None);
    let seen = [&open[..], &[(read(), Some(value("1")))]].concat();
    check(&seen, None);
    check(
        &[&seen[..], &[(read(), Some(Seen::Value(None)))]].concat(),
        Some(3),
    );
}

#[test]
fn a_condition_that_did_not_hold_is_found() {
    let swap = Operation::CompareAndSwap {
        key: own("a"),
        condition: Condition::Value(own("1")),
        value: Some(own("3")),
    };
    let begin = [
        (write("1"), Some(Seen::Done)),
        (write("2"), Some(Seen::Done)),
    ];
    let with = |applied| [&begin[..], &[(swap.clone(), Some(Seen::Applied(applied)))]].concat();
    check(&with(false), None);
    check(&with(true), Some(2));
}

#[test]
fn calls_on_several_keys_are_parts_of_each() {
    let delete = Operation::Batch(vec![
        Change::Delete { key: own("a") },
        Change::Delete { key: own("b") },
    ]);
    let page = Operation::Scan(Page {
        start: own("a"),
        end: None,
        limit: None,
        reverse: false,
    });
    let records = |values: &[&str]| {
        let record = |text: &&str| Record {
            key: own("a"),
            value: own(text),
            revision: None,
        };
        Some(Seen::Records {
            records: values.iter().map(record).collect(),
            more: false,
        })
    };
    let begin = [(write("1"), Some(Seen::Done))];
    check(
        &[&begin[..], &[(page.clone(), records(&["1"]))]].concat(),
        None,
    );
    check(
        &[&begin[..], &[(page.clone(), records(&[]))]].concat(),
        Some(1),
    );
    let gone = [&begin[..], &[(delete, Some(Seen::Deleted(1)))]].concat();
    check(&[&gone[..], &[(page.clone(), records(&[]))]].concat(), None);
    check(&[&gone[..], &[(page, records(&["1"]))]].concat(), Some(2));
}

#[test]
fn a_search_that_is_given_up_refuses_the_run() {
    let history = History::new();
    let now = Monotonic::from_nanos(0);
    // No subset of these increments of unknown outcome sums to the value read.
    for power in 0..12 {
        let operation = Operation::Increment {
            key: own("a"),
            delta: 2 << power,
        };
        history.invoke(now, ProcessId::new(0), None, operation);
    }
    reported(&history, read(), Some(value("1")));
    let limits = KeyLimits {
        steps_max: 100,
        ..KeyLimits::default()
    };
    let refused = check_keys(&history, limits).unwrap_err();
    assert_eq!(refused.anomaly, Anomaly::Undecided);
    let refused = check_keys(&history, KeyLimits::default()).unwrap_err();
    assert_eq!(refused.anomaly, Anomaly::NotLinearizable);
    // A key with too many open calls is skipped.
    let limits = KeyLimits {
        open_max: 11,
        ..KeyLimits::default()
    };
    assert_eq!(check_keys(&history, limits).unwrap().passed_over, 1);
}

#[test]
fn keys_are_sampled_evenly() {
    let history = History::new();
    for number in 0..10 {
        let operation = Operation::Write {
            key: own(&format!("k{number}")),
            value: own("1"),
        };
        reported(&history, operation, Some(Seen::Done));
    }
    let limits = KeyLimits {
        keys_max: 5,
        ..KeyLimits::default()
    };
    let report = check_keys(&history, limits).unwrap();
    assert_eq!((report.keys, report.beyond_sample, report.calls), (5, 5, 5));
}
