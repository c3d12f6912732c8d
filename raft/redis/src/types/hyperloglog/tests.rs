//! Counts and stored strings against recorded replies, and malformed strings.

use super::*;
use crate::testing::{Random, Server, assert_as_recorded};

#[test]
fn counts_and_strings_equal_those_of_redis() {
    let (mut random, mut lines) = (Random::new(1), Vec::new());
    // With several keys, Redis caches no count either.
    let templates = [
        "get a|b|c|sum",
        "pfcount a|b|c|sum a|b|none",
        "pfdebug encoding|decode a|b|c|sum",
        "pfmerge sum a| b| c|none",
    ];
    for step in 0..60 {
        let key = random.pick(&["a", "a", "a", "b", "c"]);
        let count = random.below(if key == "a" { step * step / 3 + 2 } else { 40 });
        let elements: Vec<_> = (0..count)
            .map(|_| random.below(9_000).to_string().repeat(1 + random.below(6)))
            .collect();
        lines.push(format!("pfadd {key} {}", elements.join(" ")));
        lines.extend(random.lines(3, &templates, &[]));
    }
    let last = [
        "get a",
        "pfdebug getreg b",
        "get b",
        "pfdebug todense c",
        "pfdebug todense c",
        "pfdebug x c",
        "pfcount a",
        "pfcount none",
        "pfadd d",
        "pfadd d",
        "get d",
        "pfmerge e",
        "get e",
        "pfadd e \"\"",
    ];
    lines.extend(last.map(String::from));
    assert_as_recorded("hyperloglog", &lines, |_, _| {});
}

#[test]
fn strings_from_clients_get_the_replies_of_redis() {
    let header = |encoding, last| {
        format!(
            r"HYLL\x0{encoding}\x00\x00\x00\x07{}\x{last}",
            r"\x00".repeat(6)
        )
    };
    let strings = [
        "HYLL".to_owned(),
        header(0, "80"),
        header(2, "80") + r"\x7f\xff",
        header(1, "80"),
        header(1, "00") + r"\x7f\xff",
        header(1, "80") + r"\x7f\xfe",
        header(1, "80") + r"\x7f\xffhello!",
        header(1, "80") + r"\x7f\xfe\x83",
        header(1, "80") + r"\x7f\xfb\xff",
        header(0, "80") + &"3EQ".repeat(4_096),
    ];
    let mut lines = vec!["rpush k x".to_owned(), "pfadd k".to_owned()];
    for text in strings {
        for line in ["pfcount k none", "pfmerge k", "pfadd k x"] {
            lines.extend([
                format!("set k \"{text}\""),
                line.to_owned(),
                "pfcount k".to_owned(),
            ]);
        }
    }
    assert_as_recorded("hyperloglog_strings", &lines, |_, _| {});
}

#[test]
fn neighbouring_registers_agree_with_an_array() {
    let check = |context: &mut Context<'_>| {
        let mut random = Random::new(2);
        for first in [0, 60, 9_000, REGISTER_COUNT - 40] {
            let (mut sketch, mut model) = (Sketch::empty(), vec![0; REGISTER_COUNT]);
            for value in (1..=51).flat_map(|value| [value; 60]) {
                let index = first + random.below(40);
                let old = std::mem::replace(&mut model[index], value);
                assert_eq!(sketch.raise(context, index, value)?, old < value);
                assert_eq!(sketch.is_dense(), value > 32);
                assert!(index != first || sketch.registers(context)? == model);
            }
        }
        pfselftest(context, &[])
    };
    assert_eq!(Server::new().work(check), Reply::ok());
}

#[test]
fn damaged_string_is_usable_or_refused_without_a_write() {
    let (mut server, mut random, mut refused) = (Server::new(), Random::new(3), 0);
    for _ in 0..500 {
        server.store.rows.clear();
        server.run("pfadd k a b c d e f");
        server.run(&format!(
            "bitfield k set u8 #{} {}",
            random.below(40),
            random.below(256)
        ));
        let reply = server.run(random.pick(&[
            "pfadd k g h i j",
            "pfcount k",
            "pfmerge k k",
            "pfdebug decode k",
            "pfdebug todense k",
        ]));
        if reply.starts_with('-') {
            assert!(reply.starts_with("-INVALIDOBJ") || reply.starts_with("-WRONGTYPE"));
            assert_eq!(server.cost, (1, 0));
            refused += 1;
        }
    }
    assert!(refused > 100);
}

#[test]
fn only_changed_registers_are_written() {
    let mut server = Server::new();
    let costs = ["pfadd k a", "pfadd k a", "pfcount k", "pfmerge k"].map(|line| {
        server.run(line);
        server.cost
    });
    assert_eq!(costs, [(1, 1), (1, 0), (1, 0), (1, 0)]);
}
