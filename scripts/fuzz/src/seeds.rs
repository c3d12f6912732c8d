//! Reads the valid inputs of a target from the golden files.

use std::fs;
use std::path::{Path, PathBuf};

/// The golden files of the wire protocols. Each line is a name and a frame in hexadecimal.
const FRAMES: &str = "client/wire/testdata/v1/*.txt";

/// A source of inputs. Paths start at the repository's root; a name may have one `*`.
#[derive(Clone, Copy, Debug)]
pub enum Seeds {
    /// Each of these files is an input.
    Files(&'static str),
    /// Each line of these files is an input.
    Lines(&'static str),
    /// Each golden frame with such a name is an input.
    Frames(&'static str),
}

impl Seeds {
    /// Panics without inputs, so that a renamed golden file is noticed.
    pub(crate) fn read(&self) -> Vec<Vec<u8>> {
        let inputs: Vec<Vec<u8>> = match *self {
            Self::Files(pattern) => files(pattern),
            Self::Lines(pattern) => lines(pattern).into_iter().map(Vec::from).collect(),
            Self::Frames(pattern) => lines(FRAMES)
                .iter()
                .filter_map(|line| line.split_once(' '))
                .filter(|(name, _)| matches(pattern, name))
                .map(|(_, frame)| from_hex(frame.trim()))
                .collect(),
        };
        assert!(!inputs.is_empty(), "{self:?} names no input");
        inputs
    }
}

fn files(pattern: &str) -> Vec<Vec<u8>> {
    let (folder, pattern) = pattern.rsplit_once('/').expect("seeds lie in folders");
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .join(folder);
    let mut paths: Vec<PathBuf> = fs::read_dir(folder)
        .expect("the folder is in the repository")
        .map(|entry| entry.expect("the folder is readable"))
        .filter(|entry| matches(pattern, &entry.file_name().to_string_lossy()))
        .map(|entry| entry.path())
        .collect();
    // The order of a listing differs between file systems, and a seeded run must not.
    paths.sort();
    let read = |path: &PathBuf| fs::read(path).expect("the file is readable");
    paths.iter().map(read).collect()
}

fn lines(pattern: &str) -> Vec<String> {
    let text = String::from_utf8(files(pattern).concat()).expect("these golden files are text");
    text.split_inclusive('\n').map(str::to_owned).collect()
}

fn matches(pattern: &str, name: &str) -> bool {
    match pattern.split_once('*') {
        Some((start, end)) => name
            .strip_prefix(start)
            .is_some_and(|rest| rest.ends_with(end)),
        None => name == pattern,
    }
}

fn from_hex(digits: &str) -> Vec<u8> {
    let byte = |at: usize| u8::from_str_radix(&digits[at..at + 2], 16).expect("it is hexadecimal");
    (0..digits.len()).step_by(2).map(byte).collect()
}
