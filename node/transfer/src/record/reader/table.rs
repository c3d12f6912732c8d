//! Tables with a header, as spreadsheets and databases write them (RFC 4180).
//!
//! Fields are imported as they are. Malformed input that `csv-core` tolerates, such as an unclosed
//! quote, is refused because it could merge many rows into one value.

use std::cmp::Reverse;
use std::io::BufRead;

use csv_core::{ReadFieldResult, Reader, ReaderBuilder};
use kelp_command::words::counted;

use super::counted::Counted;
use super::quoting::Quoting;
use super::{Columns, LINE_BYTES_MAX, ReadError, Record, RecordError, is_blank};
use crate::record::{foreign, parse_time};

/// The most lines of a title above the header.
const TITLE_LINES_MAX: usize = 10;

/// How MySQL writes NULL.
const NULL: &[u8] = br"\N";
const BACKSLASH_HINT: &str = "a backslash is no escape here: write the file again with doubled quotes, as Spark does \
                              with the option escape set to a quote, or as JSON";

pub(super) struct Table {
    reader: Reader,
    delimiter: u8,
    header: Header,
    row: Row,
}

/// Where the columns of a record are.
#[derive(Debug, PartialEq, Eq)]
struct Header {
    columns: usize,
    key: usize,
    value: usize,
    expires: Option<usize>,
    /// Columns without a name, which must be empty unless the others were named.
    unnamed: Vec<usize>,
    /// Columns that are not imported, and may say that a record is no lasting string.
    describing: Vec<(usize, String)>,
    /// Whether the header has blanks after delimiters. Those in the rows are then no data either.
    has_blanks: bool,
}

/// The concatenated fields of a row.
#[derive(Default)]
struct Row {
    bytes: Vec<u8>,
    ends: Vec<usize>,
    quoting: Quoting,
    /// Whether the key or the value is MySQL's NULL.
    has_null: bool,
}

impl Row {
    fn field(&self, index: usize) -> &[u8] {
        let end = |index: usize| self.ends.get(index).copied().unwrap_or_default();
        let start = index.checked_sub(1).map_or(0, end);
        self.bytes.get(start..end(index)).unwrap_or_default()
    }
}

impl Table {
    /// Reads the header, below any title, and detects which of `delimiters` it uses.
    pub(super) fn open<R: BufRead>(
        text: &mut Counted<R>,
        columns: &Columns,
        mut delimiters: &[u8],
    ) -> Result<Self, ReadError> {
        let (mut line, mut titles, mut first_error) = (Vec::new(), 0, None);
        loop {
            let number = text.line();
            let has_line = text.read_line(&mut line)?;
            if let Some(declared) = declared(&line, delimiters) {
                delimiters = declared;
                continue;
            }
            if has_line && is_blank(&line) {
                continue;
            }
            let found = delimiters.iter().map(|delimiter| {
                let (names, has_blanks) = names(&line, *delimiter);
                (Header::of(&names, has_blanks, columns), names, *delimiter)
            });
            // If no delimiter works, the one that yields most columns gives the best error.
            let best =
                found.min_by_key(|(header, names, _)| (header.is_err(), Reverse(names.len())));
            let (header, names, delimiter) = best.expect("a layout names a delimiter");
            let error = match header {
                Ok(header) => return Ok(Self::new(header, delimiter)),
                Err(problem) => ReadError::Line {
                    line: number,
                    error: RecordError::Table(problem),
                },
            };
            if names.iter().filter(|name| !name.is_empty()).count() > 1 {
                return Err(error);
            }
            // A line of one cell is a title, unless no header follows.
            let error = first_error.take().unwrap_or(error);
            if !has_line || titles == TITLE_LINES_MAX {
                return Err(error);
            }
            (titles, first_error) = (titles + 1, Some(error));
        }
    }

    /// A table of keys and values. The delimiter is a tab, or the only one in all its first lines.
    pub(super) fn without_header<R: BufRead>(
        text: &mut Counted<R>,
        mut delimiters: &[u8],
    ) -> Result<Self, ReadError> {
        let is_line_end = |byte: &u8| matches!(byte, b'\r' | b'\n');
        let first = text.available()?.split(is_line_end).next();
        if let Some(declared) = declared(first.unwrap_or_default(), delimiters) {
            delimiters = declared;
            text.read_line(&mut Vec::new())?;
        }
        let (line, head) = (text.line(), text.available()?.trim_ascii_start());
        let mut found = delimiters.to_vec();
        found.retain(|delimiter| names(head, *delimiter).0.len() > 1);
        if found.len() > 1 && found[0] != b'\t' {
            let lines = head.split_inclusive(is_line_end);
            let lines =
                lines.filter(|line| line.last().is_some_and(is_line_end) && !is_blank(line));
            found.retain(|delimiter| lines.clone().all(|line| line.contains(delimiter)));
            if found.len() != 1 {
                let problem =
                    "the separator is not clear: name it in a first line such as sep=;".to_owned();
                return Err(ReadError::Format { line, problem });
            }
        }
        let delimiter = found.first().or(delimiters.first());
        let header = Header {
            columns: 2,
            key: 0,
            value: 1,
            expires: None,
            unnamed: Vec::new(),
            describing: Vec::new(),
            has_blanks: false,
        };
        Ok(Self::new(header, *delimiter.expect("a layout names one")))
    }

    fn new(header: Header, delimiter: u8) -> Self {
        Self {
            reader: ReaderBuilder::new().delimiter(delimiter).build(),
            delimiter,
            header,
            row: Row::default(),
        }
    }

    /// The next row that is not empty.
    pub(super) fn next<R: BufRead>(
        &mut self,
        text: &mut Counted<R>,
    ) -> Result<Option<Record>, ReadError> {
        loop {
            text.skip_line_ends()?;
            let line = text.line();
            if !self.read_row(text)? {
                return Ok(None);
            }
            let fields = &self.row.ends;
            let is_empty = fields.last().is_none_or(|end| *end == 0)
                || (fields.len() == 1 && self.row.field(0).trim_ascii().is_empty());
            if !is_empty {
                if self.row.has_null {
                    let problem =
                        format!("\\N is MySQL's NULL, or else needs quotes; {BACKSLASH_HINT}");
                    return Err(ReadError::Format { line, problem });
                }
                let (count, columns) = (fields.len(), self.header.columns);
                if count != columns {
                    return Err(self.misshapen(
                        line,
                        format!("{}, and the header has {columns}", counted(count, "column")),
                    ));
                }
                return self
                    .record()
                    .map(Some)
                    .map_err(|error| ReadError::Line { line, error });
            }
        }
    }

    /// The error for a row whose quotes or columns are wrong.
    fn misshapen(&self, line: u64, problem: String) -> ReadError {
        if self.row.quoting.has_escaped_quote {
            let problem = format!("{problem}; {BACKSLASH_HINT}");
            return ReadError::Format { line, problem };
        }
        let error = RecordError::Table(problem);
        ReadError::Line { line, error }
    }

    fn record(&self) -> Result<Record, RecordError> {
        let wrong = |problem: String| Err(RecordError::Table(problem));
        let key = self.row.field(self.header.key);
        let value = self.row.field(self.header.value);
        if key.is_empty() {
            return wrong("the key is empty".to_owned());
        }
        let mut unnamed = self.header.unnamed.iter();
        if let Some(index) = unnamed.find(|index| !self.row.field(**index).is_empty()) {
            return wrong(format!("column {} has no name and is not empty", index + 1));
        }
        if str::from_utf8(key).is_err() || str::from_utf8(value).is_err() {
            return wrong("not UTF-8: name the encoding, as in --encoding windows-1252".to_owned());
        }
        for (index, name) in &self.header.describing {
            foreign::check_field(name, &String::from_utf8_lossy(self.row.field(*index)))?;
        }
        let expires = self.header.expires.map(|index| self.row.field(index));
        let expires = expires.filter(|time| !time.is_empty());
        Ok(Record {
            database: 0,
            key: key.to_vec(),
            value: value.to_vec(),
            expires_ms: expires.map(parse_time).transpose()?,
            part: None,
        })
    }

    /// Reads one row; false at the end.
    fn read_row<R: BufRead>(&mut self, text: &mut Counted<R>) -> Result<bool, ReadError> {
        let line = text.line();
        let mut length = 0_usize;
        self.row.ends.clear();
        (self.row.quoting, self.row.has_null) = (Quoting::default(), false);
        loop {
            if length == self.row.bytes.len() {
                let wanted = (length * 2).clamp(1 << 10, LINE_BYTES_MAX + 1);
                self.row.bytes.resize(wanted, 0);
            }
            let (available, output) = (text.available()?, &mut self.row.bytes[length..]);
            let (result, read, written) = self.reader.read_field(available, output);
            let taken = available.get(..read).unwrap_or_default();
            self.row.quoting.take(taken, self.delimiter);
            text.consume(read)?;
            length += written;
            let is_last = match result {
                _ if length > LINE_BYTES_MAX => return Err(ReadError::TooLong { line }),
                ReadFieldResult::InputEmpty | ReadFieldResult::OutputFull => continue,
                ReadFieldResult::End => return Ok(false),
                ReadFieldResult::Field { record_end } => record_end,
            };
            let index = self.row.ends.len();
            self.row.ends.push(length);
            let is_quoted = self.row.quoting.end_field(is_last);
            let is_quoted =
                is_quoted.map_err(|problem| self.misshapen(line, problem.to_owned()))?;
            let is_imported = index == self.header.key || index == self.header.value;
            self.row.has_null |= is_imported && !is_quoted && self.row.field(index) == NULL;
            if is_last {
                text.end_pair()?;
                return Ok(true);
            }
            let columns = self.header.columns;
            if index >= columns {
                return Err(self.misshapen(
                    line,
                    format!("more columns than the {columns} of the header"),
                ));
            }
            while self.header.has_blanks && text.peek()? == Some(b' ') {
                text.consume(1)?;
            }
        }
    }
}

impl Header {
    /// Finds the columns by exact name, or else ignoring case and surrounding blanks.
    fn of(names: &[String], has_blanks: bool, columns: &Columns) -> Result<Self, String> {
        let key = index_of(names, &columns.key)?;
        let value = index_of(names, &columns.value)?;
        let expires = index_of(names, Columns::EXPIRES)?;
        let listed = names.join("', '");
        let missing = |name: &str| {
            format!(
                "no column '{name}' in the header '{listed}': name yours with --key and --value, \
                 or give --format csv --no-header if this line is a record"
            )
        };
        let key = key.ok_or_else(|| missing(&columns.key))?;
        let value = value.ok_or_else(|| missing(&columns.value))?;
        let taken = [Some(key), Some(value), expires];
        let others = names
            .iter()
            .enumerate()
            .filter(|(index, _)| !taken.contains(&Some(*index)));
        let describing = others
            .clone()
            .filter(|(_, name)| foreign::describes_key(name, columns));
        let left = others.filter(|_| !columns.are_named);
        let (unnamed, lost): (Vec<_>, Vec<_>) = left.partition(|(_, name)| name.trim().is_empty());
        if let Some((_, name)) = lost.first() {
            return Err(format!(
                "the column '{name}' would be lost: name those to take with --key and --value"
            ));
        }
        Ok(Self {
            columns: names.len(),
            key,
            value,
            expires,
            unnamed: unnamed.into_iter().map(|(index, _)| index).collect(),
            describing: describing
                .map(|(index, name)| (index, name.clone()))
                .collect(),
            has_blanks,
        })
    }
}

/// The delimiters that remain if this is Excel's `sep=` line.
fn declared<'a>(line: &[u8], delimiters: &'a [u8]) -> Option<&'a [u8]> {
    let [b's' | b'S', b'e' | b'E', b'p' | b'P', b'=', named] = line else {
        return None;
    };
    let index = delimiters.iter().position(|one| one == named);
    Some(index.map_or(delimiters, |index| &delimiters[index..=index]))
}

fn index_of(names: &[String], wanted: &str) -> Result<Option<usize>, String> {
    let find = |fits: &dyn Fn(&str) -> bool| {
        let matching = names.iter().enumerate().filter(|(_, name)| fits(name));
        matching.map(|(index, _)| index).collect::<Vec<_>>()
    };
    let mut found = find(&|name| name == wanted);
    if found.is_empty() {
        let plain = |name: &str| name.trim().to_lowercase();
        found = find(&|name| plain(name) == plain(wanted));
    }
    match found[..] {
        [] => Ok(None),
        [index] => Ok(Some(index)),
        [..] => Err(format!("two columns are named '{wanted}'")),
    }
}

/// The fields of the first row in `text`, and whether a delimiter is followed by a blank.
fn names(mut text: &[u8], delimiter: u8) -> (Vec<String>, bool) {
    let mut reader = ReaderBuilder::new().delimiter(delimiter).build();
    let (mut names, mut has_blanks) = (Vec::new(), false);
    let (mut field, mut length) = (vec![0; text.len() + 1], 0);
    loop {
        // Empty input signals the end to `csv-core`.
        let (result, read, written) = reader.read_field(text, &mut field[length..]);
        (text, length) = (&text[read..], length + written);
        match result {
            ReadFieldResult::InputEmpty => {}
            ReadFieldResult::OutputFull | ReadFieldResult::End => return (names, has_blanks),
            ReadFieldResult::Field { record_end } => {
                names.push(String::from_utf8_lossy(&field[..length]).into_owned());
                if record_end {
                    return (names, has_blanks);
                }
                let blanks = text.iter().take_while(|byte| **byte == b' ').count();
                (text, length) = (&text[blanks..], 0);
                has_blanks |= blanks > 0;
            }
        }
    }
}
