//! What differs between operating systems: error numbers, and two calls of the real file system
//! (docs/adr/0072). Syncs are not here: on macOS the standard library uses `F_FULLFSYNC` for them.

use std::fs::File;
use std::io;

use kelp_seams::is_portable;
use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

/// Errors that indicate a media failure. Others (out of memory or descriptors, interrupted) say
/// nothing about the disk.
pub(crate) const MEDIUM_ERRORS: &[Errno] = &[
    Errno::IO,
    Errno::NXIO,
    Errno::BADMSG,
    #[cfg(target_os = "linux")]
    Errno::NODATA,
    #[cfg(target_os = "linux")]
    Errno::UCLEAN,
    #[cfg(target_os = "linux")]
    Errno::REMOTEIO,
    // EDEVERR, for which rustix has no name.
    #[cfg(target_os = "macos")]
    Errno::from_raw_os_error(83),
];

/// Extends `file` to `length` and reserves its space. Returns false if the system cannot.
pub(crate) fn preallocate(file: &File, length: u64) -> io::Result<bool> {
    // On macOS, rustix reserves `length` more bytes, and cuts a longer file.
    if is_portable() && file.metadata()?.len() > 0 {
        return Ok(false);
    }
    // NFS before 4.2 and some file systems in user space have no such call. The first two errors are
    // equal on Linux, but not on macOS.
    let unsupported = [Errno::OPNOTSUPP, Errno::NOTSUP, Errno::NOSYS];
    match fallocate(file, FallocateFlags::empty(), 0, length) {
        Ok(()) => Ok(true),
        Err(error) if unsupported.contains(&error) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Whether [`read_without_waiting`] is worth a try.
pub(crate) fn can_read_without_waiting() -> bool {
    !is_portable()
}

/// Reads as much as the page cache has from `offset` on.
#[cfg(target_os = "linux")]
#[inline]
pub(crate) fn read_without_waiting(
    file: &File,
    out: &mut [u8],
    offset: u64,
) -> Result<usize, Errno> {
    let flags = rustix::io::ReadWriteFlags::NOWAIT;
    rustix::io::preadv2(file, &mut [io::IoSliceMut::new(out)], offset, flags)
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn read_without_waiting(_: &File, _: &mut [u8], _: u64) -> Result<usize, Errno> {
    Err(Errno::NOSYS)
}
