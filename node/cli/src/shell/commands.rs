//! Which commands the shell runs, why it refuses the others, and its help.

use std::fmt::Write as _;

use kelp_command::Failure;

/// The commands that run, by topic.
const TOPICS: [(&str, &[&str]); 4] = [
    (
        "Keys",
        &[
            "put", "get", "del", "cas", "incr", "expire", "ttl", "persist", "batch", "txn", "scan",
            "watch", "redis",
        ],
    ),
    (
        "Cluster",
        &[
            "status", "member", "leader", "shard", "upgrade", "top", "usage", "slowlog", "doctor",
        ],
    ),
    ("Access", &["user", "auth", "audit", "certs"]),
    ("Files", &["import", "export", "backup"]),
];

/// The commands of the shell itself.
pub(super) const OWN: [&str; 3] = ["use", "help", "exit"];

/// The commands that do not run, with the reason.
const REFUSED: [(&[&str], &str); 7] = [
    (&["shell"], "this is a shell already"),
    (
        &["dev", "start", "verify"],
        "it runs or controls nodes on this host",
    ),
    (
        &[
            "restore", "rebuild", "recover", "debug", "health", "config", "kube",
        ],
        "it works on the files of a node on this host",
    ),
    (
        &["login", "logout"],
        "the shell keeps the login that it was started with",
    ),
    (&["bench"], "a measurement needs a process of its own"),
    (&["undo"], "it restores a backup on this host"),
    (&["completion", "man"], "it writes files for other programs"),
];

const SYNTAX: &str = "\
Shell
  use N     Switch to another database, like SELECT
  help CMD  Show the options and examples of a command
  exit      Leave the shell, like Ctrl-D

Quote words with spaces: 'as it is', or \"with \\\" \\t \\n \\xHH\".
Tab completes commands, flags and keys. Ctrl-C cancels the line or the command.
`batch` and `txn` read the next lines, up to `end`.
Other words are Redis commands, such as HGETALL. Where both have a name, Redis' is in capitals.
";

/// The names of the client commands that run.
pub(super) fn names() -> impl Iterator<Item = &'static str> {
    TOPICS.iter().flat_map(|(_, names)| names.iter().copied())
}

/// Refuses a command that makes no sense in the shell. Unknown words pass.
pub(super) fn check_allowed(name: &str) -> Result<(), Failure> {
    match REFUSED.iter().find(|(names, _)| names.contains(&name)) {
        Some((_, reason)) => Err(Failure::usage(format!(
            "`{name}` does not run in the shell: {reason}; run `kelp {name}` outside"
        ))),
        None => Ok(()),
    }
}

/// Refuses a command that would silently work on another database.
pub(super) fn check_database(name: &str, database: u8) -> Result<(), Failure> {
    if database != 0 && matches!(name, "import" | "export") {
        let text = format!("`{name}` does not follow `use {database}`: type `use 0` first");
        return Err(Failure::usage(text));
    }
    Ok(())
}

/// Whether the command may have sent a change.
pub(super) fn may_change(name: &str) -> bool {
    let only_reading = [
        "get", "ttl", "scan", "watch", "status", "top", "usage", "slowlog", "doctor", "audit",
        "export", "backup",
    ];
    !only_reading.contains(&name)
}

/// Whether a line that does not parse was probably meant to start a block, to choose the database
/// or to exit. An unknown name may be any of these, misspelt.
pub(super) fn governs_later_lines(line: &[u8]) -> bool {
    let line = String::from_utf8_lossy(line).to_lowercase();
    let mut words = line.split_whitespace().skip_while(|word| *word == "kelp");
    let is_block = |word: &str| matches!(word, "batch" | "txn" | "multi");
    let first = words.next().unwrap_or_default();
    let is_of_shell = matches!(first, "use" | "select" | "exit" | "quit");
    if first.starts_with('-') {
        return words.any(is_block);
    }
    let refused = REFUSED.iter().flat_map(|(names, _)| names.iter().copied());
    let mut known = names().chain(refused).chain(crate::data::redis::names());
    is_of_shell || is_block(first) || !(first == "help" || known.any(|name| name == first))
}

pub(super) fn help(grammar: &clap::Command) -> String {
    let mut text = String::new();
    for (topic, names) in TOPICS {
        text.push_str(topic);
        text.push('\n');
        for name in names {
            let about = grammar.find_subcommand(name);
            let about = about.and_then(clap::Command::get_about);
            let about = about.expect("a test compares the names with the grammar");
            writeln!(text, "  {name:<9} {about}").expect("a string takes every text");
        }
    }
    text + SYNTAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_either_runs_or_is_refused_with_a_reason() {
        let grammar = crate::command();
        let mut known: Vec<_> = grammar
            .get_subcommands()
            .map(clap::Command::get_name)
            .collect();
        let refused = REFUSED.iter().flat_map(|(names, _)| names.iter().copied());
        let mut listed: Vec<_> = names().chain(refused).collect();
        known.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, known);
        assert!(help(&grammar).contains("\n  put       Write a key\n"));
    }
}
