//! What differs between operating systems: the names of descriptors, and reserving disk space
//! (docs/adr/0072).

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::Path;

/// The process whose descriptors this canonical folder lists, if it is such a folder.
pub(crate) fn descriptors_in(folder: &Path) -> Option<u32> {
    // On Linux this is a link into `/proc`.
    if folder == Path::new("/dev/fd") {
        return Some(std::process::id());
    }
    let process = folder.strip_prefix("/proc").ok()?.iter().next()?;
    process
        .to_str()?
        .parse()
        .ok()
        .filter(|_| folder.ends_with("fd"))
}

/// Fails, and leaves `file` as it was, if the disk cannot hold `length` bytes of it. Otherwise the
/// file may have grown to that length. Its position must be the start, and is so afterwards.
pub(crate) fn reserve(mut file: &File, length: u64) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    if !kelp_seams::is_portable() {
        use rustix::fs::{FallocateFlags, fallocate};
        use rustix::io::Errno;

        return match fallocate(file, FallocateFlags::KEEP_SIZE, 0, length) {
            Err(error @ (Errno::NOSPC | Errno::DQUOT | Errno::FBIG)) => Err(error.into()),
            // Not every file system has the call.
            _ => Ok(()),
        };
    }
    let before = file.seek(SeekFrom::End(0))?;
    let mut zeros = io::repeat(0).take(length.saturating_sub(before));
    if let Err(error) = io::copy(&mut zeros, &mut file) {
        file.set_len(before)?;
        return Err(error);
    }
    file.rewind()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folders_of_descriptors_are_known_on_both_systems() {
        let folders = [
            "/dev/fd",
            "/proc/7/fd",
            "/proc/7/task/8/fd",
            "/proc/7",
            "/7/fd",
        ];
        let owners = [Some(std::process::id()), Some(7), Some(7), None, None];
        assert_eq!(folders.map(Path::new).map(descriptors_in), owners);
    }
}
