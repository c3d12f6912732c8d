//! What differs between operating systems, for the server and the command line: other processes,
//! and the resources of this one (docs/adr/0072).

mod cgroup;
// Public, so that macOS does not warn of the functions that only Linux calls.
pub mod proc;
mod ps;

use std::io;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use kelp_mapped::system::resources;
pub use kelp_mapped::system::resources::{CpuTime, descriptor_limit};
use kelp_seams::is_portable;
use rustix::process::{Resource, getpriority_process, getrlimit, setpriority_process, setrlimit};

use crate::files;

/// The user's data directory, below the home directory.
pub const DATA_HOME: &str = if cfg!(target_os = "macos") {
    "Library/Application Support"
} else {
    ".local/share"
};

/// The lowest priority of Linux.
const NICENESS_MAX: i32 = 19;

/// In the place of no limit, which macOS may refuse. It is the usual maximum of Linux.
const DESCRIPTORS_MAX: u64 = 1 << 20;

/// `OPEN_MAX` of macOS, a limit that all its versions accept.
const DESCRIPTORS_ACCEPTED: u64 = 10_240;

/// The processes of this machine. A call may start a program and wait for it.
pub trait Processes {
    /// A number that differs between processes that have had this pid; `None` if there is none now,
    /// or only a zombie.
    fn started(&self, pid: u32) -> io::Result<Option<u64>>;

    /// Those of this user that have this word on their command line.
    fn with_argument(&self, argument: &str) -> io::Result<Vec<u32>>;

    /// The canonical paths; none if the process is gone or closed to this user.
    fn open_files(&self, pid: u32) -> io::Result<Vec<PathBuf>>;

    fn runs_this_program(&self, pid: u32) -> io::Result<bool>;

    /// A path by which to start this program again.
    fn this_program(&self) -> io::Result<PathBuf>;
}

pub fn processes() -> &'static dyn Processes {
    if is_portable() { &ps::Ps } else { &proc::Proc }
}

/// Has Linux kill this process when its parent exits, also while a debugger holds it.
///
/// Elsewhere the caller must watch a pipe from the parent. A stopped process with a group of its own
/// sees that close too, because POSIX sends SIGHUP and SIGCONT to an orphaned group.
pub fn die_with_parent() -> io::Result<()> {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))?;
    }
    Ok(())
}

/// Lowers the priority of the calling thread, and of no other.
pub fn lower_thread_priority(steps: i32) -> io::Result<()> {
    if is_portable() {
        return resources::lower_thread_priority(steps);
    }
    // Only Linux has a nice value for each thread.
    let lower = getpriority_process(None)? + steps;
    Ok(setpriority_process(None, lower.min(NICENESS_MAX))?)
}

/// Raises the soft limit of open files as far as the system allows.
pub fn raise_descriptor_limit() -> io::Result<()> {
    let mut limit = getrlimit(Resource::Nofile);
    let is_low = limit
        .current
        .is_some_and(|soft| soft < DESCRIPTORS_ACCEPTED);
    limit.current = limit.maximum.or(Some(DESCRIPTORS_MAX));
    match setrlimit(Resource::Nofile, limit) {
        Err(_) if is_low => {
            limit.current = Some(DESCRIPTORS_ACCEPTED);
            Ok(setrlimit(Resource::Nofile, limit)?)
        }
        raised => Ok(raised?),
    }
}

/// Gives any command enough descriptors. macOS starts it with 256, fewer than a restore or a
/// benchmark may need.
pub fn prepare_process() {
    if is_portable() {
        // Most commands need few, and the others report the file that they cannot open.
        drop(raise_descriptor_limit());
    }
}

/// The open file descriptors of this process.
pub fn descriptor_count() -> Option<u64> {
    if is_portable() {
        return Some(files::list(Path::new("/dev/fd")).ok()?.len() as u64);
    }
    proc::descriptor_count()
}

/// Whether a listener on loopback could take the clients of one that has `port` on all addresses.
/// Linux refuses the second listener, but macOS allows it.
#[expect(
    clippy::disallowed_methods,
    reason = "the socket never listens or connects"
)]
pub fn would_hide_listener(port: u16) -> bool {
    let bind = || {
        let probe = tokio::net::TcpSocket::new_v4()?;
        probe.set_reuseaddr(true)?;
        probe.bind((Ipv4Addr::UNSPECIFIED, port).into())
    };
    is_portable() && bind().is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
}

/// The memory of the machine. In a container, `/proc` may report less than the portable call.
pub fn machine_bytes() -> Option<u64> {
    if is_portable() {
        resources::machine_bytes()
    } else {
        proc::machine_bytes()
    }
}

/// The lowest memory limit of this process's cgroups. Version 1 shows no limit as a huge number.
pub fn cgroup_limit_bytes() -> Option<u64> {
    if is_portable() {
        None
    } else {
        cgroup::memory_limit()
    }
}

/// The memory of this process that is not paged out. On macOS it is the footprint, because the
/// resident size there includes pages that the allocator has released.
pub fn resident_bytes() -> Option<u64> {
    cfg_select! {
        target_os = "macos" => Some(resources::usage()?.ri_phys_footprint),
        _ => proc::resident_bytes(),
    }
}

/// The maximum of [`resident_bytes`] so far.
pub fn peak_resident_bytes() -> Option<u64> {
    cfg_select! {
        target_os = "macos" => Some(resources::usage()?.ri_lifetime_max_phys_footprint),
        _ => proc::peak_resident_bytes(),
    }
}

/// The size of this process's address space.
pub fn virtual_bytes() -> Option<u64> {
    cfg_select! {
        target_os = "macos" => Some(resources::task()?.ptinfo.pti_virtual_size),
        _ => Some(proc::own_stat()?.vsize),
    }
}

pub fn thread_count() -> Option<u64> {
    cfg_select! {
        target_os = "macos" => resources::task()?.ptinfo.pti_threadnum.try_into().ok(),
        _ => proc::own_stat()?.num_threads.try_into().ok(),
    }
}

/// When this process started, in seconds since the Unix epoch.
pub fn start_seconds() -> Option<u64> {
    cfg_select! {
        target_os = "macos" => Some(resources::task()?.pbsd.pbi_start_tvsec),
        _ => proc::start_seconds(),
    }
}

#[cfg(test)]
mod tests;
