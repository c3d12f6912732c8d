//! Reads single options from their text, and collects what is wrong with them.

use std::net::SocketAddr;
use std::time::Duration;

use kelp_raft::SyncMode;

use super::Problem;
use crate::config::layers::Merged;
use crate::config::members::{self, MemberSettings};
use crate::config::memory;
use crate::config::quantity::{parse_bytes, parse_duration};
use crate::node::{RespOutage, TelemetryMode};
use crate::observe::logs::{self, LogFormat};

/// The shortest scrub interval: below it, a node would do little else.
const SCRUB_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// The smallest disk reserve: a flush and a compaction need this much to reclaim space.
const DISK_FREE_MIN: u64 = 32 << 20;
/// The most worker threads: above the core count of any machine.
const WORKERS_MAX: usize = 1_024;
/// The most client connections: about what Linux allows a process as open files.
const CLIENTS_MAX: usize = 1_000_000;

/// Reads options one by one. An invalid one adds a problem, and reading goes on.
pub(super) struct ValueReader<'a> {
    merged: &'a Merged,
    problems: Vec<Problem>,
}

impl<'a> ValueReader<'a> {
    pub(super) fn new(merged: &'a Merged) -> Self {
        Self {
            merged,
            problems: Vec::new(),
        }
    }

    /// The problems in the order in which they were found.
    pub(super) fn into_problems(self) -> Vec<Problem> {
        self.problems
    }

    pub(super) fn problem(&mut self, option: &'static str, message: impl Into<String>) {
        self.problems.push(Problem {
            option,
            message: message.into(),
        });
    }

    pub(super) fn text(&self, option: &str) -> Option<&str> {
        self.merged.get(option).map(|value| value.text.as_str())
    }

    pub(super) fn required(&mut self, option: &'static str, what: &str) -> Option<String> {
        let text = self.text(option).filter(|text| !text.is_empty());
        if let Some(text) = text {
            return Some(text.to_owned());
        }
        self.problem(option, format!("not set: give {what}"));
        None
    }

    pub(super) fn address(&mut self, option: &'static str) -> Option<SocketAddr> {
        let text = self.text(option)?.replace("localhost:", "127.0.0.1:");
        if let Ok(address) = text.parse() {
            return Some(address);
        }
        self.problem(
            option,
            format!("'{text}' is not IP:PORT, as in 127.0.0.1:4800 or 0.0.0.0:4800"),
        );
        None
    }

    pub(super) fn duration(&mut self, option: &'static str) -> Option<Duration> {
        match parse_duration(self.text(option)?) {
            Ok(duration) => Some(duration),
            Err(error) => {
                self.problem(option, error.to_string());
                None
            }
        }
    }

    /// `None` if invalid; `Some(None)` for `off`.
    #[expect(
        clippy::option_option,
        reason = "whether it is known, and whether it ever comes"
    )]
    pub(super) fn scrub_interval(&mut self) -> Option<Option<Duration>> {
        if self.text("scrub-interval")? == "off" {
            return Some(None);
        }
        let interval = self.duration("scrub-interval")?;
        if interval < SCRUB_INTERVAL_MIN {
            let message = format!("less than {SCRUB_INTERVAL_MIN:?}; off for never");
            self.problem("scrub-interval", message);
        }
        Some(Some(interval))
    }

    /// 0 for `off`.
    pub(super) fn disk_free(&mut self) -> Option<u64> {
        let text = self.text("disk-free")?;
        if text == "off" {
            return Some(0);
        }
        match parse_bytes(text) {
            Ok(bytes) if bytes >= DISK_FREE_MIN => Some(bytes),
            Ok(_) => {
                let message = format!("less than {} MiB; off for never", DISK_FREE_MIN >> 20);
                self.problem("disk-free", message);
                None
            }
            Err(error) => {
                self.problem("disk-free", error.to_string());
                None
            }
        }
    }

    pub(super) fn rate(&mut self, option: &'static str, min: u64) -> Option<u64> {
        match parse_bytes(self.text(option)?) {
            Ok(rate) if rate >= min => Some(rate),
            Ok(_) => {
                let message = format!("less than {} KiB a second", min >> 10);
                self.problem(option, message);
                None
            }
            Err(error) => {
                self.problem(option, error.to_string());
                None
            }
        }
    }

    pub(super) fn switch(&mut self, option: &'static str) -> Option<bool> {
        match self.text(option)? {
            "true" | "1" | "yes" => Some(true),
            "false" | "0" | "no" => Some(false),
            other => {
                let message = format!("'{other}' is neither true nor false");
                self.problem(option, message);
                None
            }
        }
    }

    pub(super) fn resp_outage(&mut self) -> Option<RespOutage> {
        match self.text("resp-outage")? {
            "errors" => Some(RespOutage::Errors),
            "reconnect" => Some(RespOutage::Reconnect),
            other => {
                let message = format!("'{other}' is neither errors nor reconnect");
                self.problem("resp-outage", message);
                None
            }
        }
    }

    pub(super) fn sync(&mut self) -> Option<SyncMode> {
        let mode = self.text("sync")?.parse::<SyncMode>();
        mode.map_err(|error| self.problem("sync", error.to_string()))
            .ok()
    }

    pub(super) fn workers(&mut self) -> Option<usize> {
        let text = self.text("workers").filter(|text| *text != "auto")?;
        let count = text
            .parse()
            .ok()
            .filter(|count| (1..=WORKERS_MAX).contains(count));
        if count.is_none() {
            let message = format!("'{text}' is neither auto nor a number from 1 to {WORKERS_MAX}");
            self.problem("workers", message);
        }
        count
    }

    pub(super) fn max_clients(&mut self) -> Option<usize> {
        let text = self.text("max-clients")?;
        let count = text.parse().ok();
        let count = count.filter(|count| (1..=CLIENTS_MAX).contains(count));
        if count.is_none() {
            let message = format!("'{text}' is not a number from 1 to {CLIENTS_MAX}");
            self.problem("max-clients", message);
        }
        count
    }

    pub(super) fn memory(&mut self) -> Option<u64> {
        let bytes = memory::parse(self.text("memory")?);
        bytes.map_err(|text| self.problem("memory", text)).ok()?
    }

    pub(super) fn log_filter(&mut self) -> Option<String> {
        let text = self.text("log")?.to_owned();
        match logs::check_filter(&text) {
            Ok(()) => Some(text),
            Err(error) => {
                self.problem("log", error.to_string());
                None
            }
        }
    }

    pub(super) fn telemetry(&mut self) -> Option<TelemetryMode> {
        match self.text("telemetry")? {
            "off" => Some(TelemetryMode::Off),
            "local" => Some(TelemetryMode::Local),
            "any" => Some(TelemetryMode::Any),
            other => {
                let message = format!("'{other}' is neither off, local nor any");
                self.problem("telemetry", message);
                None
            }
        }
    }

    pub(super) fn log_format(&mut self) -> Option<LogFormat> {
        match self.text("log-format")? {
            "text" => Some(LogFormat::Human),
            "json" => Some(LogFormat::Json),
            other => {
                let message = format!("'{other}' is neither text nor json");
                self.problem("log-format", message);
                None
            }
        }
    }

    pub(super) fn members(&mut self) -> Vec<MemberSettings> {
        let join = self.items("join", ',');
        let full = self.items("member", ';');
        if !join.is_empty() && !full.is_empty() {
            self.problem("member", "given together with join: use one of the two");
            return Vec::new();
        }
        let option = if full.is_empty() { "join" } else { "member" };
        let parsed = (1_u16..)
            .zip(&join)
            .map(|(position, text)| MemberSettings::of_join(position, text))
            .chain(full.iter().map(|text| MemberSettings::of_text(text)));
        let mut members = Vec::new();
        for member in parsed {
            match member {
                Ok(member) => members.push(member),
                Err(message) => self.problem(option, message),
            }
        }
        for message in members::problems_between(&members) {
            self.problem(option, message);
        }
        members
    }

    pub(super) fn name(&mut self) -> Option<String> {
        let name = self.text("name")?.to_owned();
        match members::check_name(&name) {
            Ok(()) => Some(name),
            Err(message) => {
                self.problem("name", message);
                None
            }
        }
    }

    pub(super) fn items(&self, option: &str, separator: char) -> Vec<String> {
        self.text(option)
            .unwrap_or_default()
            .split(separator)
            .map(str::trim)
            .filter(|item| !item.is_empty())
            .map(ToOwned::to_owned)
            .collect()
    }
}
