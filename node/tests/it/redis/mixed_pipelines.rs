//! Pipelines that mix writes with other commands, beside a competitor or over many log entries.

use super::*;

const ROUNDS: usize = 100;

/// `lines` for each round, with its number in the place of `#`.
fn rounds(lines: &str) -> String {
    let rounds = (0..ROUNDS).map(|round| lines.replace('#', &round.to_string()));
    rounds.collect::<Vec<_>>().join("; ")
}

#[test]
fn a_competitor_on_another_node_never_takes_the_element_between_a_push_and_its_pop() {
    let (_cluster, [mut wire, mut thief, _]) = three();
    wire.check("RPUSH q a; BLPOP q 0", ":1; [q a]");
    let thief = thread::spawn(move || {
        while thief.ask("GET done") == "nil" {
            thief.ask("DEL q");
        }
    });
    for _ in 0..20 {
        // A pop can still block where the input arrives in two parts.
        wire.start(&rounds("RPUSH q #; BLPOP q 0.01"));
        for _ in 0..2 * ROUNDS {
            assert!(!wire.next().unwrap().starts_with('-'));
        }
    }
    wire.check("SET done 1", "OK");
    thief.join().unwrap();
}

#[test]
fn a_read_that_later_writes_have_passed_keeps_its_value_when_apply_defers_them() {
    const LONG: usize = 1 << 20;
    let (cluster, mut wires) = three();
    for at in &cluster.roles()[..2] {
        let wire = &mut wires[*at];
        wire.send_words(&[b"SET", b"long", &vec![b'v'; LONG]]);
        wire.expect("OK");
        // An entry has the budget for 64 of these appends.
        wire.start(&rounds("SET k# #; GET k#; APPEND long x"));
        for round in 0..ROUNDS {
            wire.expect(&format!("OK; {round}; :{}", LONG + round + 1));
        }
    }
}
