//! Bitmaps against recorded replies, and their limits.

use crate::testing::{Random, Server, assert_as_recorded};

#[test]
fn replies_equal_those_of_redis() {
    let templates = [
        "setbit K O 0|1|1|1|2",
        "getbit K O|O|4294967295",
        "bitcount K R",
        "bitpos K 0|1|0|1|N R",
        "bitop and|OR|xor|not|x a|b|c K K| K|",
        "bitfield K S S| S|",
        "bitfield K overflow sat|fail S S",
        "bitfield_ro K get T O S||",
        "get K",
        r#"set a|b|c ""|\xff|12|"\xff\xff\xff\xff\xff\xff\xff\xff\xff"|"\x00\x00""#,
    ];
    let words: &[(&str, &[&str])] = &[
        ("K", &["a|b|c", "a|b|c", "a|b|c|list"]),
        (
            "O",
            &[
                "0|1|7|8",
                "13|63|64|65",
                "3|100|130",
                "#0|#1|#3|5|-1|x|4294967296|#",
            ],
        ),
        ("R", &["N|", "N N", "N N bit", "N N BIT|byte|x |||x"]),
        (
            "N",
            &[
                "0|1|2|7|8|9",
                "63|64|65|127|255|x",
                "-1|-2|-9|-128|-500",
                "0|-1|9223372036854775807|-4611686018427387904",
            ],
        ),
        (
            "T",
            &[
                "u1|i1|u8|i8",
                "i64|u63|i63",
                "i5|u17|i32",
                "u4|i16|u64|i0|U8|i",
            ],
        ),
        (
            "S",
            &[
                "get T O",
                "set|INCRBY T O N",
                "SET|incrby T O N",
                "overflow wrap|SAT|fail|",
            ],
        ),
    ];
    let mut lines: Vec<String> = [
        "rpush list 1 2 3 4 5",
        "bitcount a x",
        "bitpos a 0 x",
        "bitpos a 1",
        "bitfield a",
    ]
    .map(String::from)
    .into();
    lines.extend(Random::new(1).lines(4_000, &templates, words));
    lines.extend(["bitop and list none", "llen list"].map(String::from));
    // Redis refuses a BITCOUNT with only a start, and Valkey does not. Both refuse further words.
    for line in &mut lines {
        if line.starts_with("bitcount") && line.split_whitespace().count() == 3 {
            line.push_str(" 0 bit x");
        }
    }
    assert_as_recorded("bitmap", &lines, |_, _| {});
}

#[test]
fn write_beyond_the_longest_string_changes_nothing() {
    let mut server = Server::new();
    server.environment.value_bytes_max = 100;
    for (line, bytes_max) in [
        ("setbit k 800 1", 100),
        ("bitfield k set u8 0 1 incrby i64 4294967295 1", 1 << 29),
    ] {
        let error = format!("-ERR string exceeds maximum allowed size ({bytes_max} bytes)");
        server.check(line, &error);
        assert!(server.store.rows.is_empty());
    }
    server.check("setbit k 799 1", ":0");
}

#[test]
fn only_changes_are_written_and_they_keep_the_deadline() {
    let mut server = Server::new();
    server.run("set k a px 10");
    for (line, writes) in [
        ("setbit k 0 1", 1),
        ("setbit k 0 1", 0),
        ("setbit k 8 0", 1),
        ("bitfield k incrby u8 0 256", 0),
    ] {
        server.run(line);
        assert_eq!(server.cost, (1, writes), "{line}");
    }
    server.pass_millis(11);
    server.check("bitcount k", ":0");
}

#[test]
fn counts_and_positions_in_long_strings_equal_those_of_single_bits() {
    let mut random = Random::new(2);
    for (byte, flip_count) in [(0, 3), (0xFF, 3), (0, 50_000)] {
        let mut text = vec![byte; 9_001];
        for _ in 0..flip_count {
            text[random.below(9_001)] ^= 1_u8 << random.below(8);
        }
        let is_one = |at: &usize| text[at / 8] & (0x80 >> (at % 8)) != 0;
        for length in (1..20).chain([4_096, 32_767, 32_768, 40_003, 70_000, 72_008]) {
            let start = random.below(text.len() * 8 - length + 1);
            let bits = start..start + length;
            let count = bits.clone().filter(is_one).count() as u64;
            assert_eq!(super::words::count(&text, &bits), count, "{bits:?}");
            for wanted in [false, true] {
                let first = bits.clone().find(|at| is_one(at) == wanted);
                assert_eq!(super::words::find(&text, &bits, wanted), first, "{bits:?}");
            }
        }
    }
}
