//! The user and the password of a command: from flags, the environment, `kelp login` or a prompt.
//!
//! No flag takes a password, because other users of a host can read command lines.

use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};

use kelp_client::Login;
use kelp_command::failure::plain;
use kelp_command::{Environment, Exit, Failure, refusal};
use kelp_transfer::text;
use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, tcgetattr, tcsetattr};

use super::saved_logins::SavedLogin;

/// Far above any password, and far below what a node buffers before a login.
const PASSWORD_BYTES_MAX: u64 = 4_096;

/// The longest line of a Linux terminal.
const LINE_BYTES_MAX: usize = 4_096;

/// The options that name a user and its password.
#[derive(Default)]
pub(crate) struct LoginOptions {
    pub(crate) user: Option<String>,
    source: Option<Source>,
}

enum Source {
    /// With the flag or the variable that names it.
    File(PathBuf, &'static str),
    Variable(String),
}

impl LoginOptions {
    /// Merges the flags with the environment. Flags win, also the flag of a certificate.
    pub(crate) fn merge(
        user: Option<String>,
        password_file: Option<PathBuf>,
        has_certificate_flag: bool,
        environment: Environment<'_>,
    ) -> Result<Self, Failure> {
        if has_certificate_flag && user.is_none() && password_file.is_none() {
            return Ok(Self::default());
        }
        let variable = |name: &str| environment(name).filter(|text| !text.is_empty());
        let variables = (variable("KELP_PASSWORD_FILE"), variable("KELP_PASSWORD"));
        let source = match (password_file, variables) {
            (Some(path), _) => Some(Source::File(path, "--password-file")),
            (None, (Some(_), Some(_))) => {
                let text = "set KELP_PASSWORD or KELP_PASSWORD_FILE, not both";
                return Err(Failure::usage(text));
            }
            (None, (Some(path), None)) => Some(Source::File(path.into(), "KELP_PASSWORD_FILE")),
            (None, (None, password)) => password.map(Source::Variable),
        };
        let user = user.or_else(|| variable("KELP_USER"));
        if user.as_ref().map_or(source.is_some(), String::is_empty) {
            let text = "a password needs a user: give --user NAME or set KELP_USER";
            return Err(Failure::usage(text));
        }
        Ok(Self { user, source })
    }

    pub(crate) fn has_password(&self) -> bool {
        self.source.is_some()
    }

    /// The login to send. Asks on the terminal for a password that is neither given nor saved.
    pub(crate) fn resolve(self, saved: Option<&SavedLogin>) -> Result<Option<Login>, Failure> {
        let origin = self.origin(saved.is_some());
        if saved.is_some() || self.user.is_some() {
            refusal::note_password_origin(origin);
        }
        if let Some(saved) = saved {
            return Ok(Some(Login {
                user: saved.user.clone(),
                password: saved.password.clone(),
            }));
        }
        let Some(user) = self.user else {
            return Ok(None);
        };
        let password = match self.source {
            Some(Source::File(path, _)) => read_password(&path)?,
            Some(Source::Variable(password)) => password,
            None if has_terminal() => ask_password(&format!("password of {user}"))?,
            None => {
                return Err(Failure::usage(
                    "--user needs a password: give --password-file FILE, or set KELP_PASSWORD or \
                     KELP_PASSWORD_FILE",
                ));
            }
        };
        Ok(Some(Login { user, password }))
    }

    /// Where the password comes from.
    fn origin(&self, is_saved: bool) -> String {
        match &self.source {
            _ if is_saved => "the saved login, which `kelp login` replaces".to_owned(),
            Some(Source::File(path, name)) if path.as_os_str() == "-" => {
                format!("standard input ({name})")
            }
            Some(Source::File(path, name)) => format!("the file {} ({name})", path.display()),
            Some(Source::Variable(_)) => "the variable KELP_PASSWORD".to_owned(),
            None => "the prompt".to_owned(),
        }
    }
}

/// Reads a password from a file; `-` is standard input.
pub(crate) fn read_password(path: &Path) -> Result<String, Failure> {
    let bytes = text::read(path, PASSWORD_BYTES_MAX)?;
    password_of(&bytes).map_err(|problem| Failure::unusable(path, problem))
}

/// Asks for a password without showing it.
pub(crate) fn ask_password(prompt: &str) -> Result<String, Failure> {
    if !has_terminal() {
        return Err(Failure::usage("there is no terminal to ask for a password"));
    }
    let line = read_unechoed(prompt)
        .map_err(|error| Failure::usage(format!("cannot read the password: {}", plain(&error))))?;
    password_of(&line.ok_or_else(|| Failure::new(Exit::Interrupted, "cancelled"))?)
        .map_err(Failure::usage)
}

/// Reads a line from the terminal; `None` after Ctrl-C. That key ends the line instead of sending a
/// signal, which would leave the echo off, or in the shell would not end the read.
fn read_unechoed(prompt: &str) -> io::Result<Option<Vec<u8>>> {
    let input = io::stdin();
    let before = tcgetattr(&input)?;
    let cancel = before.special_codes[SpecialCodeIndex::VINTR];
    let mut unechoed = before.clone();
    unechoed.local_modes -= LocalModes::ECHO | LocalModes::ECHONL | LocalModes::ISIG;
    unechoed.local_modes |= LocalModes::ICANON;
    unechoed.special_codes[SpecialCodeIndex::VEOL] = cancel;
    tcsetattr(&input, OptionalActions::Flush, &unechoed)?;
    let mut line = vec![0; LINE_BYTES_MAX];
    let read = write!(io::stderr(), "{prompt}: ").and_then(|()| {
        let read = rustix::io::retry_on_intr(|| rustix::io::read(&input, &mut line[..]));
        read.map_err(io::Error::from)
    });
    tcsetattr(&input, OptionalActions::Flush, &before)?;
    writeln!(io::stderr())?;
    line.truncate(read?);
    Ok((line.last() != Some(&cancel)).then_some(line))
}

fn has_terminal() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// The only line of a text. Its spaces are part of the password.
fn password_of(bytes: &[u8]) -> Result<String, &'static str> {
    let text = std::str::from_utf8(bytes).map_err(|_| "the password is not UTF-8")?;
    match text.trim_end_matches(['\r', '\n']) {
        "" => Err("the password is empty"),
        line if line.contains(['\r', '\n']) => Err("a password is one line, and this has several"),
        line => Ok(line.to_owned()),
    }
}

#[cfg(test)]
mod tests;
