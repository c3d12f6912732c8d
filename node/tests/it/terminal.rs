//! Runs `kelp` on a pseudo-terminal.

use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use kelp_test_kit::{Kelp, Process, Signal, send_signal};
use nix::fcntl::OFlag;
use nix::pty::{PtyMaster, grantpt, posix_openpt, unlockpt};
use rustix::termios::{LocalModes, Winsize, tcgetattr, tcsetwinsize};

/// Long enough that only a hang reaches it.
const TIMEOUT: Duration = Duration::from_mins(1);

/// The program of this build, in a new folder.
pub(crate) fn program() -> Kelp {
    Kelp::new(env!("CARGO_BIN_EXE_kelp")).with_variables(&[("TERM", "xterm")])
}

/// A process on a terminal of 100 columns. It is killed on drop.
pub(crate) struct Terminal {
    process: Process,
    master: PtyMaster,
    written: Receiver<Vec<u8>>,
    /// What the process has written, and no call has returned.
    unread: Vec<u8>,
}

impl Terminal {
    pub(crate) fn start(command: Command) -> Self {
        Self::start_with(command, None)
    }

    /// With `output`, standard output goes there and not to the terminal.
    pub(crate) fn start_with(mut command: Command, output: Option<Stdio>) -> Self {
        let flags = OFlag::O_RDWR | OFlag::O_NOCTTY | OFlag::O_CLOEXEC;
        let master = posix_openpt(flags).expect("there are pseudo-terminals");
        grantpt(&master).expect("it is ours");
        unlockpt(&master).expect("it is ours");
        let size = Winsize {
            ws_row: 50,
            ws_col: 100,
            ws_xpixel: 0,
            ws_ypixel: 0,
        };
        let path = rustix::pty::ptsname(&master, Vec::new()).expect("it has a name");
        let path = path.into_string().expect("the name is ASCII");
        let open = || {
            let mut options = File::options();
            options.read(true).write(true);
            let opened = options.custom_flags(OFlag::O_NOCTTY.bits()).open(&path);
            opened.expect("it is unlocked")
        };
        command.stdin(open()).stderr(open());
        tcsetwinsize(open(), size).expect("it is a terminal");
        command.stdout(output.unwrap_or_else(|| open().into()));
        let reader = master.as_fd().try_clone_to_owned().expect("it is open");
        Self {
            written: read_all(reader.into()),
            process: Process::start(&mut command).expect("the program starts"),
            master,
            unread: Vec::new(),
        }
    }

    pub(crate) fn send(&mut self, keys: &str) {
        let written = self.master.write_all(keys.as_bytes());
        written.expect("the terminal is open");
    }

    /// Presses Ctrl-C. The kernel signals only processes that the terminal controls, and making one
    /// such takes unsafe code. So this sends the signal where the terminal's mode asks for it.
    pub(crate) fn press_ctrl_c(&mut self) {
        let modes = tcgetattr(&self.master).expect("it is a terminal");
        if modes.local_modes.contains(LocalModes::ISIG) {
            self.signal(Signal::INT);
        } else {
            self.send("\x03");
        }
    }

    pub(crate) fn signal(&self, signal: Signal) {
        send_signal(self.process.id(), signal).expect("it is our child");
    }

    /// Waits for `text`, and returns what came before it.
    #[track_caller]
    pub(crate) fn until(&mut self, text: &str) -> String {
        self.until_any(&[text]).0
    }

    /// Waits for one of `texts`. Returns what came before it, and its index.
    #[track_caller]
    pub(crate) fn until_any(&mut self, texts: &[&str]) -> (String, usize) {
        let end = Instant::now() + TIMEOUT;
        loop {
            for (index, text) in texts.iter().enumerate() {
                let mut windows = self.unread.windows(text.len());
                if let Some(at) = windows.position(|window| window == text.as_bytes()) {
                    let read: Vec<_> = self.unread.drain(..at + text.len()).collect();
                    return (screen_text(&read[..at]), index);
                }
            }
            assert!(
                self.read(end),
                "no {texts:?}: {:?}",
                screen_text(&self.unread)
            );
        }
    }

    /// Waits for the exit. Returns the status, the rest of the screen, and a piped standard output.
    pub(crate) fn end(mut self) -> (ExitStatus, String, String) {
        let end = Instant::now() + TIMEOUT;
        while self.read(end) {}
        let screen = screen_text(&self.unread);
        assert!(Instant::now() < end, "it does not exit: {screen:?}");
        let mut output = String::new();
        if let Some(mut pipe) = self.process.child().stdout.take() {
            pipe.read_to_string(&mut output).expect("it writes UTF-8");
        }
        (
            self.process.child().wait().expect("it was started"),
            screen,
            output,
        )
    }

    /// False after `end`, or when the process has closed the terminal.
    fn read(&mut self, end: Instant) -> bool {
        let left = end.checked_duration_since(Instant::now());
        let bytes = left.and_then(|left| self.written.recv_timeout(left).ok());
        bytes.map(|bytes| self.unread.extend(bytes)).is_some()
    }
}

/// Reads until the process closes the terminal, so that it never blocks on a full one.
fn read_all(mut master: File) -> Receiver<Vec<u8>> {
    let (sender, written) = channel();
    std::thread::spawn(move || {
        let mut bytes = [0; 4_096];
        while let Ok(count @ 1..) = master.read(&mut bytes) {
            drop(sender.send(bytes[..count].to_vec()));
        }
    });
    written
}

fn screen_text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).replace("\r\n", "\n")
}
