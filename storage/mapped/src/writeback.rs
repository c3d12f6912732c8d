//! A hint that lets the disk work while the caller prepares more data.

use std::fs::File;

/// Starts to write the changed pages of `file` to the disk, and does not wait for that. It makes
/// nothing durable. The next sync reports any failed write.
pub fn start_writeback(file: &File) {
    #[cfg(target_os = "linux")]
    {
        let descriptor = std::os::fd::AsRawFd::as_raw_fd(file);
        // A flag that waits would also take the error that the next sync has to report.
        // SAFETY: the descriptor is open, and the call uses no memory of this process.
        unsafe { libc::sync_file_range(descriptor, 0, 0, libc::SYNC_FILE_RANGE_WRITE) };
    }
    #[cfg(not(target_os = "linux"))]
    let _ = file;
}
