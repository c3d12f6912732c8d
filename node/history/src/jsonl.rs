//! Histories as JSON Lines, specified in `docs/formats/history.md`.
//!
//! The first line holds the version. Each event is one numbered line, so a missing line is
//! detected. The last line holds a checksum. The reader rejects invalid histories and never panics.

mod events;
mod lines;

#[cfg(test)]
mod tests;

use std::io::{self, BufRead, Read, Write};

use xxhash_rust::xxh3::Xxh3;

use super::call::{Mark, Outcome};
use super::recorder::{Event, History};
use lines::{Header, Line, LineEvent, MarkName, Trailer};

/// The format version that is written.
pub(crate) const HISTORY_VERSION: u32 = 2;

/// Far above the last read of the longest run.
const LINE_BYTES_MAX: u64 = 256 << 20;

/// A history that was read.
#[derive(Debug)]
pub struct Saved {
    /// Its events.
    pub history: History,
    /// Whether it ends with the right checksum. If not, it was cut or changed, or has version 1.
    pub is_whole: bool,
}

/// Why a history could not be parsed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HistoryError {
    /// The first line has no version.
    #[error("this is no history: its first line tells no version")]
    NotAHistory,
    /// The version is unsupported.
    #[error("histories of version {0} are not read, only those up to version {HISTORY_VERSION}")]
    Version(u32),
    /// The file cannot be read, or is no UTF-8.
    #[error(transparent)]
    Io(#[from] io::Error),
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
        let mut text = Vec::new();
        self.write(&mut text).expect("memory takes all writes");
        String::from_utf8(text).expect("JSON is UTF-8")
    }

    /// Like [`to_jsonl`](Self::to_jsonl), a line at a time.
    pub fn write(&self, output: &mut dyn Write) -> io::Result<()> {
        let mut checksum = Xxh3::new();
        let mut put = |line: String| {
            checksum.update(line.as_bytes());
            writeln!(output, "{line}")
        };
        put(encode(&Header {
            history: HISTORY_VERSION,
        }))?;
        self.try_for_each_event(|event| put(encode(&line_of(&event))))?;
        let end = hexadecimal(&checksum);
        writeln!(output, "{}", encode(&Trailer { end }))
    }

    /// Reads a history, whole or not.
    ///
    /// # Errors
    /// See [`HistoryError`].
    pub fn from_jsonl(text: &str) -> Result<Self, HistoryError> {
        Ok(Self::read(&mut text.as_bytes())?.history)
    }

    /// Reads a history. A byte order mark, CRLF and blank lines change nothing.
    ///
    /// # Errors
    /// See [`HistoryError`].
    pub fn read(input: &mut dyn BufRead) -> Result<Saved, HistoryError> {
        let mut lines = Lines {
            input,
            text: String::new(),
            number: 0,
        };
        let mut checksum = Xxh3::new();
        let (header, _) = lines.next()?.ok_or(HistoryError::NotAHistory)?;
        checksum.update(header.as_bytes());
        let header: Header = serde_json::from_str(header).map_err(|_| HistoryError::NotAHistory)?;
        if !(1..=HISTORY_VERSION).contains(&header.history) {
            return Err(HistoryError::Version(header.history));
        }
        let (history, mut event, mut trailer) = (Self::new(), 0, None);
        while let Some((text, line)) = lines.next()? {
            let wrong = |problem| HistoryError::Order { line, problem };
            if trailer.is_some() {
                return Err(wrong("it follows the end"));
            }
            let read: Line = match serde_json::from_str(text) {
                Ok(read) => read,
                Err(source) => {
                    let end = serde_json::from_str::<Trailer>(text);
                    trailer = Some(end.map_err(|_| HistoryError::Line { line, source })?);
                    continue;
                }
            };
            if read.i != event {
                return Err(wrong("its number is not the next"));
            }
            event += 1;
            checksum.update(text.as_bytes());
            history
                .replay(event_of(read).map_err(wrong)?)
                .map_err(wrong)?;
        }
        let is_whole = trailer.is_some_and(|trailer| trailer.end == hexadecimal(&checksum));
        Ok(Saved { history, is_whole })
    }
}

struct Lines<'a> {
    input: &'a mut dyn BufRead,
    text: String,
    number: usize,
}

impl Lines<'_> {
    /// The next line that is not blank, and its number.
    fn next(&mut self) -> Result<Option<(&str, usize)>, HistoryError> {
        loop {
            self.text.clear();
            self.number += 1;
            let mut input = (&mut self.input).take(LINE_BYTES_MAX);
            if input.read_line(&mut self.text)? == 0 {
                return Ok(None);
            }
            if input.limit() == 0 {
                let (line, problem) = (self.number, "it is too long");
                return Err(HistoryError::Order { line, problem });
            }
            if !self.text.trim().is_empty() {
                let text = self.text.trim_start_matches('\u{feff}').trim();
                return Ok(Some((text, self.number)));
            }
        }
    }
}

fn hexadecimal(checksum: &Xxh3) -> String {
    format!("{:016x}", checksum.digest())
}

fn encode(line: &impl serde::Serialize) -> String {
    serde_json::to_string(line).expect("a line is text, numbers and lists of them")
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
        Event::Noted(at, note) => (at, LineEvent::Note { note: note.clone() }),
    };
    Line {
        i: at.event,
        t: at.time.as_nanos(),
        what,
    }
}

fn event_of(line: Line) -> Result<Event, &'static str> {
    events::read(line).map_err(|_| "text with an escape or a character that is not allowed")
}
