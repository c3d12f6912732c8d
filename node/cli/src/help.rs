//! The list of commands in `kelp --help`, and the hints for names that other programs have.

use std::fmt::Write as _;

use clap::Command;
use clap::error::{ContextKind, ContextValue};

const TOPICS: [(&str, &str); 7] = [
    (
        "Keys",
        "put get del cas incr expire ttl persist batch txn scan watch redis shell",
    ),
    ("Run nodes", "dev start config certs health kube"),
    (
        "Cluster",
        "status top usage member leader shard upgrade slowlog doctor",
    ),
    ("Users", "user auth audit login logout"),
    ("Move and save data", "import export backup restore undo"),
    ("Repair and test", "rebuild recover debug verify bench"),
    ("This program", "completion man"),
];

/// Lists the commands by topic.
pub(super) fn with_topics(grammar: Command) -> Command {
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (topic, names) in TOPICS {
        writeln!(template, "\n{topic}:").expect("a string takes every text");
        for name in names.split(' ') {
            let about = grammar.find_subcommand(name).and_then(Command::get_about);
            let about = about.expect("a test compares the names with the grammar");
            writeln!(template, "  {name:<11} {about}").expect("a string takes every text");
        }
    }
    grammar.help_template(template + "\nOptions:\n{options}{after-help}")
}

/// The error for a command that Kelp has under another name.
pub(super) fn other_name(error: &clap::Error) -> Option<String> {
    let ContextValue::String(name) = error.get(ContextKind::InvalidSubcommand)? else {
        return None;
    };
    // The commands of `kelp user` and others have their own similar names.
    let usage = error.get(ContextKind::Usage)?.to_string();
    // "Usage:" and the name of the program, which may be any, come first.
    usage.split(' ').nth(2)?.starts_with('[').then_some(())?;
    let advice = match &name.to_lowercase()[..] {
        "set" => "`kelp put KEY VALUE` writes a key",
        "ls" | "list" | "keys" => "`kelp scan --keys-only` lists the keys, also with --prefix",
        "rm" | "delete" | "remove" => "`kelp del KEY` deletes a key",
        "du" | "hotkeys" | "bigkeys" => "`kelp usage` shows the busiest and the largest keys",
        "version" => "`kelp --version` shows this program's, and `kelp status` that of each node",
        _ => return None,
    };
    Some(format!("there is no command '{name}'; {advice}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_has_one_topic() {
        let grammar = crate::command();
        let mut known: Vec<_> = grammar.get_subcommands().map(Command::get_name).collect();
        let mut listed: Vec<_> = TOPICS
            .iter()
            .flat_map(|(_, names)| names.split(' '))
            .collect();
        known.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, known);
    }

    #[test]
    fn names_of_other_programs_lead_to_the_command() {
        let hint = |line: &str| {
            other_name(
                &crate::command()
                    .try_get_matches_from(line.split(' '))
                    .unwrap_err(),
            )
        };
        for (name, command) in [
            ("set", "put"),
            ("ls", "scan"),
            ("keys", "scan"),
            ("rm", "del"),
            ("hotkeys", "usage"),
            ("version", "--version"),
        ] {
            let hint = hint(&format!("kelp-0.3 {name} x")).unwrap();
            assert!(hint.contains(&format!("`kelp {command}")), "{hint}");
        }
        assert_eq!(hint("kelp member rm"), None);
    }
}
