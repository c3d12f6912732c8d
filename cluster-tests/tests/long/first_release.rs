//! Scripts that were written for the first release keep working: its commands with their options, exit codes and output.
//!
//! `fixtures/first_release.jsonl` holds what the program of that release answered, in order. Lines may be added for commands
//! that it had; what stands there is never changed. Fields of JSON, lines and columns may have come since.

use kelp_test_kit::Run;
use serde::Deserialize;
use serde_json::Value;

use crate::driver::program;

const RECORDED: &str = include_str!("../../fixtures/first_release.jsonl");

/// One command, and what it came to.
#[derive(Deserialize)]
struct Recorded {
    args: Vec<String>,
    #[serde(default)]
    stdin: String,
    exit: i32,
    stdout: String,
    /// Whether its text has addresses, identities and counts of that one run.
    #[serde(default)]
    varies: bool,
}

impl Recorded {
    /// What of the recorded output is missing in `found`.
    fn missing(&self, found: &str) -> Option<String> {
        let lines = || self.stdout.lines().zip(found.lines());
        if self.args.iter().any(|argument| argument == "json") {
            let json = |text| serde_json::from_str::<Value>(text).expect("a line of JSON");
            let count = (self.stdout.lines().count(), found.lines().count());
            let differing = lines().find(|(old, new)| !self.holds(&json(old), &json(new)));
            return (count.0 != count.1 || differing.is_some()).then(|| format!("{differing:?}"));
        }
        if !self.varies {
            return (self.stdout != found).then(|| self.stdout.clone());
        }
        let mut found = found.lines();
        let missing = self.stdout.lines().find(|old| {
            let is_there = found.any(|new| {
                let mut new = new.split_whitespace().map(without_numbers);
                old.split_whitespace()
                    .map(without_numbers)
                    .all(|old| new.any(|new| new == old))
            });
            !is_there
        });
        missing.map(str::to_owned)
    }

    /// Whether `new` has every field of `old`, with the same kind of number and the same text.
    fn holds(&self, old: &Value, new: &Value) -> bool {
        match (old, new) {
            // The first was not known at the time.
            (Value::Null, _) | (Value::Number(_), Value::Number(_)) => true,
            (Value::Object(old), Value::Object(new)) => old
                .iter()
                .all(|(name, old)| new.get(name).is_some_and(|new| self.holds(old, new))),
            (Value::Array(old), Value::Array(new)) => {
                let mut new = new.iter();
                old.iter().all(|old| new.any(|new| self.holds(old, new)))
            }
            (Value::String(old), Value::String(new)) if self.varies => {
                without_numbers(old) == without_numbers(new)
            }
            (old, new) => old == new,
        }
    }
}

/// A word in which numbers and identities are alike. The unit of a size belongs to its number.
fn without_numbers(word: &str) -> String {
    let is_identity =
        word.len() >= 32 && word.chars().filter(char::is_ascii_hexdigit).count() >= 32;
    if is_identity {
        return "#".to_owned();
    }
    let mut out = String::new();
    for part in word.replace("KiB", "B").chars() {
        match part {
            '0'..='9' | '.' if out.ends_with('#') => {}
            '0'..='9' => out.push('#'),
            part => out.push(part),
        }
    }
    out
}

#[test]
fn scripts_for_the_first_release_keep_working() {
    let kelp = program();
    let cluster = kelp.start_cluster(1);
    let node = cluster.node(1).expect("the first node");
    let kelp = kelp.with_endpoints(&node.client).with_long_timeout();
    std::fs::write(kelp.path("in.tsv"), "p:1\tx\\ty\np:2\tz\n").expect("a file");
    let mut cluster = Some(cluster);
    let mut failures = Vec::new();
    for line in RECORDED.lines() {
        let mut recorded: Recorded = serde_json::from_str(line).expect("a recorded command");
        for argument in &mut recorded.args {
            *argument = argument
                .replace("{cluster}", "c")
                .replace("{http}", &node.http);
        }
        if recorded.args[0] == "debug"
            && let Some(cluster) = cluster.take()
        {
            cluster.stop().expect("it stops");
        }
        let run = Run::of(
            kelp.command("").args(&recorded.args),
            recorded.stdin.as_bytes(),
        );
        let Run {
            code: exit,
            output: text,
            ..
        } = run.expect("it starts and writes text");
        if exit != Some(recorded.exit) {
            failures.push(format!("{:?}: exit {exit:?}", recorded.args));
        }
        if let Some(missing) = recorded.missing(&text) {
            failures.push(format!("{:?}: no {missing} in {text}", recorded.args));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
