//! Sets up logging to standard error, as text or JSON.
//!
//! Standard output is reserved for command results. `KELP_LOG` holds a `tracing-subscriber` filter:
//! `info`, `kelp_server::peer=debug,warn`. User keys and values appear only at TRACE, which no
//! default enables. `lines` rate-limits repeated lines.

pub(crate) mod levels;
mod lines;

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kelp_command::progress::Messages;
use kelp_seams::SystemClock;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

/// The filter when none is given.
pub(crate) const FILTER_DEFAULT: &str = "info";

/// Applies unless the filter names openraft. It logs every step at INFO, and every unanswered message
/// at WARN (the links log that once). During shutdown, late requests and unapplied entries are an
/// ERROR. While it runs, its core repeats each error of the state machine's worker. A change of the
/// members that meets a new leader is an ERROR too, and its caller tries again.
const OPENRAFT_FILTER: &str = "openraft=error,openraft::raft::raft_inner=off,\
    openraft::core::sm::worker=off,openraft::raft::api::management=off";

pub use lines::AUDIT_TARGET;
use lines::LimitedLines;

/// The format of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogFormat {
    /// One line of text.
    #[default]
    Human,
    /// One JSON object per line.
    Json,
}

/// Why logs could not be set up.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LogsError {
    /// The filter does not parse.
    #[error("log filter {filter:?} is invalid")]
    Filter {
        /// The filter as given.
        filter: String,
        /// The parse error.
        source: tracing_subscriber::filter::ParseError,
    },
    /// Logs of this process were set up before.
    #[error("logs are set up already")]
    Twice,
}

/// Sends the log lines of the whole process to standard error. An empty `filter` means
/// `FILTER_DEFAULT`.
pub fn init(format: LogFormat, filter: &str) -> Result<(), LogsError> {
    let filter = parse_filter(filter)?;
    let clock = Arc::new(SystemClock::new());
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(LimitedLines::new(format, || Messages, clock))
        // Reporting a write error on a broken standard error would terminate the process.
        .log_internal_errors(false)
        // Colours need a feature of the subscriber that is not built; asking for them is an error.
        .with_ansi(false);
    let set = match format {
        LogFormat::Human => builder.try_init(),
        LogFormat::Json => builder.json().flatten_event(true).try_init(),
    };
    HAS_STANDARD_ERROR.store(set.is_ok(), Ordering::Relaxed);
    set.map_err(|_| LogsError::Twice)
}

/// Whether [`init`] has run. A program that embeds a node keeps its standard error.
static HAS_STANDARD_ERROR: AtomicBool = AtomicBool::new(false);

/// Writes an audit record as one line of JSON, whatever the log's format, filter and rate limits.
pub fn audit_record(record: &str) {
    if HAS_STANDARD_ERROR.load(Ordering::Relaxed) {
        let line = format!("{{\"audit\":{record}}}\n");
        // As for all log lines, a broken standard error does not stop the node.
        drop(Messages.write_all(line.as_bytes()));
    } else {
        tracing::info!(target: AUDIT_TARGET, record, "audit record");
    }
}

/// Checks a filter without setting anything up.
pub fn check_filter(filter: &str) -> Result<(), LogsError> {
    parse_filter(filter).map(drop)
}

fn parse_filter(filter: &str) -> Result<EnvFilter, LogsError> {
    let filter = match filter {
        "" => FILTER_DEFAULT,
        filter => filter,
    };
    let parse = |text: &str| {
        let parsed = EnvFilter::builder().parse(levels::translated(text));
        parsed.map_err(|source| LogsError::Filter {
            filter: filter.to_owned(),
            source,
        })
    };
    let parsed = parse(filter)?;
    let is_off = parsed.max_level_hint() == Some(LevelFilter::OFF);
    if !is_off && !filter.contains("openraft") {
        return parse(&format!("{OPENRAFT_FILTER},{filter}"));
    }
    Ok(parsed)
}
