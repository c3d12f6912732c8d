//! What differs between operating systems and needs unsafe code (docs/adr/0072).
//!
//! The calls about files and pages are for this crate. [`resources`] is for `kelp-command`.

pub mod resources;

use std::fs::File;
use std::io;
use std::ops::Range;

/// Whether the file system writes in place, so that `fallocate` guarantees the space. APFS does not.
/// Nor does XFS: `cp` can share the blocks of a file at any time, and the next write needs new ones.
#[cfg_attr(
    not(target_os = "linux"),
    expect(
        unused_variables,
        clippy::unnecessary_wraps,
        reason = "only Linux asks"
    )
)]
pub(crate) fn writes_in_place(file: &File) -> io::Result<bool> {
    #[cfg(target_os = "linux")]
    if !kelp_seams::is_portable() {
        // ext2 to ext4, tmpfs.
        let known = [0xEF53, 0x0102_1994];
        return Ok(known.contains(&rustix::fs::fstatfs(file)?.f_type));
    }
    Ok(false)
}

/// Starts to write the changed pages of `file` to the disk, and does not wait for that. It makes
/// nothing durable. The next sync reports any failed write.
#[cfg_attr(
    not(target_os = "linux"),
    expect(unused_variables, reason = "only Linux has this hint")
)]
pub fn start_writeback(file: &File) {
    #[cfg(target_os = "linux")]
    if !kelp_seams::is_portable() {
        let descriptor = std::os::fd::AsRawFd::as_raw_fd(file);
        // A flag that waits would also take the error that the next sync has to report.
        // SAFETY: the descriptor is open, and the call uses no memory of this process.
        unsafe { libc::sync_file_range(descriptor, 0, 0, libc::SYNC_FILE_RANGE_WRITE) };
    }
}

pub(crate) fn has_huge_pages() -> bool {
    !kelp_seams::is_portable()
}

/// `start` is that of a page. The system may decline, which changes only the speed.
#[cfg_attr(
    not(target_os = "linux"),
    expect(unused_variables, reason = "only Linux has this hint")
)]
pub(crate) fn want_huge_pages(start: *const u8, bytes: usize, are_wanted: bool) {
    #[cfg(target_os = "linux")]
    if has_huge_pages() {
        let advice = if are_wanted {
            libc::MADV_HUGEPAGE
        } else {
            libc::MADV_NOHUGEPAGE
        };
        // SAFETY: neither advice changes the content of any memory, and the kernel checks the range.
        unsafe { libc::madvise(start.cast_mut().cast(), bytes, advice) };
    }
}

/// The size of a page of memory.
pub fn page_bytes() -> Option<u64> {
    // SAFETY: the call has no preconditions.
    unsafe { libc::sysconf(libc::_SC_PAGESIZE) }.try_into().ok()
}

#[derive(Clone, Copy)]
pub(crate) enum Request {
    /// Takes a shared lock.
    Share,
    /// Releases its own locks.
    Release,
    /// Finds any lock of another holder.
    Ask,
}

/// Takes, releases or finds a lock that belongs to the open file description. Returns the offsets of the lock
/// that the reply names.
#[cfg(all(
    any(target_os = "linux", target_os = "macos"),
    target_pointer_width = "64"
))]
#[cfg_attr(
    target_os = "macos",
    expect(
        clippy::useless_conversion,
        reason = "the constants are wider on Linux"
    )
)]
pub(crate) fn lock_range(
    file: &File,
    request: Request,
    offsets: Range<u64>,
) -> io::Result<Option<Range<u64>>> {
    use std::os::fd::AsRawFd;

    let (command, kind) = match request {
        Request::Share => (libc::F_OFD_SETLK, libc::F_RDLCK),
        Request::Release => (libc::F_OFD_SETLK, libc::F_UNLCK),
        Request::Ask => (libc::F_OFD_GETLK, libc::F_WRLCK),
    };
    let mut lock = libc::flock {
        l_type: kind.try_into().map_err(io::Error::other)?,
        // SEEK_SET.
        l_whence: 0,
        l_start: offsets.start.cast_signed(),
        l_len: (offsets.end - offsets.start).cast_signed(),
        l_pid: 0,
    };
    // SAFETY: the descriptor is open, and both commands take a pointer to a `flock`, which outlives the call.
    if unsafe { libc::fcntl(file.as_raw_fd(), command, &raw mut lock) } == -1 {
        return Err(io::Error::last_os_error());
    }
    let start = lock.l_start.cast_unsigned();
    let end = match lock.l_len {
        0 => u64::MAX,
        length => start.saturating_add(length.cast_unsigned()),
    };
    Ok((i64::from(lock.l_type) != i64::from(libc::F_UNLCK)).then_some(start..end))
}

#[cfg(not(all(
    any(target_os = "linux", target_os = "macos"),
    target_pointer_width = "64"
)))]
pub(crate) fn lock_range(_: &File, _: Request, _: Range<u64>) -> io::Result<Option<Range<u64>>> {
    Err(io::ErrorKind::Unsupported.into())
}
