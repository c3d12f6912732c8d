//! The resources of this process and its machine, through calls that rustix does not wrap.

use std::io;
use std::mem::zeroed;
use std::time::Duration;

/// The time that a process has run.
#[derive(Clone, Copy, Debug)]
pub struct CpuTime {
    pub user: Duration,
    pub system: Duration,
}

impl CpuTime {
    /// That of this process.
    pub fn own() -> Self {
        // SAFETY: the structure holds only integers. The call fails only for invalid arguments.
        let usage = unsafe {
            let mut usage: libc::rusage = zeroed();
            libc::getrusage(libc::RUSAGE_SELF, &raw mut usage);
            usage
        };
        let [user, system] = [usage.ru_utime, usage.ru_stime].map(|time| {
            Duration::from_secs(time.tv_sec.try_into().unwrap_or_default())
                + Duration::from_micros(time.tv_usec.try_into().unwrap_or_default())
        });
        Self { user, system }
    }

    pub fn total(self) -> Duration {
        self.user + self.system
    }
}

/// The memory of the machine.
pub fn machine_bytes() -> Option<u64> {
    // SAFETY: the call has no preconditions.
    let page_count = unsafe { libc::sysconf(libc::_SC_PHYS_PAGES) };
    super::page_bytes()?.checked_mul(page_count.try_into().ok()?)
}

/// How many files this process may open. On macOS, `kern.maxfilesperproc` may be below its limit.
pub fn descriptor_limit() -> Option<u64> {
    // SAFETY: the call has no preconditions.
    unsafe { libc::getdtablesize() }.try_into().ok()
}

/// Lowers the priority of the calling thread within its scheduling policy. The usual policy has a
/// range of priorities on macOS, and only one on Linux.
pub fn lower_thread_priority(steps: i32) -> io::Result<()> {
    let checked = |code| match code {
        0 => Ok(()),
        code => Err(io::Error::from_raw_os_error(code)),
    };
    // SAFETY: the thread is the running one, the structure holds only integers, and the pointers
    // outlive the calls.
    unsafe {
        let (thread, mut policy) = (libc::pthread_self(), 0);
        let mut values: libc::sched_param = zeroed();
        checked(libc::pthread_getschedparam(
            thread,
            &raw mut policy,
            &raw mut values,
        ))?;
        let lowest = libc::sched_get_priority_min(policy);
        values.sched_priority = lowest.max(values.sched_priority - steps);
        checked(libc::pthread_setschedparam(
            thread,
            policy,
            &raw const values,
        ))
    }
}

/// The start, threads and address space of this process.
#[cfg(target_os = "macos")]
pub fn task() -> Option<libc::proc_taskallinfo> {
    let bytes = size_of::<libc::proc_taskallinfo>().try_into().ok()?;
    // SAFETY: the structure holds only integers, and the call writes at most its `bytes`.
    unsafe {
        let mut task: libc::proc_taskallinfo = zeroed();
        let out = (&raw mut task).cast();
        let written = libc::proc_pidinfo(libc::getpid(), libc::PROC_PIDTASKALLINFO, 0, out, bytes);
        (written == bytes).then_some(task)
    }
}

/// The memory use of this process.
#[cfg(target_os = "macos")]
pub fn usage() -> Option<libc::rusage_info_v4> {
    // SAFETY: the structure holds only integers, and is the one that this version writes.
    unsafe {
        let mut usage: libc::rusage_info_v4 = zeroed();
        let out = (&raw mut usage).cast();
        (libc::proc_pid_rusage(libc::getpid(), libc::RUSAGE_INFO_V4, out) == 0).then_some(usage)
    }
}
