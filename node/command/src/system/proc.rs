//! What Linux reports about a process in `/proc`; see proc(5).

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use rustix::io::Errno;

use super::Processes;
use crate::files;

/// The unit of times in `/proc`, which Linux fixes whatever its timer frequency is.
const TICK_MILLIS: u64 = 10;

/// Far above any of these pages. `/proc/stat` has a line for each processor.
const PAGE_BYTES_MAX: u64 = 4 << 20;

/// Far more than the arguments of `kelp dev`.
const COMMAND_LINE_BYTES_MAX: u64 = 64 << 10;

pub(super) struct Proc;

impl Processes for Proc {
    fn started(&self, pid: u32) -> io::Result<Option<u64>> {
        match Stat::of(pid) {
            Ok(stat) => Ok(stat
                .filter(|stat| !matches!(stat.state, 'Z' | 'X'))
                .map(|stat| stat.start_ticks)),
            // With the second error, the process exited between the open and the read.
            Err(error)
                if matches!(
                    Errno::from_io_error(&error),
                    Some(Errno::NOENT | Errno::SRCH)
                ) =>
            {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    fn with_argument(&self, argument: &str) -> io::Result<Vec<u32>> {
        let has_it = |pid: &u32| {
            let process = PathBuf::from(format!("/proc/{pid}"));
            let line =
                files::read(&process.join("cmdline"), COMMAND_LINE_BYTES_MAX).unwrap_or_default();
            let mut words = line.split(|byte| *byte == 0);
            files::is_owned(&process) && words.any(|word| word == argument.as_bytes())
        };
        let names = files::list(Path::new("/proc"))?;
        let pids = names.iter().filter_map(|name| name.parse().ok());
        Ok(pids.filter(has_it).collect())
    }

    fn open_files(&self, pid: u32) -> io::Result<Vec<PathBuf>> {
        let folder = PathBuf::from(format!("/proc/{pid}/fd"));
        let names = files::list(&folder).unwrap_or_default();
        let target = |name| files::absolute(&folder.join(name)).ok();
        Ok(names.iter().filter_map(target).collect())
    }

    fn runs_this_program(&self, pid: u32) -> io::Result<bool> {
        let program = |process: &str| {
            let file = rustix::fs::stat(format!("/proc/{process}/exe")).ok()?;
            Some((file.st_dev, file.st_ino))
        };
        Ok(program("self").is_some_and(|own| program(&pid.to_string()) == Some(own)))
    }

    /// The running binary, even if a newer build has replaced its file.
    fn this_program(&self) -> io::Result<PathBuf> {
        Ok("/proc/self/exe".into())
    }
}

/// Fields of `/proc/PID/stat`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stat {
    /// Such as `R` for running and `Z` for a process that has ended.
    pub(crate) state: char,
    pub(crate) thread_count: u64,
    /// When the process started, in ticks since the boot.
    pub(crate) start_ticks: u64,
    pub(crate) virtual_bytes: u64,
}

impl Stat {
    /// That of this process, unless there is no `/proc`.
    pub(crate) fn own() -> Option<Self> {
        Self::parse(&page("/proc/self/stat").ok()?)
    }

    /// That of the process `pid`; `None` if its page is incomplete, as while it ends.
    pub(crate) fn of(pid: u32) -> io::Result<Option<Self>> {
        Ok(Self::parse(&page(&format!("/proc/{pid}/stat"))?))
    }

    /// When the process started, in seconds since the Unix epoch.
    pub(crate) fn start_seconds(&self) -> Option<u64> {
        let boot = number_after(&page("/proc/stat").ok()?, "btime ")?;
        Some(boot + ticks(self.start_ticks).as_secs())
    }

    fn parse(line: &str) -> Option<Self> {
        // The name, field 2, may contain spaces and parentheses.
        let (_, after_name) = line.rsplit_once(')')?;
        let fields: Vec<&str> = after_name.split_whitespace().collect();
        let number = |field: usize| fields.get(field - 3)?.parse().ok();
        Some(Self {
            state: fields.first()?.chars().next()?,
            thread_count: number(20)?,
            start_ticks: number(22)?,
            virtual_bytes: number(23)?,
        })
    }
}

/// The memory of this process that is not paged out.
pub fn resident_bytes() -> Option<u64> {
    // A node asks ten times per second, and to open the page takes longer than to read it.
    static PAGE: OnceLock<File> = OnceLock::new();
    if PAGE.get().is_none() {
        drop(PAGE.set(files::open(Path::new("/proc/self/statm")).ok()?));
    }
    // Enough for the first two numbers.
    let mut text = [0; 64];
    let length = PAGE.get()?.read_at(&mut text, 0).ok()?;
    let pages = str::from_utf8(&text[..length]).ok()?.split(' ').nth(1)?;
    pages
        .parse::<u64>()
        .ok()?
        .checked_mul(kelp_mapped::system::page_bytes()?)
}

/// The maximum of [`resident_bytes`] so far.
pub fn peak_resident_bytes() -> Option<u64> {
    bytes_in("/proc/self/status", "VmHWM:")
}

/// The memory of the machine.
pub fn machine_bytes() -> Option<u64> {
    bytes_in("/proc/meminfo", "MemTotal:")
}

/// The open file descriptors of this process.
pub fn descriptor_count() -> Option<u64> {
    let folder = Path::new("/proc/self/fd");
    // From Linux 6.2 on, the folder's length is the count, which spares a listing of all clients.
    match files::length(folder).ok()? {
        0 => Some(files::list(folder).ok()?.len() as u64),
        count => Some(count),
    }
}

fn bytes_in(path: &str, label: &str) -> Option<u64> {
    number_after(&page(path).ok()?, label)?.checked_mul(1 << 10)
}

pub(super) fn number_after(page: &str, label: &str) -> Option<u64> {
    let rest = page.lines().find_map(|line| line.strip_prefix(label))?;
    rest.split_whitespace().next()?.parse().ok()
}

fn page(path: &str) -> io::Result<String> {
    let bytes = files::read(Path::new(path), PAGE_BYTES_MAX)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn ticks(count: u64) -> Duration {
    Duration::from_millis(count.saturating_mul(TICK_MILLIS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_blanks_and_brackets_does_not_shift_the_fields() {
        let line = "17 (a) R (b) S 1 17 17 0 -1 4194560 1 2 3 4 1205 3 7 8 20 0 9 0 98765 4096 10";
        let expected = Stat {
            state: 'S',
            thread_count: 9,
            start_ticks: 98_765,
            virtual_bytes: 4_096,
        };
        assert_eq!(Stat::parse(line), Some(expected));
        assert_eq!(Stat::parse("17 (cut"), None);
        assert_eq!(Stat::parse("17 (cut) S 1 2"), None);
    }
}
