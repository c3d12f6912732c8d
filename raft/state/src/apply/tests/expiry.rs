//! Key expiry by entry timestamps.

use super::*;

const SECOND: u64 = 1_000;

fn at(millis: u64) -> Expiry {
    Expiry::At(StampMillis::new(millis))
}

/// Sweeps; returns the number of keys removed and the time to resume at.
fn swept(replica: &mut Replica, stamp: u64, from: u64, count_max: u32) -> (u32, u64) {
    let replies = replica.run_at(stamp, &[sweep(clock(from), count_max)]);
    assert_eq!(replies[0].status, ReplyStatus::Ok);
    let (removed, left_from) = replies[0].value.split_first_chunk().unwrap();
    let left_from = u64::from_be_bytes(left_from.try_into().unwrap());
    (u32::from_be_bytes(*removed), left_from)
}

fn deadline(replica: &Replica, key: &[u8]) -> Option<u64> {
    replica.record(key).expire_at.map(Deadline::millis)
}

#[test]
fn a_write_clears_the_deadline_unless_it_keeps_it() {
    let mut replica = Replica::new();
    let lease = set_expiring("a", at(9 * SECOND));
    replica.run_at(SECOND, &[lease.clone(), set_expiring("a", Expiry::Keep)]);
    replica.run_at(SECOND, &[append("a", "more")]);
    assert_eq!(deadline(&replica, b"a"), Some(9 * SECOND));
    replica.run_at(SECOND, &[set("a", "new")]);
    assert_eq!(deadline(&replica, b"a"), None);
    replica.run_at(SECOND, &[lease, expire("a", Expiry::Never)]);
    assert_eq!(deadline(&replica, b"a"), None);
    replica.run_at(SECOND, &[set_expiring("new", Expiry::Keep)]);
    assert_eq!(deadline(&replica, b"new"), None);
}

#[test]
fn a_deadline_that_has_passed_removes_the_key() {
    let mut replica = Replica::new();
    let operations = [
        set("a", ""),
        set("b", ""),
        set_expiring("a", at(SECOND)),
        expire("b", at(5)),
        expire("b", at(9 * SECOND)),
        set_expiring("c", Expiry::After(0)),
    ];
    let replies = replica.run_at(SECOND, &operations);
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
    let replies = replica.run_at(SECOND, &operations);
    assert_eq!(replies[0], replies[1]);
}

#[test]
fn a_number_keeps_the_deadline_that_it_was_created_with() {
    let mut replica = Replica::new();
    let increment = |seconds: u64| increment("n", 1, Expiry::After(seconds * SECOND));
    replica.run_at(SECOND, &[increment(1), increment(5)]);
    assert_eq!(deadline(&replica, b"n"), Some(2 * SECOND));
    replica.run_at(2 * SECOND, &[increment(5)]);
    assert_eq!(replica.value(b"n"), Some(Bytes::from_static(b"1")));
    assert_eq!(deadline(&replica, b"n"), Some(7 * SECOND));
}

#[test]
fn a_sweep_removes_expired_keys_and_keeps_extended_ones() {
    let mut replica = Replica::new();
    let operations = [
        set_expiring("dead", at(2 * SECOND)),
        set_expiring("longer", at(2 * SECOND)),
        set_expiring("for ever", at(3 * SECOND)),
        set_expiring("later", at(5 * SECOND)),
        expire("longer", at(6 * SECOND)),
        expire("for ever", Expiry::Never),
    ];
    replica.run_at(SECOND, &operations);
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
        set_expiring("a", Expiry::After(SECOND)),
        set_expiring("b", at(9 * SECOND)),
        set_expiring("c", at(9 * SECOND)),
        expire("c", Expiry::After(2 * SECOND)),
    ];
    let second = [sweep(clock(0), 1), expire("b", Expiry::Never)];
    let mut golden = Vec::new();
    for (stamp, operations) in [(SECOND, &first[..]), (4 * SECOND, &second[..])] {
        for reply in replica.run_at(stamp, operations) {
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
        set_expiring("a", at(2 * SECOND)),
        set("b", ""),
        set_expiring("c", at(2 * SECOND)),
    ];
    replica.run_at(SECOND, &keys);

    let replies = replica.run_at(2 * SECOND, &[delete_range(1, "", "")]);
    assert_eq!(replies[0].value, Bytes::from_static(&[0, 0, 0, 1]));
}

#[test]
fn a_date_follows_the_wall_clocks_and_a_ttl_does_not() {
    let mut replica = Replica::new();
    let old = set_expiring("old", at(9 * SECOND));
    replica.run_at(SECOND, &[old, raise(5)]);
    let keys = [
        set_expiring("date", at(9 * SECOND)),
        set_expiring("ttl", Expiry::After(8 * SECOND)),
    ];
    replica.run_at(SECOND, &keys);
    let lives = |replica: &Replica| {
        ["old", "date", "ttl"].map(|key| replica.value(key.as_bytes()).is_some())
    };
    let set_offset = |millis| Operation::SetUnixOffset { millis };
    // Most wall clocks were 10 s behind and are corrected.
    replica.run_at(SECOND, &[set_offset(10_000)]);
    assert_eq!(lives(&replica), [true, false, true]);
    // They are set back before any sweep.
    replica.run_at(SECOND, &[set_offset(-2_000)]);
    assert_eq!(lives(&replica), [true; 3]);
    replica.run_at(10 * SECOND, &[]);
    assert_eq!(lives(&replica), [false, true, false]);

    let removed = |replica: &mut Replica, stamp| {
        let reply = replica
            .run_at(stamp, &[sweep(Deadline::Date(0), 9)])
            .remove(0);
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
    replica.run_at(SECOND, &[note.clone(), raise(5)]);
    assert_eq!(replica.view().machine_of(NodeId::new(1)).unwrap(), None);
    replica.run_at(SECOND, &[note]);
    let noted = [1, 2].map(|node| replica.view().machine_of(NodeId::new(node)).unwrap());
    assert_eq!(noted, [Some(clock), None]);
}

#[test]
fn no_index_entry_is_written_behind_the_sweep() {
    let mut replica = Replica::new();
    replica.run_at(SECOND, &[raise(first_with(Rules::shares_expiry_rows))]);
    let mut now = SECOND;
    for left in [1, SECOND, 60 * SECOND, 3_600 * SECOND] {
        let end = now + 2 * left;
        replica.run_at(
            now,
            &[
                set_expiring("a", Expiry::After(left)),
                expire("a", Expiry::After(2 * left)),
            ],
        );
        while let Some(first) = replica.view().first_deadline(clock(0)).unwrap() {
            assert!(first.millis() > now, "{first:?} at {now}");
            now = first.millis();
            replica.run_at(now, &[sweep(clock(0), 10)]);
        }
        assert_eq!(now, end);
    }
}
