//! Renewed deadlines keep few entries in the expiry index, and keys still expire on time.

use xxhash_rust::xxh3::xxh3_64;

use super::*;
use crate::reference::ReferenceModel;
use crate::testing::commands;

const HOUR: u64 = 3_600_000;

fn sweeps() -> [Operation; 2] {
    [clock(0), Deadline::Date(0)].map(|from| sweep(from, 1_000))
}

/// The number of index entries, and of records.
fn counts(replica: &Replica) -> (usize, usize) {
    let rows = replica.dump();
    let count = |kinds: &[u8]| rows.iter().filter(|row| kinds.contains(&row.0[0])).count();
    (count(&[2, 6]), count(&[1]))
}

/// `renew` gets a TTL and the same deadline as a date.
fn check_renewals(start: &str, renew: impl Fn(u64, u64) -> Vec<Operation>) {
    for jitter_max in [1, HOUR / 10] {
        let mut replica = Replica::new();
        replica.run_at(
            NOW,
            &[raise(first_with(Rules::shares_expiry_rows)), redis(start)],
        );
        let mut deadline = 0;
        for now in (NOW..NOW + 5 * HOUR).step_by(60_000) {
            let ttl = HOUR + xxh3_64(&now.to_be_bytes()) % jitter_max;
            deadline = now + ttl;
            replica.run_at(now, &[&sweeps()[..], &renew(ttl, deadline)].concat());
            let (entries, records) = counts(&replica);
            assert!(
                entries <= 12 && records == 1,
                "{entries}: {:?}",
                renew(0, 0)
            );
        }
        replica.run_at(deadline - 1, &sweeps());
        assert_eq!(counts(&replica).1, 1, "{:?}", renew(0, 0));
        replica.run_at(deadline, &sweeps());
        assert_eq!(counts(&replica).1, 0, "{:?}", renew(0, 0));
        replica.run_at(deadline + HOUR, &sweeps());
        assert_eq!(counts(&replica), (0, 0), "{:?}", renew(0, 0));
    }
}

#[test]
fn renewals_by_opcodes_keep_few_entries_and_expire_on_time() {
    let at = |date| Expiry::At(StampMillis::new(date));
    check_renewals("set k v", |ttl, _| vec![expire("k", Expiry::After(ttl))]);
    check_renewals("hset k f v", |ttl, _| vec![expire("k", Expiry::After(ttl))]);
    check_renewals("hset k f v", |_, date| vec![expire("k", at(date))]);
    check_renewals("ping", |ttl, _| vec![set_expiring("k", Expiry::After(ttl))]);
    check_renewals("ping", |_, date| vec![set_expiring("k", at(date))]);
    check_renewals("ping", |ttl, _| {
        vec![set("k", "v"), expire("k", Expiry::After(ttl))]
    });
}

#[test]
fn renewals_by_requests_keep_few_entries_and_expire_on_time() {
    for (start, line) in [
        ("set k v", "getex k px TTL"),
        ("set k v", "set k v pxat DATE"),
        ("sadd k m", "pexpire k TTL"),
        ("hset k f v", "pexpireat k DATE"),
        ("hset k f v", "hpexpire k TTL fields 1 f"),
        ("ping", "hsetex k px TTL fields 1 f v"),
    ] {
        check_renewals(start, |ttl, date| {
            let line = line.replace("TTL", &ttl.to_string());
            vec![redis(&line.replace("DATE", &date.to_string()))]
        });
    }
}

#[test]
fn a_later_deadline_writes_only_the_record_and_keeps_an_entry_of_an_older_version() {
    let mut replica = Replica::new();
    let old = set_expiring("k", Expiry::After(HOUR));
    replica.run_at(NOW, &[old, raise(first_with(Rules::shares_expiry_rows))]);
    let writes = |operations: &[Operation]| replica.trial(operations).1.len();
    let later = expire("k", Expiry::After(9 * HOUR));
    assert_eq!(writes(std::slice::from_ref(&later)) - writes(&[]), 1);
    assert_eq!(writes(&[redis("expire k 9000")]) - writes(&[]), 1);
    replica.run_at(NOW, &[later]);
    replica.run_at(NOW + HOUR, &sweeps());
    assert_eq!(counts(&replica), (1, 1));
    replica.run_at(NOW + 9 * HOUR, &sweeps());
    assert_eq!(counts(&replica), (0, 0));
}

#[test]
fn sweeps_of_distant_deadlines_equal_the_model() {
    let mut draws = (0_u64..).map(|count| xxh3_64(&count.to_be_bytes()));
    let mut below = |end: u64| draws.next().unwrap() % end;
    let (mut replica, mut model) = (Replica::new(), ReferenceModel::default());
    for index in 0..3_000 {
        let (now, key) = (
            NOW + 1_000 * index,
            ["a", "b", "c", "d", "e"][usize::try_from(below(5)).unwrap()],
        );
        let expiry = match below(8) {
            0 => Expiry::Never,
            1 | 2 => Expiry::At(StampMillis::new(now + below(90_000))),
            _ => Expiry::After(below(90_000)),
        };
        let operation = match below(8) {
            _ if index < 2 => raise(5),
            _ if index == 300 => raise(first_with(Rules::shares_expiry_rows)),
            0 => set_expiring(key, Expiry::Keep),
            1 => set_expiring(key, expiry),
            2 => increment(key, 1, expiry),
            3 | 4 => expire(key, expiry),
            5 => sweep(Deadline::Date(0), 2),
            _ => sweep(clock(0), 2),
        };
        let own = sub_batch(id(1, 1, index + 1), index + 1, &commands(&[operation]));
        model.tick(now);
        let expected = model.apply(index << 16, &own, |_| ());
        let applied = replica.apply(&entry(now, vec![own]));
        assert_eq!(applied.outcome.sub_batches, [expected], "{index}");
    }
}
