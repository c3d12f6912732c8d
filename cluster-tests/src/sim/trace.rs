//! The event trace of a simulation: always hashed, optionally written to a file.
//!
//! Two runs are equal if their digests are. Each note has a time, a component and a text.
//! Everything that could differ between runs must be noted.

use std::fmt::{Arguments, Write as _};
use std::io::Write;
use std::sync::{Arc, Mutex};

use kelp_seams::Monotonic;
use xxhash_rust::xxh3::Xxh3;

use super::lock;

/// The trace of one simulation. Clones write to the same one.
#[derive(Clone)]
pub struct Trace {
    inner: Arc<Mutex<Inner>>,
}

struct Inner {
    hash: Xxh3,
    count: u64,
    line: String,
    sink: Option<Box<dyn Write + Send>>,
}

impl Trace {
    /// A trace that is hashed only.
    pub fn hashed() -> Self {
        Self::with(None)
    }

    /// A trace of which each note is also written to `sink`, a line of JSON each:
    /// `{"t":<nanoseconds>,"part":"net","note":"..."}`.
    pub fn written(sink: Box<dyn Write + Send>) -> Self {
        Self::with(Some(sink))
    }

    fn with(sink: Option<Box<dyn Write + Send>>) -> Self {
        let inner = Inner {
            hash: Xxh3::new(),
            count: 0,
            line: String::new(),
            sink,
        };
        Self {
            inner: Arc::new(Mutex::new(inner)),
        }
    }

    /// Notes what happened at `now` in `part`.
    ///
    /// # Panics
    /// When writing to the sink fails.
    pub fn note(&self, now: Monotonic, part: &'static str, note: Arguments<'_>) {
        let mut inner = lock(&self.inner);
        let inner = &mut *inner;
        inner.line.clear();
        inner
            .line
            .write_fmt(note)
            .expect("text is written to memory");
        inner.hash.update(&now.as_nanos().to_le_bytes());
        inner.hash.update(part.as_bytes());
        inner.hash.update(inner.line.as_bytes());
        inner.count += 1;
        if let Some(sink) = &mut inner.sink {
            let note = serde_json::Value::from(inner.line.as_str());
            let time = now.as_nanos();
            writeln!(sink, r#"{{"t":{time},"part":"{part}","note":{note}}}"#)
                .expect("the trace can be written");
        }
    }

    /// Flushes the sink.
    ///
    /// # Errors
    /// When writing to the sink fails.
    pub fn flush(&self) -> std::io::Result<()> {
        lock(&self.inner).sink.as_mut().map_or(Ok(()), Write::flush)
    }

    /// The hash of all notes so far.
    pub fn digest(&self) -> u64 {
        lock(&self.inner).hash.digest()
    }

    /// How many notes there are.
    pub fn count(&self) -> u64 {
        lock(&self.inner).count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_notes_give_equal_digests_and_any_difference_shows() {
        let digest = |time, note: &str| {
            let trace = Trace::hashed();
            trace.note(Monotonic::from_nanos(time), "net", format_args!("{note}"));
            trace.digest()
        };
        assert_eq!(digest(1, "lost"), digest(1, "lost"));
        assert_ne!(digest(1, "lost"), digest(2, "lost"));
        assert_ne!(digest(1, "lost"), digest(1, "late"));
    }
}
