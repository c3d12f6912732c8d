//! Recognizes tab-separated text that a spreadsheet has saved, and `kelp export` has not.
//!
//! Such text is mostly valid tsv with another meaning: its quotes would stay in the values, and the
//! `\t` of a path would become a tab. So it is refused unless the user names its format.

/// Watches the lines of tsv for the first sign of a spreadsheet.
#[derive(Default)]
pub(super) struct SpreadsheetSigns {
    origin: Origin,
    previous_key: Vec<u8>,
    /// The first sign that an export can have too. It counts if the text is not as exported.
    weak: Option<Sign>,
    /// What the first record is if a record with a value follows, and whether an export can have it.
    first: Option<(Sign, bool)>,
    has_record: bool,
}

/// What the lines so far show. Each overrides those before it.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Origin {
    #[default]
    LikeExport,
    /// The keys are not in order, or a line is blank.
    Edited,
    /// It has a byte order mark or carriage returns.
    Resaved,
    /// A line starts with an escape, or has an expiry time.
    Export,
}

/// A line, and what it has.
pub(super) type Sign = (u64, &'static str);

impl SpreadsheetSigns {
    pub(super) fn note_resaved(&mut self) {
        self.origin = self.origin.max(Origin::Resaved);
    }

    pub(super) fn note_edited(&mut self) {
        self.origin = self.origin.max(Origin::Edited);
    }

    /// The next record is not the first of the text.
    pub(super) fn note_skip(&mut self) {
        self.has_record = true;
    }

    /// Takes a line that is a valid record, and its decoded key.
    pub(super) fn check(&mut self, number: u64, line: &[u8], key: &[u8]) -> Result<(), Sign> {
        if self.origin == Origin::Export || line.starts_with(br"\x") || cells(line).count() > 2 {
            self.origin = Origin::Export;
            return Ok(());
        }
        if key < &self.previous_key[..] {
            self.note_edited();
        }
        key.clone_into(&mut self.previous_key);
        let has_value = !line.ends_with(b"\t");
        match self.first.take() {
            Some((sign, false)) => return Err(sign),
            Some((sign, true)) if has_value => self.weak = Some(sign),
            _ => {}
        }
        if !std::mem::replace(&mut self.has_record, true) {
            let title = (!has_value).then_some(((number, "a title"), true));
            self.first = title.or(is_header(line).then_some(((number, "a header"), false)));
        }
        if let Some(what) = strong_sign(line) {
            return Err((number, what));
        }
        if str::from_utf8(line).is_err() {
            return Err((
                number,
                "bytes that are not UTF-8; --encoding windows-1252, or another, reads them as letters",
            ));
        }
        if self.origin == Origin::Resaved && line.contains(&b'\\') {
            return Err((number, "a backslash in a file from Windows"));
        }
        if self.weak.is_none() && cells(line).any(|cell| unquoted(cell).is_some()) {
            self.weak = Some((number, "quotes"));
        }
        self.weak
            .filter(|_| self.origin != Origin::LikeExport)
            .map_or(Ok(()), Err)
    }
}

/// Whether a line would be refused even in a text that is otherwise as exported.
pub(in crate::record) fn is_like_spreadsheet(line: &[u8]) -> bool {
    strong_sign(line).is_some()
}

pub(in crate::record) fn is_header(line: &[u8]) -> bool {
    line.eq_ignore_ascii_case(b"key\tvalue")
}

fn strong_sign(line: &[u8]) -> Option<&'static str> {
    let has_quotes =
        |(index, cell)| unquoted(cell).is_some_and(|inside| index == 0 || inside.contains(&b'"'));
    if line.contains(&b'"') && cells(line).enumerate().any(has_quotes) {
        return Some("quotes");
    }
    let mut words = line.split(|byte| matches!(byte, b'\t' | b' ' | b'"' | b'='));
    (line.contains(&b'\\') && words.any(is_path)).then_some("a Windows path")
}

fn cells(line: &[u8]) -> impl Iterator<Item = &[u8]> {
    line.split(|byte| *byte == b'\t')
}

/// The inside of a cell that is in quotes, and has each other quote doubled.
fn unquoted(cell: &[u8]) -> Option<&[u8]> {
    let [b'"', inside @ .., b'"'] = cell else {
        return None;
    };
    let mut runs = inside.chunk_by(|one, other| one == other);
    runs.all(|run| run[0] != b'"' || run.len().is_multiple_of(2))
        .then_some(inside)
}

/// Whether a word starts like a path, with single backslashes. An export would have doubled them.
fn is_path(word: &[u8]) -> bool {
    let folder = match word {
        [drive, b':', folder @ ..] if drive.is_ascii_alphabetic() => folder,
        [b'.', b'.', folder @ ..] | [b'.' | b'~', folder @ ..] => folder,
        [b'\\', b'\\', host @ ..] => {
            &host[host.iter().take_while(|byte| **byte != b'\\').count()..]
        }
        _ => return false,
    };
    // After a real line feed, a sentence would start with a capital or a space.
    match folder {
        [b'\\', b'\\', ..] | [b'\\', b'r', b'\\', b'n', ..] => false,
        [b'\\', _, next, ..] => !next.is_ascii_uppercase(),
        _ => false,
    }
}
