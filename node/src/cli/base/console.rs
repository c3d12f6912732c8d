//! Console output: data goes to standard output, messages to standard error.

use std::fmt::Display;
use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::failure::Failure;

/// How often to check whether standard output is closed.
const READER_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Prints one line to standard error, ignoring write errors.
pub(crate) fn message(line: impl Display) {
    drop(writeln!(io::stderr().lock(), "kelp: {line}"));
}

/// Writes data to standard output and flushes it.
pub(crate) fn data(bytes: &[u8]) -> Result<(), Failure> {
    let mut output = io::stdout().lock();
    output
        .write_all(bytes)
        .and_then(|()| output.flush())
        .map_err(|error| Failure::output(&error))
}

/// Resolves when the reader of standard output exits, as with `| head`. Never resolves for files.
pub(crate) async fn reader_gone() {
    let mut interval = tokio::time::interval(READER_CHECK_INTERVAL);
    while !is_reader_gone() {
        interval.tick().await;
    }
}

/// `poll` reports errors and hangups even with no events requested.
fn is_reader_gone() -> bool {
    let output = io::stdout();
    let mut polled = [PollFd::new(&output, PollFlags::empty())];
    let at_once = Timespec::default();
    poll(&mut polled, Some(&at_once)).is_ok_and(|_| {
        let [output] = &polled;
        output.revents().intersects(PollFlags::ERR | PollFlags::HUP)
    })
}

/// Whether a progress bar would be seen.
pub(crate) fn shows_progress() -> bool {
    io::stderr().is_terminal()
}
