//! Detects whether a data directory is a copy.
//!
//! Two nodes on copies of one directory vote twice, and a node on an old copy has forgotten what it
//! acknowledged. Both can lose writes. A file's birth time (`stx_btime` of statx(2)) cannot be set,
//! so a file that records its own reveals a copy. On file systems without birth times, a copy goes
//! undetected.

use std::io;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use kelp_command::{Exit, Failure, files};

/// This file holds its own birth time in Unix nanoseconds, and a line feed.
const FILE_NAME: &str = "ORIGIN";
const LENGTH_MAX: u64 = 64;

/// Refuses a directory that was copied from elsewhere.
pub(crate) fn refuse_copy(directory: &Path) -> Result<(), Failure> {
    let path = directory.join(FILE_NAME);
    let failure = |error: io::Error| Failure::directory(directory, &error);
    let named = match files::read(&path, LENGTH_MAX) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        read => read.map_err(failure)?,
    };
    let born = files::born(&path).map_err(failure)?;
    if is_original(&named, born) {
        return Ok(());
    }
    let shown = directory.display();
    let text = format!("{shown} is a copy of the data directory of this node");
    Err(Failure::new(Exit::Refused, text).hint(format!(
        "go on with the original, since two nodes with the same past lose writes; if the copy was made while \
         the node was stopped, and the original will never be started again, delete {} and start again; \
         otherwise replace the node: `kelp member add` and `kelp member remove`",
        path.display()
    )))
}

/// Marks `directory` as the original, unless it is already marked.
pub(crate) fn note(directory: &Path) -> io::Result<()> {
    let path = directory.join(FILE_NAME);
    if files::exists(&path) && files::length(&path)? > 0 {
        return Ok(());
    }
    let file = files::create(&path)?;
    if let Some(born) = files::born(&path)? {
        files::write_durably(&file, &path, text(born).as_bytes())?;
    }
    Ok(())
}

/// Removes the marker, so that the node accepts a copied directory.
pub fn forget(directory: &Path) -> io::Result<()> {
    files::remove(&directory.join(FILE_NAME))
}

/// An empty file is accepted: a power loss interrupted its write.
fn is_original(named: &[u8], born: Option<SystemTime>) -> bool {
    named.is_empty() || born.is_none_or(|born| named == text(born).as_bytes())
}

fn text(born: SystemTime) -> String {
    let since = born.duration_since(UNIX_EPOCH).unwrap_or_default();
    format!("{}\n", since.as_nanos())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_copy_is_refused_until_a_person_says_that_it_is_right() {
        let original = tempfile::tempdir().unwrap();
        refuse_copy(original.path()).unwrap();
        note(original.path()).unwrap();
        note(original.path()).unwrap();
        refuse_copy(original.path()).unwrap();
        let knows_birth = files::born(&original.path().join(FILE_NAME))
            .unwrap()
            .is_some();

        let copy = tempfile::tempdir().unwrap();
        let path = copy.path().join(FILE_NAME);
        let bytes = files::read(&original.path().join(FILE_NAME), LENGTH_MAX).unwrap();
        files::write_durably(&files::create(&path).unwrap(), &path, &bytes).unwrap();
        // Some kernels record birth times with millisecond granularity.
        while files::born(&path).unwrap().map(text)
            == Some(String::from_utf8(bytes.clone()).unwrap())
        {
            files::remove(&path).unwrap();
            files::write_durably(&files::create(&path).unwrap(), &path, &bytes).unwrap();
        }
        let refused = refuse_copy(copy.path());
        assert_eq!(refused.is_err(), knows_birth, "{refused:?}");

        forget(copy.path()).unwrap();
        refuse_copy(copy.path()).unwrap();
        note(copy.path()).unwrap();
        refuse_copy(copy.path()).unwrap();
    }

    #[test]
    fn only_another_time_of_birth_makes_a_copy() {
        let born = UNIX_EPOCH + Duration::new(1_766_477_519, 123_456_789);
        let named = b"1766477519123456789\n";
        assert!(is_original(named, Some(born)));
        assert!(is_original(named, None), "nothing to compare with");
        assert!(is_original(b"", Some(born)), "cut off while it was written");
        let later = born + Duration::from_nanos(1);
        assert!(!is_original(named, Some(later)));
    }
}
