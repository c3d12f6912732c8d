//! Buffers what an export writes, and publishes how far it has come.

use std::io::{self, Write as _};
use std::sync::Arc;

use bytes::Bytes;
use kelp_command::progress::Progress;
use kelp_command::words::counted;
use kelp_command::{Exit, Failure};
use tokio::sync::watch;

use super::losses::Omitted;
use crate::destination::Destination;

/// Large enough for few system calls, small enough to lose little on an interruption.
const BUFFER_BYTES: usize = 1 << 20;

pub(super) struct Output {
    /// Not written yet.
    pub(super) bytes: Vec<u8>,
    /// The progress once they are.
    pub(super) buffered: Done,
    destination: Arc<Destination>,
    progress: Arc<Progress>,
    written: watch::Sender<Done>,
}

/// The progress of an export.
#[derive(Clone, Default)]
pub(super) struct Done {
    /// Keys and functions; none are counted in an RDB file.
    pub(super) records: u64,
    pub(super) bytes: u64,
    /// The last key that is complete, with its database.
    pub(super) last: Option<(u8, Bytes)>,
    pub(super) omitted: Omitted,
}

impl Output {
    pub(super) fn new(
        destination: Arc<Destination>,
        progress: Arc<Progress>,
        written: watch::Sender<Done>,
    ) -> Self {
        Self {
            bytes: Vec::new(),
            buffered: Done::default(),
            destination,
            progress,
            written,
        }
    }

    pub(super) fn flush_if_full(&mut self) -> Result<(), Failure> {
        if self.bytes.len() < BUFFER_BYTES {
            return Ok(());
        }
        self.flush()
    }

    pub(super) fn flush(&mut self) -> Result<(), Failure> {
        let mut writer = self.destination.writer();
        let written = writer.write_all(&self.bytes).and_then(|()| writer.flush());
        written.map_err(|error| failed(&self.destination, &error))?;
        self.buffered.bytes += self.bytes.len() as u64;
        self.bytes.clear();
        self.written.send_replace(self.buffered.clone());
        let Done { bytes, records, .. } = self.buffered;
        let note = || match records {
            0 => String::new(),
            _ => counted(records, "record"),
        };
        self.progress.show(bytes, note);
        Ok(())
    }
}

fn failed(destination: &Destination, error: &io::Error) -> Failure {
    match destination {
        Destination::StandardOutput => Failure::output(error),
        // A closed pipe is not an error, as with standard output.
        Destination::Stream { .. } if error.kind() == io::ErrorKind::BrokenPipe => {
            Failure::silent(Exit::Done)
        }
        Destination::Stream { path, .. } => Failure::file(Exit::Refused, path, error),
        Destination::File(staged) => Failure::file(Exit::Refused, staged.part(), error),
    }
}
