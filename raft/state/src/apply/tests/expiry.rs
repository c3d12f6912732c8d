//! Key expiry by entry timestamps.

use super::operations::set;
use super::redis::run;
use super::*;

const SECOND: u64 = 1_000;

fn put(key: &'static str, expiry: Expiry) -> Operation {
    Operation::Put {
        key: Bytes::from_static(key.as_bytes()),
        value: Bytes::from_static(b"value"),
        expiry,
    }
}

fn expire(key: &'static str, expiry: Expiry) -> Operation {
    let key = Bytes::from_static(key.as_bytes());
    Operation::Expire { key, expiry }
}

fn at(millis: u64) -> Expiry {
    Expiry::At(StampMillis::new(millis))
}

fn clock(millis: u64) -> Deadline {
    Deadline::Clock(StampMillis::new(millis))
}

fn sweep(from: u64, count_max: u32) -> Operation {
    Operation::Sweep {
        from: clock(from),
        count_max,
    }
}

/// Sweeps; returns the number of keys removed and the time to resume at.
fn swept(replica: &mut Replica, stamp: u64, from: u64, count_max: u32) -> (u32, u64) {
    let replies = run(replica, stamp, &[sweep(from, count_max)]);
    assert_eq!(replies[0].status, ReplyStatus::Ok);
    let (removed, left_from) = replies[0].value.split_first_chunk().unwrap();
    let left_from = u64::from_be_bytes(left_from.try_into().unwrap());
    (u32::from_be_bytes(*removed), left_from)
}

fn deadline(replica: &Replica, key: &[u8]) -> Option<u64> {
    let record = replica.view().get(0, key).unwrap().unwrap();
    record.expire_at.map(Deadline::millis)
}

#[test]
fn a_key_expires_exactly_when_the_replicated_clock_reaches_its_deadline() {
    let mut replica = Replica::new();
    run(&mut replica, SECOND, &[put("a", Expiry::After(SECOND))]);
    run(&mut replica, 2 * SECOND - 1, &[]);
    assert!(replica.value(b"a").is_some());
    // A new leader's stamps may lag, but the clock does not go back.
    run(&mut replica, 0, &[]);
    assert!(replica.value(b"a").is_some());
    run(&mut replica, 2 * SECOND, &[]);
    assert_eq!(replica.value(b"a"), None);
    run(&mut replica, 0, &[]);
    assert_eq!(replica.value(b"a"), None);
}

#[test]
fn a_write_clears_the_deadline_unless_it_keeps_it() {
    let mut replica = Replica::new();
    let lease = put("a", at(9 * SECOND));
    run(
        &mut replica,
        SECOND,
        &[lease.clone(), put("a", Expiry::Keep)],
    );
    assert_eq!(deadline(&replica, b"a"), Some(9 * SECOND));
    run(&mut replica, SECOND, &[set("a", "new")]);
    assert_eq!(deadline(&replica, b"a"), None);
    run(&mut replica, SECOND, &[lease, expire("a", Expiry::Never)]);
    assert_eq!(deadline(&replica, b"a"), None);
    run(&mut replica, SECOND, &[put("new", Expiry::Keep)]);
    assert_eq!(deadline(&replica, b"new"), None);
}

#[test]
fn a_deadline_that_has_passed_removes_the_key() {
    let mut replica = Replica::new();
    let operations = [
        set("a", ""),
        set("b", ""),
        put("a", at(SECOND)),
        expire("b", at(5)),
        expire("b", at(9 * SECOND)),
        put("c", Expiry::After(0)),
    ];
    let replies = run(&mut replica, SECOND, &operations);
    assert_eq!(replies[3].status, ReplyStatus::Ok);
    assert_eq!(replies[4].status, ReplyStatus::NotFound);
    for key in [b"a", b"b", b"c"] {
        assert_eq!(replica.value(key), None, "{key:?}");
    }
    assert_eq!(replica.view().first_deadline(clock(0)).unwrap(), None);
}

#[test]
fn a_deadline_that_stays_changes_nothing() {
    let mut replica = Replica::new();
    let operations = [set("a", ""), expire("a", Expiry::Never)];
    let replies = run(&mut replica, SECOND, &operations);
    assert_eq!(replies[0], replies[1]);
}

#[test]
fn a_number_keeps_the_deadline_that_it_was_created_with() {
    let mut replica = Replica::new();
    let increment = |seconds: u64| Operation::Increment {
        key: Bytes::from_static(b"n"),
        delta: 1,
        expiry: Expiry::After(seconds * SECOND),
    };
    run(&mut replica, SECOND, &[increment(1), increment(5)]);
    assert_eq!(deadline(&replica, b"n"), Some(2 * SECOND));
    run(&mut replica, 2 * SECOND, &[increment(5)]);
    assert_eq!(replica.value(b"n"), Some(Bytes::from_static(b"1")));
    assert_eq!(deadline(&replica, b"n"), Some(7 * SECOND));
}

#[test]
fn a_sweep_removes_expired_keys_and_keeps_extended_ones() {
    let mut replica = Replica::new();
    let operations = [
        put("dead", at(2 * SECOND)),
        put("longer", at(2 * SECOND)),
        put("for ever", at(3 * SECOND)),
        put("later", at(5 * SECOND)),
        expire("longer", at(6 * SECOND)),
        expire("for ever", Expiry::Never),
    ];
    run(&mut replica, SECOND, &operations);
    assert_eq!(swept(&mut replica, SECOND, 0, 9), (0, SECOND + 1));
    // The sweep visits two index entries, but only one of the keys has expired.
    assert_eq!(swept(&mut replica, 4 * SECOND, 0, 2), (1, 3 * SECOND));
    assert_eq!(
        swept(&mut replica, 4 * SECOND, 3 * SECOND, 2),
        (0, 4 * SECOND + 1)
    );
    let left = replica.view().first_deadline(clock(0)).unwrap();
    assert_eq!(left, Some(clock(5 * SECOND)));
    let held = ["longer", "for ever", "later"].map(|key| replica.value(key.as_bytes()));
    assert!(held.iter().all(Option::is_some), "{held:?}");
    assert_eq!(swept(&mut replica, 9 * SECOND, 0, 9), (2, 9 * SECOND + 1));
    assert_eq!(replica.value(b"longer"), None);
    let records = replica.dump().into_iter().filter(|(key, _)| key[0] == 1);
    assert_eq!(records.count(), 1, "only what lives for ever is left");
}

#[test]
fn deadlines_of_version_1_leave_their_golden_state() {
    let mut replica = Replica::new();
    let first = [
        put("a", Expiry::After(SECOND)),
        put("b", at(9 * SECOND)),
        put("c", at(9 * SECOND)),
        expire("c", Expiry::After(2 * SECOND)),
    ];
    let second = [sweep(0, 1), expire("b", Expiry::Never)];
    let mut golden = Vec::new();
    for (stamp, operations) in [(SECOND, &first[..]), (4 * SECOND, &second[..])] {
        for reply in run(&mut replica, stamp, operations) {
            golden.push(reply.status.get());
            golden.extend_from_slice(&reply.value);
        }
    }
    golden.extend(replica.joined());
    crate::testing::golden::check("applied_deadlines.bin", &golden);
}

#[test]
fn a_range_does_not_count_expired_keys() {
    let mut replica = Replica::new();
    let keys = [
        put("a", at(2 * SECOND)),
        set("b", ""),
        put("c", at(2 * SECOND)),
    ];
    run(&mut replica, SECOND, &keys);
    let flush = Operation::DeleteRange {
        count_max: 1,
        first: Bytes::new(),
        end: Bytes::new(),
    };
    let replies = run(&mut replica, 2 * SECOND, &[flush]);
    assert_eq!(replies[0].value, Bytes::from_static(&[0, 0, 0, 1]));
}

#[test]
fn a_date_follows_the_wall_clocks_and_a_ttl_does_not() {
    let mut replica = Replica::new();
    let old = put("old", at(9 * SECOND));
    run(
        &mut replica,
        SECOND,
        &[old, Operation::RaiseFeatures { version: 5 }],
    );
    let keys = [
        put("date", at(9 * SECOND)),
        put("ttl", Expiry::After(8 * SECOND)),
    ];
    run(&mut replica, SECOND, &keys);
    let lives = |replica: &Replica| {
        ["old", "date", "ttl"].map(|key| replica.value(key.as_bytes()).is_some())
    };
    let set_offset = |millis| Operation::SetUnixOffset { millis };
    // Most wall clocks were 10 s behind and are corrected.
    run(&mut replica, SECOND, &[set_offset(10_000)]);
    assert_eq!(lives(&replica), [true, false, true]);
    // They are set back before any sweep.
    run(&mut replica, SECOND, &[set_offset(-2_000)]);
    assert_eq!(lives(&replica), [true; 3]);
    run(&mut replica, 10 * SECOND, &[]);
    assert_eq!(lives(&replica), [false, true, false]);
    let dates = Operation::Sweep {
        from: Deadline::Date(0),
        count_max: 9,
    };
    let removed = |replica: &mut Replica, stamp| {
        let reply = run(replica, stamp, std::slice::from_ref(&dates)).remove(0);
        reply.value.slice(..4)
    };
    assert_eq!(removed(&mut replica, 10 * SECOND), [0, 0, 0, 0][..]);
    assert_eq!(removed(&mut replica, 11 * SECOND), [0, 0, 0, 1][..]);
    replica.restart();
}

#[test]
fn a_node_stores_its_clock_offset() {
    let mut replica = Replica::new();
    let clock = MachineClock {
        boot: kelp_seams::MachineBoot::new([7; 16]),
        ahead_millis: 5,
    };
    let note = Operation::NoteMachine { clock };
    let raise = Operation::RaiseFeatures { version: 5 };
    run(&mut replica, SECOND, &[note.clone(), raise]);
    assert_eq!(replica.view().machine_of(NodeId::new(1)).unwrap(), None);
    run(&mut replica, SECOND, &[note]);
    let noted = [1, 2].map(|node| replica.view().machine_of(NodeId::new(node)).unwrap());
    assert_eq!(noted, [Some(clock), None]);
}
