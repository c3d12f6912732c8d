//! Rate-limits log lines per call site.
//!
//! A lasting fault repeats its line, in Kelp or in a library, and could fill the data disk. Each
//! call site gets a burst, then one line per minute with the count of suppressed lines.

use std::collections::HashMap;
use std::io::{self, Write};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kelp_seams::{Clock, Monotonic};
use tracing::callsite::Identifier;
use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

use super::LogFormat;
use crate::lock::lock;

/// Log target for the audit trail of cluster changes and bulk data changes. The manual promises this name.
pub const AUDIT_TARGET: &str = "kelp_node::audit";

/// The rate limit of one call site.
#[derive(Clone, Copy)]
struct Allowance {
    /// Burst size. A startup or failover logs a few lines from one call site.
    burst: u32,
    /// Time to refill one line.
    interval: Duration,
}

const USUAL: Allowance = Allowance {
    burst: 20,
    interval: Duration::from_mins(1),
};

/// At 200 bytes per line, at most 17 MB per day.
const AUDIT: Allowance = Allowance {
    burst: 1_000,
    interval: Duration::from_secs(1),
};

/// The token bucket of one call site.
struct Site {
    /// Lines that it may log now.
    left: u32,
    /// Start of the current refill interval.
    since: Monotonic,
    left_out: u64,
}

impl Site {
    /// If a line may be logged now, returns the number suppressed since the last one.
    fn permits(&mut self, allowance: Allowance, now: Monotonic) -> Option<u64> {
        let waited = now.saturating_duration_since(self.since).as_nanos();
        let gained = waited / allowance.interval.as_nanos();
        let gained = u32::try_from(gained).unwrap_or(u32::MAX);
        if gained > 0 {
            self.since = now;
            self.left = self.left.saturating_add(gained).min(allowance.burst);
        }
        if self.left == 0 {
            self.left_out += 1;
            return None;
        }
        if self.left == allowance.burst {
            self.since = now;
        }
        self.left -= 1;
        Some(std::mem::take(&mut self.left_out))
    }
}

/// Writes rate-limited lines to the writer that `open` returns.
pub(super) struct LimitedLines<Open> {
    format: LogFormat,
    open: Open,
    clock: Arc<dyn Clock>,
    sites: Mutex<HashMap<Identifier, Site>>,
}

impl<Open> LimitedLines<Open> {
    pub(super) fn new(format: LogFormat, open: Open, clock: Arc<dyn Clock>) -> Self {
        Self {
            format,
            open,
            clock,
            sites: Mutex::default(),
        }
    }

    fn permits(&self, line: &Metadata<'_>) -> Option<u64> {
        // DEBUG and TRACE are enabled explicitly and are not limited.
        if *line.level() > Level::INFO {
            return Some(0);
        }
        let allowance = if line.target() == AUDIT_TARGET {
            AUDIT
        } else {
            USUAL
        };
        let now = self.clock.monotonic();
        let mut sites = lock(&self.sites);
        let site = sites.entry(line.callsite()).or_insert(Site {
            left: allowance.burst,
            since: now,
            left_out: 0,
        });
        site.permits(allowance, now)
    }
}

impl<'a, Open, Output> MakeWriter<'a> for LimitedLines<Open>
where
    Open: Fn() -> Output + 'a,
    Output: Write,
{
    type Writer = Line<Output>;

    fn make_writer(&'a self) -> Self::Writer {
        Line {
            output: Some((self.open)()),
            format: self.format,
            left_out: 0,
        }
    }

    fn make_writer_for(&'a self, line: &Metadata<'_>) -> Self::Writer {
        let permitted = self.permits(line);
        Line {
            output: permitted.map(|_| (self.open)()),
            format: self.format,
            left_out: permitted.unwrap_or_default(),
        }
    }
}

/// Writes one line, or drops it if its call site is over the limit.
pub(super) struct Line<Output> {
    output: Option<Output>,
    format: LogFormat,
    left_out: u64,
}

impl<Output: Write> Write for Line<Output> {
    /// The subscriber passes a complete line.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let Some(output) = &mut self.output else {
            return Ok(line.len());
        };
        let left_out = std::mem::take(&mut self.left_out);
        if left_out == 0 {
            output.write_all(line)?;
            return Ok(line.len());
        }
        let (end, field) = match self.format {
            LogFormat::Human => ("\n", format!(" left_out={left_out}\n")),
            LogFormat::Json => ("}\n", format!(",\"left_out\":{left_out}}}\n")),
        };
        let body = line.strip_suffix(end.as_bytes()).unwrap_or(line);
        // One write, so that lines of other threads do not interleave.
        output.write_all(&[body, field.as_bytes()].concat())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.as_mut().map_or(Ok(()), Write::flush)
    }
}

#[cfg(test)]
mod tests {
    use kelp_seams::ManualClock;

    use super::*;

    #[derive(Clone, Default)]
    struct Memory(Arc<Mutex<Vec<u8>>>);

    impl Write for Memory {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    impl Memory {
        fn lines(&self) -> Vec<String> {
            let bytes = std::mem::take(&mut *self.0.lock().unwrap());
            let text = String::from_utf8(bytes).unwrap();
            text.lines().map(ToOwned::to_owned).collect()
        }
    }

    fn subscriber(
        format: LogFormat,
        filter: &str,
        memory: &Memory,
        clock: &Arc<ManualClock>,
    ) -> Box<dyn tracing::Subscriber + Send + Sync> {
        let memory = memory.clone();
        let lines = LimitedLines::new(
            format,
            move || memory.clone(),
            Arc::clone(clock) as Arc<dyn Clock>,
        );
        let builder = tracing_subscriber::fmt()
            .with_writer(lines)
            .with_env_filter(super::super::parse_filter(filter).unwrap())
            .with_ansi(false);
        match format {
            LogFormat::Human => Box::new(builder.finish()),
            LogFormat::Json => Box::new(builder.json().flatten_event(true).finish()),
        }
    }

    #[test]
    fn openraft_logs_only_failures_unless_the_filter_names_it() {
        let counts = [
            ("", 1),
            ("warn", 1),
            ("error", 1),
            ("off", 0),
            ("openraft=warn", 4),
        ];
        for (filter, count) in counts {
            let (memory, clock) = (Memory::default(), Arc::new(ManualClock::new()));
            let subscriber = subscriber(LogFormat::Human, filter, &memory, &clock);
            tracing::subscriber::with_default(subscriber, || {
                tracing::error!(target: "openraft::core::raft_core", "the disk has failed");
                tracing::error!(target: "openraft::core::sm::worker", "the applier is stopped");
                tracing::error!(target: "openraft::raft::raft_inner", "a late request");
                tracing::warn!(target: "openraft::replication", "no answer");
            });
            let lines = memory.lines();
            assert_eq!(lines.len(), count, "{filter}: {lines:?}");
            assert!(lines.first().is_none_or(|line| line.contains("the disk")));
        }
    }

    /// Checks the output of a repeating call site, initially and a minute later.
    fn check(format: LogFormat, last: &str) {
        let (memory, clock) = (Memory::default(), Arc::new(ManualClock::new()));
        let subscriber = subscriber(format, "debug", &memory, &clock);
        tracing::subscriber::with_default(subscriber, || {
            let repeat = || tracing::warn!(peer = 3, "it fails again");
            (0..100).for_each(|_| repeat());
            tracing::warn!("another place");
            assert_eq!(memory.lines().len(), 21);
            clock.advance(Duration::from_secs(59));
            repeat();
            assert_eq!(memory.lines(), [] as [String; 0]);
            clock.advance(Duration::from_secs(1));
            repeat();
            repeat();
            let after = memory.lines();
            assert_eq!(after.len(), 1);
            assert!(after[0].ends_with(last), "{after:?}");
            (0..100).for_each(|_| tracing::debug!("what a client asked for"));
            assert_eq!(memory.lines().len(), 100);
        });
    }

    #[test]
    fn a_place_that_repeats_itself_has_a_line_a_minute_with_a_count() {
        check(LogFormat::Human, "it fails again peer=3 left_out=81");
        check(LogFormat::Json, "\"left_out\":81}");
    }
}
