//! Histories as JSON Lines, specified in `docs/formats/history.md`.
//!
//! The first line holds the version. Every other line is one numbered event, so a missing line is
//! detected. The reader rejects invalid histories and never panics.

mod lines;

#[cfg(test)]
mod tests;

use super::call::{Mark, Outcome};
use super::recorder::{Event, History};
use lines::{Header, Line, LineEvent, MarkName};

/// The format version that is written.
pub const HISTORY_VERSION: u32 = 1;

/// Why a history could not be parsed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HistoryError {
    /// The first line has no version.
    #[error("this is no history: its first line tells no version")]
    NotAHistory,
    /// The version is unsupported.
    #[error("histories of version {0} are not read, only those of version {HISTORY_VERSION}")]
    Version(u32),
    /// A line is malformed.
    #[error("line {line} cannot be read")]
    Line {
        /// The line number, from 1.
        line: usize,
        /// The parse error.
        source: serde_json::Error,
    },
    /// A line is inconsistent with earlier lines.
    #[error("line {line}: {problem}")]
    Order {
        /// The line number, from 1.
        line: usize,
        /// The inconsistency.
        problem: &'static str,
    },
}

impl History {
    /// Encodes the history as JSON Lines; every line ends with a newline.
    pub fn to_jsonl(&self) -> String {
        let mut text = encode(&Header {
            history: HISTORY_VERSION,
        });
        for event in self.events() {
            text.push_str(&encode(&line_of(&event)));
        }
        text
    }

    /// Reads a history.
    ///
    /// # Errors
    /// See [`HistoryError`].
    pub fn from_jsonl(text: &str) -> Result<Self, HistoryError> {
        let mut lines = text.lines().zip(1..);
        let header = lines.next().ok_or(HistoryError::NotAHistory)?.0;
        let header: Header = serde_json::from_str(header).map_err(|_| HistoryError::NotAHistory)?;
        if header.history != HISTORY_VERSION {
            return Err(HistoryError::Version(header.history));
        }
        let history = Self::new();
        for ((text, line), event) in lines.zip(0..) {
            let read: Line =
                serde_json::from_str(text).map_err(|source| HistoryError::Line { line, source })?;
            let wrong = |problem| HistoryError::Order { line, problem };
            if read.i != event {
                return Err(wrong("its number is not the next"));
            }
            history
                .replay(event_of(read).map_err(wrong)?)
                .map_err(wrong)?;
        }
        Ok(history)
    }
}

fn encode(line: &impl serde::Serialize) -> String {
    let mut text = serde_json::to_string(line).expect("a line is text, numbers and lists of them");
    text.push('\n');
    text
}

fn line_of(event: &Event) -> Line {
    let (at, what) = match event {
        Event::Began {
            at,
            process,
            node,
            operation,
        } => {
            let what = LineEvent::Invoke {
                p: process.get(),
                node: node.map(kelp_state::NodeId::get),
                operation: operation.into(),
            };
            (at, what)
        }
        Event::Ended { at, call, outcome } => {
            let call = call.get();
            let what = match outcome {
                Outcome::Ok(reply) => LineEvent::Ok {
                    call,
                    rev: reply.revision.map(kelp_state::Revision::get),
                    seen: (&reply.seen).into(),
                },
                Outcome::Fail(why) => LineEvent::Fail {
                    call,
                    why: why.clone(),
                },
                Outcome::Info(why) => LineEvent::Info {
                    call,
                    why: why.clone(),
                },
            };
            (at, what)
        }
        Event::Marked(mark) => {
            let what = LineEvent::Nemesis {
                mark: match mark.mark {
                    Mark::Begun => MarkName::Begun,
                    Mark::Ended => MarkName::Ended,
                    Mark::Done => MarkName::Done,
                    Mark::Skipped => MarkName::Skipped,
                },
                text: mark.text.clone(),
            };
            (&mark.at, what)
        }
    };
    Line {
        i: at.event,
        t: at.time.as_nanos(),
        what,
    }
}

fn event_of(line: Line) -> Result<Event, &'static str> {
    lines::read(line).map_err(|_| "text with an escape or a character that is not allowed")
}
