//! Commands on many keys: what other connections and later commands see of them.

use super::*;

#[test]
fn many_keys_are_set_and_deleted_all_at_once() {
    let cluster = TestCluster::start(3);
    let mut wire = cluster.wire(0);
    let writer = thread::spawn(move || {
        for round in 0..200 {
            wire.check(&format!("MSET a {round} b {round} c {round}"), "OK");
            if round % 10 == 9 {
                assert_eq!(wire.ask("DEL a b c"), ":3");
            }
        }
    });
    let mut wire = cluster.wire(1);
    for _ in 0..200 {
        let reply = wire.ask("MGET a b c");
        let values: Vec<_> = reply.trim_matches(['[', ']']).split(' ').collect();
        assert!(values.iter().all(|value| *value == values[0]), "{reply}");
        let count = wire.ask("EXISTS a b c");
        assert!([":0", ":3"].contains(&count.as_str()), "{count}");
    }
    writer.join().unwrap();
}

#[test]
fn clearing_a_large_database_is_done_before_what_stands_behind_it() {
    const KEYS: usize = 25_000;
    let (_cluster, mut wire) = alone();
    let mut lines = Vec::new();
    for start in (0..KEYS).step_by(1_000) {
        let pairs = (start..start + 1_000).map(|key| format!("key:{key} v"));
        lines.push(format!("MSET {}", pairs.collect::<Vec<_>>().join(" ")));
    }
    lines.push("DBSIZE; FLUSHDB; DBSIZE; SET k v; DBSIZE".to_owned());
    let replies = format!("{}:{KEYS}; OK; :0; OK; :1", "OK; ".repeat(KEYS / 1_000));
    wire.check(&lines.join("; "), &replies);
}
