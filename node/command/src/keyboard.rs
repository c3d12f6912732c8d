//! Single keys from the terminal, without Enter.

use std::io::{self, IsTerminal};
use std::time::Duration;

use rustix::process::getpgrp;
use rustix::termios::{self, LocalModes, OptionalActions, Termios};

/// Too short for a person to notice.
const POLL_PERIOD: Duration = Duration::from_millis(50);

/// Resolves when `key` is pressed. It never does unless this is the foreground job of a terminal,
/// and prints there: a pager behind a pipe needs its keys.
pub async fn pressed(key: u8) {
    let Some(_modes) = SingleKeys::enter() else {
        return std::future::pending().await;
    };
    let mut typed = [0; 64];
    loop {
        // A job that was moved to the background would be stopped by a read.
        if is_foreground()
            && rustix::io::ioctl_fionread(io::stdin()).is_ok_and(|count| count > 0)
            && rustix::io::read(io::stdin(), &mut typed)
                .is_ok_and(|count| typed[..count].contains(&key))
        {
            return;
        }
        tokio::time::sleep(POLL_PERIOD).await;
    }
}

/// Only the controlling terminal has a background.
fn is_foreground() -> bool {
    termios::tcgetpgrp(io::stdin()).map_or(true, |group| group == getpgrp())
}

/// Holds the earlier modes of the terminal, and restores them.
struct SingleKeys(Termios);

impl SingleKeys {
    fn enter() -> Option<Self> {
        (io::stdout().is_terminal() && is_foreground()).then_some(())?;
        let before = termios::tcgetattr(io::stdin()).ok()?;
        let mut modes = before.clone();
        modes.local_modes -= LocalModes::ICANON | LocalModes::ECHO;
        termios::tcsetattr(io::stdin(), OptionalActions::Now, &modes).ok()?;
        Some(Self(before))
    }
}

impl Drop for SingleKeys {
    fn drop(&mut self) {
        if is_foreground() {
            // The terminal may be gone.
            let _ = termios::tcsetattr(io::stdin(), OptionalActions::Now, &self.0);
        }
    }
}
