//! What Linux reports about a process in `/proc`; see proc(5).

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use procfs_core::FromRead as _;
use procfs_core::process::Stat;
use rustix::io::Errno;

use super::Processes;
use crate::files;

/// The unit of times in `/proc`, which Linux fixes whatever its timer frequency is.
const TICKS_PER_SECOND: u64 = 100;

/// Far above any of these pages. `/proc/stat` has a line for each processor.
const PAGE_BYTES_MAX: u64 = 4 << 20;

/// Far more than the arguments of `kelp dev`.
const COMMAND_LINE_BYTES_MAX: u64 = 64 << 10;

pub(super) struct Proc;

impl Processes for Proc {
    fn started(&self, pid: u32) -> io::Result<Option<u64>> {
        match page(&format!("/proc/{pid}/stat")) {
            // The page is empty while the process exits.
            Ok(page) => Ok(Stat::from_read(page.as_bytes())
                .ok()
                .filter(|stat| !matches!(stat.state, 'Z' | 'X'))
                .map(|stat| stat.starttime)),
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

/// The `stat` of this process, unless there is no `/proc`.
pub fn own_stat() -> Option<Stat> {
    Stat::from_read(page("/proc/self/stat").ok()?.as_bytes()).ok()
}

/// When this process started, in seconds since the Unix epoch.
pub fn start_seconds() -> Option<u64> {
    let boot = number_after(&page("/proc/stat").ok()?, "btime ")?;
    Some(boot + own_stat()?.starttime / TICKS_PER_SECOND)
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

/// Reads one field. `procfs_core` refuses a whole page that lacks any of the usual fields.
pub(super) fn number_after(page: &str, label: &str) -> Option<u64> {
    let rest = page.lines().find_map(|line| line.strip_prefix(label))?;
    rest.split_whitespace().next()?.parse().ok()
}

fn page(path: &str) -> io::Result<String> {
    let bytes = files::read(Path::new(path), PAGE_BYTES_MAX)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
