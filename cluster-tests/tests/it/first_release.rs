//! Scripts that were written for the first release keep working: its commands with their options, exit codes and output.
//!
//! `fixtures/first_release.jsonl` holds what the program of that release answered, in order. Lines may be added for commands
//! that it had; what stands there is never changed. Fields of JSON, lines and columns may have come since.
#![expect(clippy::disallowed_methods, reason = "this test starts programs")]

use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

use kelp_cluster_tests::{DevCluster, kelp_program};
use serde::Deserialize;
use serde_json::Value;

const RECORDED: &str = include_str!("../../fixtures/first_release.jsonl");

/// Longer than any command takes on a busy machine.
const TIMEOUT: &str = "60s";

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

/// A word in which numbers and identities are alike.
fn without_numbers(word: &str) -> String {
    let is_identity =
        word.len() >= 32 && word.chars().filter(char::is_ascii_hexdigit).count() >= 32;
    if is_identity {
        return "#".to_owned();
    }
    let mut out = String::new();
    for part in word.chars() {
        match part {
            '0'..='9' | '.' if out.ends_with('#') => {}
            '0'..='9' => out.push('#'),
            part => out.push(part),
        }
    }
    out
}

fn run(
    program: &Path,
    folder: &Path,
    endpoint: &str,
    recorded: &Recorded,
) -> (Option<i32>, String) {
    let mut child = Command::new(program)
        .args(&recorded.args)
        .current_dir(folder)
        .env("KELP_ENDPOINTS", endpoint)
        .env("KELP_TIMEOUT", TIMEOUT)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("the program starts");
    // A program that refuses its arguments reads nothing.
    let _ = child
        .stdin
        .take()
        .expect("a pipe was asked for")
        .write_all(recorded.stdin.as_bytes());
    let output = child.wait_with_output().expect("it ends by itself");
    let text = String::from_utf8(output.stdout).expect("all of it is text");
    (output.status.code(), text)
}

#[test]
fn scripts_for_the_first_release_keep_working() {
    let program = kelp_program().expect("it was built before");
    let folder = tempfile::tempdir().expect("a temporary folder");
    let directory = folder.path().join("cluster");
    let cluster = DevCluster::start_single(&program, &directory).expect("a cluster");
    let node = cluster.node(1).expect("the first node");
    std::fs::write(folder.path().join("in.tsv"), "p:1\tx\\ty\np:2\tz\n").expect("a file");
    let mut cluster = Some(cluster);
    let mut failures = Vec::new();
    for line in RECORDED.lines() {
        let mut recorded: Recorded = serde_json::from_str(line).expect("a recorded command");
        for argument in &mut recorded.args {
            *argument = argument
                .replace("{cluster}", "cluster")
                .replace("{http}", &node.http);
        }
        if recorded.args[0] == "debug"
            && let Some(cluster) = cluster.take()
        {
            cluster.stop().expect("it stops");
        }
        let (exit, text) = run(&program, folder.path(), &node.client, &recorded);
        if exit != Some(recorded.exit) {
            failures.push(format!("{:?}: exit {exit:?}", recorded.args));
        }
        if let Some(missing) = recorded.missing(&text) {
            failures.push(format!("{:?}: no {missing} in {text}", recorded.args));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
