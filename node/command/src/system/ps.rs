//! What `ps` and `lsof` report about processes, with options that they have on macOS and on Linux.

use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStringExt as _;
use std::path::PathBuf;
use std::process::Command;

use rustix::io::Errno;
use rustix::process::{Pid, geteuid, test_kill_process};

use super::Processes;

/// The whole environment of the programs, so that no setting of the user changes their output.
const VARIABLES: [(&str, &str); 3] = [
    ("PATH", "/bin:/usr/bin:/usr/sbin"),
    ("LC_ALL", "C"),
    ("TZ", "UTC0"),
];

pub(super) struct Ps;

impl Processes for Ps {
    /// The digits of a date such as `Thu Dec 31 18:00:54 2026`.
    fn started(&self, pid: u32) -> io::Result<Option<u64>> {
        // `ps` takes a number that no process can have for a wrong option.
        let number = pid.try_into().ok().and_then(Pid::from_raw);
        if number.is_none_or(|number| test_kill_process(number) == Err(Errno::SRCH)) {
            return Ok(None);
        }
        let line = output("ps", &format!("-o state= -o lstart= -p {pid}"))?;
        if line.is_empty() || line.starts_with(['Z', 'X']) {
            return Ok(None);
        }
        let digits: String = line.chars().filter(char::is_ascii_digit).collect();
        let unknown = |_| io::Error::other(format!("ps: no start time in '{line}'"));
        digits.parse().map(Some).map_err(unknown)
    }

    fn with_argument(&self, argument: &str) -> io::Result<Vec<u32>> {
        let user = geteuid().as_raw().to_string();
        let table = output("ps", "-A -ww -o uid= -o pid= -o args=")?;
        let pids = table.lines().filter_map(|line| {
            let mut words = line.split_whitespace();
            let (owner, pid) = (words.next()?, words.next()?.parse().ok()?);
            (owner == user && words.any(|word| word == argument)).then_some(pid)
        });
        Ok(pids.collect())
    }

    fn open_files(&self, pid: u32) -> io::Result<Vec<PathBuf>> {
        let fields = output("lsof", &format!("-n -P -w -F n -p {pid}"))?;
        let names = fields.lines().filter_map(|line| line.strip_prefix('n'));
        Ok(names
            .filter(|name| name.starts_with('/'))
            .map(unescaped)
            .collect())
    }

    /// It compares the names of the programs.
    fn runs_this_program(&self, pid: u32) -> io::Result<bool> {
        let name = |pid: u32| output("ps", &format!("-o ucomm= -p {pid}"));
        Ok(name(pid)? == name(std::process::id())?)
    }

    fn this_program(&self) -> io::Result<PathBuf> {
        std::env::current_exe()
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "the command line asks the system's programs"
)]
fn output(program: &str, arguments: &str) -> io::Result<String> {
    let mut command = Command::new(program);
    command
        .args(arguments.split(' '))
        .env_clear()
        .envs(VARIABLES);
    let ended = command
        .output()
        .map_err(|error| io::Error::other(format!("{program}: {error}")))?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    // Both exit with 1 and no message if the process is gone.
    if ended.status.success() || (ended.status.code() == Some(1) && ended.stderr.is_empty()) {
        return Ok(text(&ended.stdout));
    }
    let (status, errors) = (ended.status, text(&ended.stderr));
    Err(io::Error::other(format!("{program}: {status}: {errors}")))
}

/// `lsof` doubles a backslash, and writes a byte outside of ASCII as `\xNN`.
fn unescaped(mut name: &str) -> PathBuf {
    let mut bytes = Vec::new();
    while let Some((before, after)) = name.split_once('\\') {
        bytes.extend_from_slice(before.as_bytes());
        let code = after.strip_prefix('x').and_then(|rest| {
            let (digits, rest) = rest.split_at_checked(2)?;
            Some((u8::from_str_radix(digits, 16).ok()?, rest))
        });
        let (byte, rest) = code.unwrap_or((b'\\', after.strip_prefix('\\').unwrap_or(after)));
        bytes.push(byte);
        name = rest;
    }
    bytes.extend_from_slice(name.as_bytes());
    OsString::from_vec(bytes).into()
}
