use super::*;

#[test]
fn put_is_a_grpc_frame_around_two_fields() {
    let expected = b"\x00\x00\x00\x00\x06\x0a\x01k\x12\x01v";
    assert_eq!(put(b"k", b"v").as_ref(), expected);
}

#[test]
fn length_over_127_takes_two_bytes() {
    let message = put(b"k", &[b'v'; 300]);
    assert_eq!(message[5..11], *b"\x0a\x01k\x12\xac\x02");
    assert_eq!(message.len(), 11 + 300);
}

#[test]
fn a_transaction_nests_its_puts() {
    let expected = b"\x0a\x09\x08\x01\x10\x01\x1a\x01a\x28\x00\
        \x12\x08\x12\x06\x0a\x01a\x12\x01v\
        \x12\x08\x12\x06\x0a\x01b\x12\x01v\
        \x1a\x08\x12\x06\x0a\x01a\x12\x01v";
    assert_eq!(&transaction([b"a", b"b"], b"v")[5..], expected);
}

#[test]
fn a_watch_ends_behind_its_prefix() {
    assert_eq!(&watch(b"a:")[5..], b"\x0a\x08\x0a\x02a:\x12\x02a;");
}

#[test]
fn events_of_a_response_are_counted_among_other_fields() {
    let response = b"\x0a\x02\x08\x01\x10\x05\x5a\x01x\x5a\x00\x20\x01";
    assert_eq!(watched_changes(response), Some(2));
    assert_eq!(watched_changes(b"\x5a\x05x"), None);
    assert_eq!(watched_changes(b""), Some(0));
}
