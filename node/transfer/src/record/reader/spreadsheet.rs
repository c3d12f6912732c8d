//! Recognizes tab-separated text that a spreadsheet has saved, and `kelp export` has not.
//!
//! Such text is mostly valid tsv with another meaning: its quotes would stay in the values, and the
//! `\t` of a path would become a tab.

/// Watches the lines of tsv for the first sign of a spreadsheet.
#[derive(Default)]
pub(super) struct SpreadsheetSigns {
    state: State,
    found: Option<Sign>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum State {
    #[default]
    Start,
    /// The first record, in this line, has no value. It is a title if the next has one.
    AfterLoneCell(u64),
    Watching,
    Done,
}

/// A line, and what it has.
pub(super) type Sign = (u64, &'static str);

impl SpreadsheetSigns {
    /// Takes a line that is a valid record.
    pub(super) fn note(&mut self, number: u64, line: &[u8]) {
        let has_value = !line.ends_with(b"\t");
        self.found = match self.state {
            State::Done => return,
            State::AfterLoneCell(title) if has_value => Some((title, "a title")),
            _ if line.split(|byte| *byte == b'\t').any(is_quoted) => Some((number, "quotes")),
            _ if has_path(line) => Some((number, "a Windows path")),
            _ => None,
        };
        self.state = match self.state {
            _ if self.found.is_some() => State::Done,
            State::Start if !has_value => State::AfterLoneCell(number),
            _ => State::Watching,
        };
    }

    /// The sign, once.
    pub(super) fn take(&mut self) -> Option<Sign> {
        self.found.take()
    }
}

/// Whether the field is in quotes, with each quote inside doubled.
fn is_quoted(field: &[u8]) -> bool {
    let [b'"', inside @ .., b'"'] = field else {
        return false;
    };
    let mut runs = inside.chunk_by(|one, other| one == other);
    runs.all(|run| run[0] != b'"' || run.len().is_multiple_of(2))
}

/// Whether a drive letter is followed by a single backslash. An export would have doubled it.
fn has_path(line: &[u8]) -> bool {
    let is_drive = |word: &[u8]| match word {
        [letter, b':', b'\\', next, ..] => letter.is_ascii_alphabetic() && *next != b'\\',
        _ => false,
    };
    let mut words = line.split(|byte| matches!(byte, b'\t' | b' ' | b'"' | b'='));
    line.contains(&b'\\') && words.any(is_drive)
}
