use kelp_state::Revision;

use super::*;

fn held(key: &'static str, revision: u64) -> Held {
    let record = Record {
        revision: Revision::new(revision),
        expire_at: None,
        value: Bytes::from_static(b"value"),
    };
    Held::Record(0, Bytes::from_static(key.as_bytes()), record)
}

#[test]
fn equal_records_are_no_difference() {
    let both = [held("a", 1), held("b", 2)];
    assert_eq!(difference(&both, &both), None);
}

#[test]
fn a_record_that_one_lacks_or_has_otherwise_is_a_difference() {
    let whole = [held("a", 1), held("b", 2)];
    for other in [&whole[..1], &whole[1..], &[held("a", 1), held("b", 3)]] {
        assert!(difference(&whole, other).is_some());
        assert!(difference(other, &whole).is_some());
    }
}
