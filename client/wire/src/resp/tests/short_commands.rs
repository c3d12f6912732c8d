//! Short commands, compared with a stream that arrives byte by byte and so passes every state.

use super::*;

fn check(stream: &[u8]) {
    let cuts: Vec<_> = (1..stream.len()).collect();
    let tight = RespLimits {
        argument_count_max: 3,
        bulk_bytes_max: 11,
        command_bytes_max: 36,
        ..RespLimits::NODE
    };
    for limits in [tight, RespLimits::NODE] {
        assert_eq!(
            parse_all(limits, stream),
            parse_in_pieces(limits, stream, &cuts),
            "{stream:?}"
        );
    }
    let mut short = ShortCommand::default();
    if let Some(end) = short.parse(stream, 0) {
        let words: Owned = short
            .arguments(stream)
            .from(0)
            .map(<[u8]>::to_vec)
            .collect();
        assert_eq!(encode(&words), stream[..end]);
    }
}

#[test]
fn a_changed_byte_has_the_same_effect_in_a_complete_command() {
    for bytes in [0, 9, 10, 11, 12, 100] {
        let stream = encode(&[b"get".to_vec(), vec![b'1'; bytes], Vec::new()]);
        for at in 0..stream.len() {
            for byte in *b"*$-/014:\r\n" {
                let mut changed = stream.clone();
                changed[at] = byte;
                check(&changed);
            }
        }
    }
}

#[test]
fn a_command_is_short_once_it_is_complete_and_within_the_limits() {
    for (count, bytes, is_short) in [
        (8, 1, true),
        (9, 1, false),
        (2, 999, true),
        (2, 1_000, false),
    ] {
        let sent = vec![vec![b'x'; bytes]; count];
        let (stream, mut short) = (
            [&b"before"[..], &encode(&sent)].concat(),
            ShortCommand::default(),
        );
        assert!((0..stream.len()).all(|end| short.parse(&stream[..end], 6).is_none()));
        assert_eq!(short.parse(&stream, 6), is_short.then_some(stream.len()));
        assert!(!is_short || short.arguments(&stream).from(0).eq(&sent));
    }
}
