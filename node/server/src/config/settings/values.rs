//! Reads single options from their text, and collects what is wrong with them.

use std::net::SocketAddr;
use std::time::Duration;

use kelp_admin::config::layers::{Merged, Origin};
use kelp_admin::config::members;
use kelp_admin::config::members::MemberSettings;
use kelp_admin::config::quantity::{parse_bytes, parse_duration};
use kelp_admin::logs;

use super::Problem;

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

    pub(super) fn warnings(&self) -> Vec<String> {
        self.merged.warnings()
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

    /// Whether the option is set by more than its default.
    pub(super) fn is_given(&self, option: &str) -> bool {
        let value = self.merged.get(option);
        value.is_some_and(|value| value.origin != Origin::Default)
    }

    pub(super) fn required(&mut self, option: &'static str, what: &str) -> Option<String> {
        let text = self.text(option).filter(|text| !text.is_empty());
        if let Some(text) = text {
            return Some(text.to_owned());
        }
        self.problem(option, format!("not set: give {what}"));
        None
    }

    /// The parsed value. `None` if the option is not set, or has a problem.
    pub(super) fn parse<T, E: ToString>(
        &mut self,
        option: &'static str,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Option<T> {
        let parsed = parse(self.text(option)?);
        let reported = parsed.map_err(|error| self.problem(option, error.to_string()));
        reported.ok()
    }

    /// The value that one of two or more words stands for.
    pub(super) fn choice<T: Copy>(
        &mut self,
        option: &'static str,
        words: &[(&str, T)],
    ) -> Option<T> {
        self.parse(option, |text| {
            let chosen = words.iter().find(|(word, _)| *word == text);
            chosen.map(|(_, value)| *value).ok_or_else(|| {
                let mut words: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
                let last = words.pop().unwrap_or_default();
                format!("'{text}' is neither {} nor {last}", words.join(", "))
            })
        })
    }

    pub(super) fn address(&mut self, option: &'static str) -> Option<SocketAddr> {
        self.parse(option, |text| {
            let text = text.replace("localhost:", "127.0.0.1:");
            text.parse().map_err(|_| {
                format!("'{text}' is not IP:PORT, as in 127.0.0.1:4800 or 0.0.0.0:4800")
            })
        })
    }

    pub(super) fn duration(&mut self, option: &'static str) -> Option<Duration> {
        self.parse(option, parse_duration)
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
        self.parse("disk-free", |text| match parse_bytes(text) {
            _ if text == "off" => Ok(0),
            Ok(bytes) if bytes >= DISK_FREE_MIN => Ok(bytes),
            Ok(_) => Err(format!(
                "less than {} MiB; off for never",
                DISK_FREE_MIN >> 20
            )),
            Err(error) => Err(error.to_string()),
        })
    }

    pub(super) fn rate(&mut self, option: &'static str, min: u64) -> Option<u64> {
        self.parse(option, |text| match parse_bytes(text) {
            Ok(rate) if rate >= min => Ok(rate),
            Ok(_) => Err(format!("less than {} KiB a second", min >> 10)),
            Err(error) => Err(error.to_string()),
        })
    }

    pub(super) fn switch(&mut self, option: &'static str) -> Option<bool> {
        self.parse(option, |text| match text {
            "true" | "1" | "yes" => Ok(true),
            "false" | "0" | "no" => Ok(false),
            _ => Err(format!("'{text}' is neither true nor false")),
        })
    }

    /// `None` also for `auto`.
    pub(super) fn workers(&mut self) -> Option<usize> {
        self.parse("workers", |text| match text.parse() {
            Ok(count @ 1..=WORKERS_MAX) => Ok(Some(count)),
            _ if text == "auto" => Ok(None),
            _ => Err(format!(
                "'{text}' is neither auto nor a number from 1 to {WORKERS_MAX}"
            )),
        })?
    }

    pub(super) fn max_clients(&mut self) -> Option<usize> {
        self.parse("max-clients", |text| match text.parse() {
            Ok(count @ 1..=CLIENTS_MAX) => Ok(count),
            _ => Err(format!("'{text}' is not a number from 1 to {CLIENTS_MAX}")),
        })
    }

    pub(super) fn log_filter(&mut self) -> Option<String> {
        self.parse("log", |text| {
            logs::check_filter(text).map(|()| text.to_owned())
        })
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
        self.parse("name", |name| {
            members::check_name(name).map(|()| name.to_owned())
        })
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
