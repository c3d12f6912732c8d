//! Numbers that the readers of a file show to its writer.
//!
//! A number is a shared lock on one byte far beyond the end of the file. It belongs to the open file
//! description, so the system removes it when the reader closes the file or dies. The writer only
//! asks for locks and takes none, so no reader can block it. A directory can have numbers too.

use std::fs::File;
use std::io;
use std::ops::Range;

use crate::system::{self, Request};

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

/// Stops showing the numbers of `file`, also if a child process has a copy of its descriptor.
///
/// # Errors
/// The file system has no such locks.
pub fn withdraw(file: &File) -> io::Result<()> {
    lock(file, Request::Release, 0..FIRST_OFFSET).map(drop)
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

/// Returns the part of `numbers` that the system's reply names, if it names a lock.
fn lock(file: &File, request: Request, numbers: Range<u64>) -> io::Result<Option<Range<u64>>> {
    let offsets = FIRST_OFFSET + numbers.start..FIRST_OFFSET + numbers.end;
    // The lock of another program may be wider.
    let number = |offset: u64| offset.clamp(offsets.start, offsets.end) - FIRST_OFFSET;
    let found = system::lock_range(file, request, offsets.clone())?;
    let taken = found.map(|found| number(found.start)..number(found.end));
    Ok(taken.filter(|taken| !taken.is_empty()))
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
