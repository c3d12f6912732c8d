//! Child processes: those that run to their end, and those that run beside the caller.

use std::io::{Read, Write as _};
use std::process::{Child, Command, ExitStatus, Stdio};

use anyhow::{Context as _, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};

/// What a command has returned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Run {
    /// The exit code; `None` if a signal ended it.
    pub code: Option<i32>,
    /// Standard output.
    pub output: String,
    /// Standard error.
    pub errors: String,
}

impl Run {
    /// Runs `command` on pipes, with `input` as its standard input.
    ///
    /// # Errors
    /// When it does not start, or writes something other than UTF-8.
    pub fn of(command: &mut Command, input: &[u8]) -> Result<Self> {
        let mut process = Process::start_piped(command.stdin(Stdio::piped()))?;
        let mut pipe = process.0.stdin.take().expect("it was asked to be a pipe");
        std::thread::scope(|scope| {
            // A program that refuses its arguments reads nothing, so the write may fail.
            scope.spawn(move || pipe.write_all(input).is_ok());
            process.finish()
        })
    }

    /// Whether the exit code is 0.
    pub fn is_success(&self) -> bool {
        self.code == Some(0)
    }

    /// Standard output, followed by standard error.
    pub fn text(&self) -> String {
        format!("{}{}", self.output, self.errors)
    }
}

/// Runs a command without input, and returns its standard output.
///
/// # Errors
/// When it does not exit with 0; the error has all that it wrote.
pub fn output(command: &mut Command) -> Result<String> {
    let run = Run::of(command, b"")?;
    let code = run.code;
    ensure!(run.is_success(), "{command:?}: {code:?}: {}", run.text());
    Ok(run.output)
}

/// Sends a signal to the process `pid`.
pub fn send_signal(pid: u32, signal: Signal) -> Result<()> {
    let process = Pid::from_raw(pid.try_into()?).context("no process has the id 0")?;
    kill_process(process, signal).with_context(|| format!("cannot signal process {pid}"))
}

/// A child process. It is killed on drop.
#[derive(Debug)]
pub struct Process(Child);

impl Process {
    /// Starts `command`.
    pub fn start(command: &mut Command) -> Result<Self> {
        let child = command.spawn();
        let child = child.with_context(|| format!("cannot start {command:?}"))?;
        Ok(Self(child))
    }

    /// Starts `command`, and keeps what it writes for [`Process::finish`].
    pub fn start_piped(command: &mut Command) -> Result<Self> {
        Self::start(command.stdout(Stdio::piped()).stderr(Stdio::piped()))
    }

    /// Its process id.
    pub fn id(&self) -> u32 {
        self.0.id()
    }

    /// The child, for its pipes.
    pub fn child(&mut self) -> &mut Child {
        &mut self.0
    }

    /// Sends a signal, unless the process has exited, and waits for the exit.
    pub fn end(&mut self, signal: Signal) -> Result<ExitStatus> {
        // The id of a child that was waited for may belong to another process by now.
        if self.0.try_wait()?.is_none() {
            send_signal(self.id(), signal)?;
        }
        Ok(self.0.wait()?)
    }

    /// Waits until the process exits by itself. Returns what it wrote to its pipes.
    pub fn finish(mut self) -> Result<Run> {
        let (output, errors) = (self.0.stdout.take(), self.0.stderr.take());
        // Both are read at once, because the process blocks when either is full.
        let errors = std::thread::spawn(move || read_text(errors));
        Ok(Run {
            output: read_text(output)?,
            errors: errors.join().expect("reading does not panic")?,
            code: self.0.wait()?.code(),
        })
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        drop(self.end(Signal::KILL));
    }
}

fn read_text(pipe: Option<impl Read>) -> Result<String> {
    let text = pipe.map(std::io::read_to_string).transpose();
    Ok(text.context("output of a child")?.unwrap_or_default())
}
