use bytes::Bytes;

use super::OwnKey;
use kelp_history::{Operation, Outcome, Reply, Seen};

const KEY: Bytes = Bytes::from_static(b"k");

fn value(text: &'static str) -> Bytes {
    Bytes::from_static(text.as_bytes())
}

fn write(key: &mut OwnKey, text: &'static str, is_acknowledged: bool) {
    let outcome = if is_acknowledged {
        Outcome::Ok(Reply::new(Seen::Done))
    } else {
        Outcome::Info(String::new())
    };
    let value = value(text);
    key.check_next(&Operation::Write { key: KEY, value }, &outcome)
        .unwrap();
}

fn read(key: &mut OwnKey, text: Option<&'static str>) -> bool {
    let seen = Seen::Value(text.map(value));
    let outcome = Outcome::Ok(Reply::new(seen));
    key.check_next(&Operation::Read { key: KEY }, &outcome)
        .is_ok()
}

#[test]
fn a_read_finds_the_write_before_it_and_none_behind_it() {
    let mut key = OwnKey::new(KEY);
    assert!(read(&mut key, None));
    write(&mut key, "a", true);
    assert!(!read(&mut key, None));
    assert!(!read(&mut key, Some("b")));
    assert!(read(&mut key, Some("a")));
    write(&mut key, "b", true);
    assert!(!read(&mut key, Some("a")));
}

#[test]
fn an_open_write_may_come_until_a_later_one_is_acknowledged() {
    let mut key = OwnKey::new(KEY);
    write(&mut key, "a", true);
    write(&mut key, "b", false);
    assert!(read(&mut key, Some("a")));
    assert!(read(&mut key, Some("b")));
    assert!(!read(&mut key, Some("a")));
    write(&mut key, "c", false);
    write(&mut key, "d", true);
    assert!(!read(&mut key, Some("c")));
}
