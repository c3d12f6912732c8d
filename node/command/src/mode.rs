//! Whether this process runs one command or is a shell. Signals, standard input and the terminal
//! belong to the process, so the code that touches them asks here.

use std::sync::OnceLock;

/// How commands reach this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// One command, from the arguments.
    Command,
    /// `kelp shell` on a terminal: Ctrl-C cancels a command.
    Prompt,
    /// `kelp shell` with piped input: a signal ends the process.
    Script,
}

static MODE: OnceLock<Mode> = OnceLock::new();

impl Mode {
    pub fn current() -> Self {
        MODE.get().copied().unwrap_or(Self::Command)
    }

    /// Holds for the rest of the process.
    pub fn enter(self) {
        let entered = *MODE.get_or_init(|| self);
        assert_eq!(entered, self, "a process runs one shell");
    }

    pub(crate) fn is_shell(self) -> bool {
        self != Self::Command
    }
}
