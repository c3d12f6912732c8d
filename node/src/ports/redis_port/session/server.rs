//! Server commands: COMMAND and INFO.

use std::sync::Arc;

use kelp_wire::{RespArguments, RespEncoder, Status};

use super::{Mark, Session};
use crate::ports::redis_port::commands::{self, COMMANDS, Spec};
use crate::ports::redis_port::info::{Report, Sections};

const COMMAND_HELP: &[&str] = &[
    "COMMAND <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "(no subcommand)",
    "    Return details about all commands.",
    "COUNT",
    "    Return the number of commands.",
    "DOCS [<command-name> ...]",
    "    Return what commands do.",
    "INFO [<command-name> ...]",
    "    Return details about commands.",
    "LIST",
    "    Return the names of all commands.",
    "HELP",
    "    Print this help.",
];

impl Session {
    pub(super) fn command_command(&mut self, mark: Mark, arguments: RespArguments<'_>) {
        let lower = arguments.get(1).map(<[u8]>::to_ascii_lowercase);
        match (lower.as_deref(), arguments.len()) {
            (None, _) | (Some(b"info"), 2) => self.reply(mark, |encoder| {
                encoder.array(COMMANDS.len());
                for spec in COMMANDS {
                    describe(spec, encoder);
                }
            }),
            (Some(b"info"), count) => self.reply(mark, |encoder| {
                encoder.array(count - 2);
                for name in arguments.from(2) {
                    match commands::find(name) {
                        Some((_, spec)) => describe(spec, encoder),
                        None => encoder.null(),
                    }
                }
            }),
            (Some(b"count"), 2) => self.reply(mark, |encoder| encoder.count(COMMANDS.len())),
            (Some(b"list"), 2) => self.reply(mark, |encoder| {
                encoder.array(COMMANDS.len());
                for spec in COMMANDS {
                    encoder.bulk(spec.name.as_bytes());
                }
            }),
            (Some(b"docs"), _) => self.reply(mark, |encoder| {
                let named = arguments
                    .from(2)
                    .filter_map(|name| commands::find(name).map(|(_, spec)| spec));
                let specs: Vec<_> = if arguments.len() == 2 {
                    COMMANDS.iter().collect()
                } else {
                    named.collect()
                };
                encoder.map(specs.len());
                for spec in specs {
                    document(spec, encoder);
                }
            }),
            (Some(b"help"), 2) => self.help(mark, COMMAND_HELP),
            _ => self.unknown_subcommand(mark, "COMMAND", arguments),
        }
    }

    /// INFO [section ...]. Uses only local state, so it works without a leader.
    pub(super) fn info(&mut self, mark: Mark, arguments: RespArguments<'_>) {
        let names: Vec<_> = arguments.from(1).collect();
        let sections = Sections::new(&names);
        self.update_metrics();
        let report = Report::new(&self.context, mark.started);
        if !sections.need_the_state() {
            let text = report.text(&sections, &[]);
            return self.reply(mark, |encoder| encoder.verbatim(&text));
        }
        let view = self.context.port.ranges.first().raft.state().view();
        let context = Arc::clone(&self.context);
        self.lane.read_from_disk(mark, move |out| {
            let sizes = context.sizes(&view)?;
            let text = report.text(&sections, &sizes);
            RespEncoder::new(out, mark.version).verbatim(&text);
            Ok(Status::Ok)
        });
    }
}

/// One element of COMMAND. ACL categories, tips, key specifications and subcommands are empty.
fn describe(spec: &Spec, encoder: &mut RespEncoder<'_>) {
    encoder.array(10);
    encoder.bulk(spec.name.as_bytes());
    encoder.integer(spec.arity);
    encoder.set(spec.flags.len());
    for flag in spec.flags {
        encoder.simple(flag);
    }
    encoder.integer(spec.keys.first);
    encoder.integer(spec.keys.last);
    encoder.integer(spec.keys.step);
    encoder.set(0);
    for _ in 0..3 {
        encoder.array(0);
    }
}

fn document(spec: &Spec, encoder: &mut RespEncoder<'_>) {
    encoder.bulk(spec.name.as_bytes());
    encoder.map(3);
    for (key, value) in [
        ("summary", spec.summary),
        ("since", spec.since),
        ("group", spec.group),
    ] {
        encoder.bulk(key.as_bytes());
        encoder.bulk(value.as_bytes());
    }
}
