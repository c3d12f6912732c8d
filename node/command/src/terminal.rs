//! Console output: data goes to standard output, messages to standard error.
//!
//! In the shell, nothing that is written here can control a terminal.

use std::fmt::Display;
use std::io::{self, IsTerminal, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::Failure;
use crate::mode::Mode;
use crate::progress::Messages;
use crate::words::printable;

/// How often to check whether standard output is closed.
const READER_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Clears the terminal and moves the cursor to the top left.
const CLEAR: &[u8] = b"\x1b[2J\x1b[H";

/// The width of a terminal that does not report one.
const COLUMNS_DEFAULT: u16 = 80;

/// The line of the shell's piped input that runs; 0 for none.
static LINE_NUMBER: AtomicU64 = AtomicU64::new(0);

/// Prints one line to standard error, ignoring write errors.
pub fn message(line: impl Display) {
    let mut line = match LINE_NUMBER.load(Ordering::Relaxed) {
        0 => format!("kelp: {line}\n"),
        number => format!("kelp: line {number}: {line}\n"),
    };
    if Mode::current().is_shell() {
        line = printable(line.as_bytes());
    }
    drop(Messages.write_all(line.as_bytes()));
}

/// Makes all later messages name this line of the input.
pub fn name_line(number: u64) {
    LINE_NUMBER.store(number, Ordering::Relaxed);
}

/// Moves to a new line on standard error, ignoring write errors.
pub fn end_line() {
    drop(Messages.write_all(b"\n"));
}

/// Writes data to standard output and flushes it.
pub fn data(bytes: &[u8]) -> Result<(), Failure> {
    Output
        .write_all(bytes)
        .and_then(|()| Output.flush())
        .map_err(|error| Failure::output(&error))
}

/// Writes one line of data to standard output.
pub fn line(text: impl Display) -> Result<(), Failure> {
    data(format!("{text}\n").as_bytes())
}

/// Standard output. A write must not end within a character.
pub struct Output;

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if is_shell_screen() {
            io::stdout().write_all(printable(bytes).as_bytes())?;
        } else {
            io::stdout().write_all(bytes)?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stdout().flush()
    }
}

/// Whether standard output is the terminal of a shell, which no script reads.
pub fn is_shell_screen() -> bool {
    Mode::current().is_shell() && io::stdout().is_terminal()
}

/// The width of the terminal on standard output.
pub fn columns() -> usize {
    let size = rustix::termios::tcgetwinsize(io::stdout()).ok();
    let columns = size.map(|size| size.ws_col).filter(|columns| *columns > 0);
    usize::from(columns.unwrap_or(COLUMNS_DEFAULT))
}

/// Clears the screen if standard output is a terminal.
pub fn clear() -> Result<(), Failure> {
    if io::stdout().is_terminal() {
        let written = io::stdout().write_all(CLEAR);
        written.map_err(|error| Failure::output(&error))?;
    }
    Ok(())
}

/// Standard input, for a file or value that is named `-`.
pub fn input() -> Result<io::Stdin, Failure> {
    if Mode::current().is_shell() {
        return Err(Failure::usage(
            "- means standard input, which holds the shell's commands: give a file or the value",
        ));
    }
    Ok(io::stdin())
}

/// Resolves when the reader of standard output exits, as with `| head`. Never resolves for files.
pub async fn reader_gone() {
    let mut interval = tokio::time::interval(READER_CHECK_INTERVAL);
    while !is_reader_gone() {
        interval.tick().await;
    }
}

/// On macOS, `poll` reports a hangup only if an event is requested.
fn is_reader_gone() -> bool {
    let output = io::stdout();
    let mut polled = [PollFd::new(&output, PollFlags::OUT)];
    let at_once = Timespec::default();
    poll(&mut polled, Some(&at_once)).is_ok_and(|_| {
        let [output] = &polled;
        output.revents().intersects(PollFlags::ERR | PollFlags::HUP)
    })
}
