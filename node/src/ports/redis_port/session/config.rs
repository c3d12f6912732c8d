//! CONFIG GET and CONFIG SET.

use bytes::BytesMut;
use kelp_raft::{SyncMode, SyncModeError, VALUE_BYTES_MAX};
use kelp_wire::{RespArguments, RespEncoder, Status};

use super::{Mark, Session, Wait};
use crate::observe::logs::AUDIT_TARGET;
use crate::ports::connections::mailbox::ServedRead;
use crate::ports::redis_port::glob::{Glob, PATTERN_BYTES_MAX};

/// Maximum patterns evaluated per CONFIG GET: more than there are parameters.
const PATTERNS_MAX: usize = 64;

const CONFIG_HELP: &[&str] = &[
    "CONFIG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "GET <pattern> [<pattern> ...]",
    "    Return the parameters that match.",
    "SET appendfsync <always|everysec|no>",
    "    Set the sync mode until the node restarts.",
    "HELP",
    "    Print this help.",
];

impl Session {
    pub(super) fn config(&mut self, mark: Mark, arguments: RespArguments<'_>) {
        let lower = arguments.get(1).unwrap_or_default().to_ascii_lowercase();
        match (&lower[..], arguments.len()) {
            (b"get", count) if count > 2 => {
                let patterns: Vec<_> = arguments
                    .from(2)
                    .take(PATTERNS_MAX)
                    .filter(|pattern| pattern.len() <= PATTERN_BYTES_MAX)
                    .map(|pattern| Glob::new(&pattern.to_ascii_lowercase()))
                    .collect();
                let mut found = self.parameters();
                found.retain(|(name, _)| {
                    patterns
                        .iter()
                        .any(|pattern| pattern.matches(name.as_bytes()))
                });
                self.reply(mark, |encoder| {
                    encoder.map(found.len());
                    for (name, value) in &found {
                        encoder.bulk(name.as_bytes());
                        encoder.bulk(value.as_bytes());
                    }
                });
            }
            (b"set", count) if count > 2 && count.is_multiple_of(2) => {
                self.config_set(mark, arguments);
            }
            (b"set", _) => self.error(mark, &super::wrong_count("config|set")),
            (b"get", _) => self.error(mark, &super::wrong_count("config|get")),
            (b"help", 2) => self.help(mark, CONFIG_HELP),
            _ => self.unknown_subcommand(mark, "CONFIG", arguments),
        }
    }

    fn config_set(&mut self, mut mark: Mark, arguments: RespArguments<'_>) {
        let name = arguments.get(2).unwrap_or_default();
        if arguments.len() > 4 || !name.eq_ignore_ascii_case(b"appendfsync") {
            return self.error(mark, "ERR CONFIG SET failed - only appendfsync can be set");
        }
        let value = String::from_utf8_lossy(arguments.get(3).unwrap_or_default());
        let mode: SyncMode = match value.parse() {
            Ok(mode) => mode,
            Err(error) => return self.error(mark, &refusal(&error)),
        };
        mark.wait = Wait::Config;
        self.is_configuring = true;
        let request = self.lane.pending_request(mark);
        let (raft, by) = (
            self.lane.replica().raft.clone(),
            self.client.caller.to_string(),
        );
        // Detached, so that the change is completed even if the client disconnects.
        tokio::spawn(async move {
            let mut reply = BytesMut::new();
            let mut encoder = RespEncoder::new(&mut reply, mark.version);
            let status = if let Err(error) = raft.set_sync_mode(mode).await {
                encoder.error(&refusal(&error));
                Status::Refused
            } else {
                tracing::info!(target: AUDIT_TARGET, %by, %mode, "a client set the sync mode");
                encoder.simple("OK");
                Status::Ok
            };
            request.finish(Ok(ServedRead { status, reply }));
        });
    }

    /// The Redis settings that match this node's behaviour, for those that clients query.
    fn parameters(&self) -> Vec<(&'static str, String)> {
        let text = |text: &str| text.to_owned();
        vec![
            (
                "appendfsync",
                self.lane.replica().raft.sync_mode().to_string(),
            ),
            ("appendonly", text("yes")),
            ("databases", super::greetings::DATABASE_COUNT.to_string()),
            (
                "maxclients",
                self.context.port.slots.client_count_max().to_string(),
            ),
            ("maxmemory", text("0")),
            ("maxmemory-policy", text("noeviction")),
            ("notify-keyspace-events", text("")),
            ("port", self.context.address.port().to_string()),
            ("proto-max-bulk-len", VALUE_BYTES_MAX.to_string()),
            ("replica-read-only", text("no")),
            ("save", text("")),
            ("timeout", text("0")),
        ]
    }
}

fn refusal(error: &SyncModeError) -> String {
    format!("ERR CONFIG SET failed (possibly related to argument 'appendfsync') - {error}")
}
