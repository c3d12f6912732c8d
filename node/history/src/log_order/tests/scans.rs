use super::scenario::{Scenario, own};
use crate::{Anomaly, Operation, Page, Record, Reply, Seen};

fn scan(start: &str, end: &str) -> Operation {
    Operation::Scan(Page {
        start: own(start),
        end: Some(own(end)),
        limit: None,
        reverse: false,
    })
}

fn records(pairs: &[(&str, &str)]) -> Reply {
    let record = |(key, value): &(&str, &str)| Record {
        key: own(key),
        value: own(value),
        revision: None,
    };
    Reply::new(Seen::Records {
        records: pairs.iter().map(record).collect(),
        more: false,
    })
}

fn begin() -> Scenario {
    let mut scenario = Scenario::new();
    scenario.write("k/a", "1");
    scenario.write("k/b", "2");
    scenario.write("z", "3");
    scenario
}

#[test]
fn a_scan_shows_all_of_its_range() {
    let mut scenario = begin();
    scenario.exchange(scan("k/", "k0"), records(&[("k/a", "1"), ("k/b", "2")]));
    scenario.exchange(scan("x", "y"), records(&[]));
    scenario.exchange(scan("z", "a"), records(&[]));
    assert_eq!(scenario.holds().reads, 3);
}

#[test]
fn a_scan_shows_nothing_else() {
    let check = |pairs: &[(&str, &str)], anomaly, words| {
        let mut scenario = begin();
        let call = scenario.exchange(scan("k/", "k0"), records(pairs));
        scenario.refused(anomaly, Some(call), words);
    };
    let phantom = Anomaly::Phantom;
    check(
        &[("k/a", "1"), ("k/aa", "9"), ("k/b", "2")],
        phantom,
        "\"k/aa\"",
    );
    check(
        &[("k/a", "1"), ("k/b", "2"), ("z", "3")],
        phantom,
        "not in the range",
    );
    check(&[("k/b", "2"), ("k/a", "1")], phantom, "out of order");
    check(&[("k/a", "1"), ("k/a", "1")], phantom, "out of order");
    let stale = Anomaly::StaleRead;
    check(
        &[("k/a", "1")],
        stale,
        "\"k/b\" was reported to hold nothing",
    );
    check(&[("k/a", "9"), ("k/b", "2")], Anomaly::DirtyRead, "\"k/a\"");
}

#[test]
fn a_scan_is_atomic() {
    for (a, b, holds) in [
        ("1", "2", true),
        ("3", "2", true),
        ("3", "4", true),
        ("1", "4", false),
    ] {
        let mut scenario = begin();
        let call = scenario.ask(scan("k/", "k0"));
        scenario.write("k/a", "3");
        scenario.write("k/b", "4");
        scenario.reported(call, records(&[("k/a", a), ("k/b", b)]));
        if holds {
            scenario.holds();
        } else {
            scenario.refused(Anomaly::TornRead, Some(call), "no place for all");
        }
    }
}

#[test]
fn a_full_page_says_nothing_of_what_follows() {
    for (reverse, shown, hidden) in [(false, "k/a", "k/b"), (true, "k/b", "k/a")] {
        let begin = || {
            let mut scenario = Scenario::new();
            scenario.write("k/a", "1");
            scenario.write("k/b", "1");
            scenario
        };
        let page = |limit| {
            Operation::Scan(Page {
                start: own("k/"),
                end: None,
                limit,
                reverse,
            })
        };
        let mut scenario = begin();
        scenario.exchange(page(Some(1)), records(&[(shown, "1")]));
        scenario.holds();
        let call = scenario.exchange(page(Some(1)), records(&[(hidden, "1")]));
        scenario.refused(Anomaly::StaleRead, Some(call), shown);
        let mut scenario = begin();
        let call = scenario.exchange(page(None), records(&[(shown, "1")]));
        scenario.refused(Anomaly::StaleRead, Some(call), hidden);
        let mut scenario = begin();
        let call = scenario.exchange(page(Some(0)), records(&[(shown, "1")]));
        scenario.refused(Anomaly::Phantom, Some(call), "too many");
    }
}
