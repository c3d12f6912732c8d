//! Commands at the limits of their sizes.

use super::*;

#[test]
fn keys_and_values_over_the_limits_are_refused_by_a_reply() {
    let (_cluster, mut wire) = alone();
    let large = vec![b'v'; 16 << 20];
    wire.send_words(&[b"SET", b"k", &large]);
    assert_eq!(wire.next().as_deref(), Some("OK"));
    assert_eq!(wire.ask("STRLEN k"), format!(":{}", 16 << 20));
    let larger = [&large[..], b"v"].concat();
    let long = vec![b'k'; (32 << 10) + 1];
    let refused: [&[&[u8]]; 5] = [
        &[b"SET", b"k", &larger],
        &[b"APPEND", b"k", b"v"],
        &[b"SET", &long, b"v"],
        &[b"INCR", b""],
        &[b"MSET", b"a", b"1", b"b", &larger],
    ];
    for words in refused {
        wire.send_words(words);
        wire.expect_start("-ERR ");
    }
    let third = &large[..11 << 20];
    wire.send_words(&[b"MSET", b"a", third, b"b", third, b"c", third]);
    let reply = wire.next().expect("a reply");
    assert!(reply.starts_with("-ERR the keys and values are over"));
    assert!(reply.contains("bytes together"), "{reply}");
    assert_eq!(wire.ask("EXISTS a b"), ":0");
    assert_eq!(wire.ask("MGET a b"), "[nil nil]");
    let line = format!("MGET{}", " k".repeat(9));
    wire.check_start(&line, "-ERR the reply is over");
}
