//! Numbers that the readers of a file show to its writer.
//!
//! A number is a shared lock on one byte far beyond the end of the file. It belongs to the open file
//! description, so the system removes it when the reader closes the file or dies. The writer only
//! asks for locks and takes none, so no reader can block it. A directory can have numbers too.

use std::fs::File;
use std::io;
use std::ops::Range;

/// The offset of number 0, and the count of numbers.
const FIRST_OFFSET: u64 = 1 << 61;

/// With more distinct numbers than this, all count as announced.
const RANGES_MAX: usize = 1_024;

/// Shows `number` until `file` is closed.
///
/// # Errors
/// The file system has no such locks.
pub fn announce(file: &File, number: u64) -> io::Result<()> {
    let number = number.min(FIRST_OFFSET - 1);
    lock(file, Request::Share, number..number + 1).map(drop)
}

/// The numbers that other open descriptions of `file` show, in no order.
///
/// # Errors
/// The file system has no such locks.
pub fn announced(file: &File) -> io::Result<Vec<Range<u64>>> {
    let all = 0..FIRST_OFFSET;
    let (mut found, mut unknown) = (Vec::new(), vec![all.clone()]);
    while let Some(range) = unknown.pop() {
        if let Some(taken) = lock(file, Request::Ask, range.clone())? {
            let sides = [range.start..taken.start, taken.end..range.end];
            unknown.extend(sides.into_iter().filter(|side| !side.is_empty()));
            found.push(taken);
        }
        if found.len() > RANGES_MAX {
            return Ok(vec![all]);
        }
    }
    Ok(found)
}

#[derive(Clone, Copy)]
enum Request {
    /// Takes a shared lock.
    Share,
    /// Finds any lock of another holder.
    Ask,
}

/// Returns the part of `numbers` that the system's reply names, if it names a lock.
#[cfg(all(target_os = "linux", target_pointer_width = "64"))]
fn lock(file: &File, request: Request, numbers: Range<u64>) -> io::Result<Option<Range<u64>>> {
    use std::os::fd::AsRawFd;

    let (command, kind) = match request {
        Request::Share => (libc::F_OFD_SETLK, libc::F_RDLCK),
        Request::Ask => (libc::F_OFD_GETLK, libc::F_WRLCK),
    };
    let mut lock = libc::flock {
        l_type: kind.try_into().map_err(io::Error::other)?,
        // SEEK_SET.
        l_whence: 0,
        l_start: (FIRST_OFFSET + numbers.start).cast_signed(),
        l_len: (numbers.end - numbers.start).cast_signed(),
        l_pid: 0,
    };
    // SAFETY: the descriptor is open, and both commands take a pointer to a `flock`, which outlives the call.
    if unsafe { libc::fcntl(file.as_raw_fd(), command, &raw mut lock) } == -1 {
        return Err(io::Error::last_os_error());
    }
    let start = lock.l_start.cast_unsigned();
    // The lock of another program may be wider, or have no end.
    let end = match lock.l_len {
        0 => u64::MAX,
        length => start.saturating_add(length.cast_unsigned()),
    };
    let number = |offset: u64| {
        offset
            .saturating_sub(FIRST_OFFSET)
            .clamp(numbers.start, numbers.end)
    };
    let is_locked = i32::from(lock.l_type) != libc::F_UNLCK;
    Ok(Some(number(start)..number(end)).filter(|taken| is_locked && !taken.is_empty()))
}

#[cfg(not(all(target_os = "linux", target_pointer_width = "64")))]
fn lock(_: &File, _: Request, _: Range<u64>) -> io::Result<Option<Range<u64>>> {
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_seen_until_its_reader_closes_the_file() {
        let writer = tempfile::NamedTempFile::new().unwrap();
        let mut readers = Vec::from([7, 0, 3, 7].map(|number| {
            let reader = writer.reopen().unwrap();
            announce(&reader, number).unwrap();
            reader
        }));
        let seen = || {
            let mut numbers: Vec<_> = announced(writer.as_file())
                .unwrap()
                .into_iter()
                .flatten()
                .collect();
            numbers.sort_unstable();
            numbers
        };
        assert_eq!(seen(), [0, 3, 7]);
        readers.truncate(2);
        assert_eq!(seen(), [0, 7]);
        readers.clear();
        assert_eq!(seen(), []);
    }
}
