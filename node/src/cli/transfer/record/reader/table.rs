//! Tables with a header, as spreadsheets and databases write them (RFC 4180).
//!
//! Fields are imported unchanged. Malformed input that `csv-core` tolerates, such as an unclosed
//! quote, is refused because it could merge many rows into one value.

use std::cmp::Reverse;
use std::io::BufRead;

use csv_core::{ReadRecordResult, Reader, ReaderBuilder};

use super::Columns;
use super::LINE_BYTES_MAX;
use super::ReadError;
use super::Record;
use super::RecordError;
use super::counted::Counted;
use super::is_blank;
use crate::cli::transfer::record::parse_time;

pub(super) struct Table {
    reader: Reader,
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
    /// Whether the header has blanks after delimiters, which makes leading blanks ambiguous.
    has_blanks: bool,
}

/// The concatenated fields of a row.
#[derive(Default)]
struct Row {
    bytes: Vec<u8>,
    ends: Vec<usize>,
    count: usize,
}

impl Row {
    fn field(&self, index: usize) -> &[u8] {
        let end = |index: usize| self.ends.get(index).copied().unwrap_or_default();
        let start = index.checked_sub(1).map_or(0, end);
        self.bytes.get(start..end(index)).unwrap_or_default()
    }
}

impl Table {
    /// Reads the header and detects which of `delimiters` it uses.
    pub(super) fn open<R: BufRead>(
        text: &mut Counted<R>,
        columns: &Columns,
        mut delimiters: &[u8],
    ) -> Result<Self, ReadError> {
        let mut line = Vec::new();
        let mut number = text.line();
        while text.read_line(&mut line)? {
            // Excel's `sep=` line names the delimiter.
            if let [b's' | b'S', b'e' | b'E', b'p' | b'P', b'=', _] = line[..] {
                let declared = delimiters.iter().position(|one| line.last() == Some(one));
                delimiters = declared.map_or(delimiters, |place| &delimiters[place..=place]);
            } else if !is_blank(&line) {
                break;
            }
            number = text.line();
        }
        let found = delimiters.iter().map(|delimiter| {
            let names = names(&line, *delimiter);
            (Header::of(&names, columns), names.len(), *delimiter)
        });
        // If no delimiter works, the one that yields most columns gives the best error.
        let best = found.min_by_key(|(header, count, _)| (header.is_err(), Reverse(*count)));
        let (header, _, delimiter) = best.expect("a layout names a delimiter");
        let header = header.map_err(|problem| ReadError::Line {
            line: number,
            error: RecordError::Table(problem),
        })?;
        Ok(Self {
            reader: ReaderBuilder::new().delimiter(delimiter).build(),
            header,
            row: Row::default(),
        })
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
            let fields = self.row.ends.get(..self.row.count).unwrap_or_default();
            let is_empty = fields.last().is_none_or(|end| *end == 0)
                || (fields.len() == 1 && self.row.field(0).trim_ascii().is_empty());
            if !is_empty {
                let record = self.record();
                return record
                    .map(Some)
                    .map_err(|error| ReadError::Line { line, error });
            }
        }
    }

    fn record(&self) -> Result<Record, RecordError> {
        let wrong = |problem: String| Err(RecordError::Table(problem));
        let (count, columns) = (self.row.count, self.header.columns);
        if count != columns {
            return wrong(format!("{count} columns, and the header has {columns}"));
        }
        let key = self.row.field(self.header.key);
        let value = self.row.field(self.header.value);
        if key.is_empty() {
            return wrong("the key is empty".to_owned());
        }
        let mut unnamed = self.header.unnamed.iter();
        if let Some(place) = unnamed.find(|place| !self.row.field(**place).is_empty()) {
            return wrong(format!("column {} has no name and is not empty", place + 1));
        }
        let is_blank = |place: usize| place > 0 && self.row.field(place).starts_with(b" ");
        if self.header.has_blanks && (is_blank(self.header.key) || is_blank(self.header.value)) {
            return wrong(
                "a blank behind the separator, as in the header: remove both, or that in the header if \
                 it belongs to the value"
                    .to_owned(),
            );
        }
        if str::from_utf8(key).is_err() || str::from_utf8(value).is_err() {
            return wrong("not UTF-8: name the encoding, as in --encoding windows-1252".to_owned());
        }
        let expires = self.header.expires.map(|index| self.row.field(index));
        let expires = expires.filter(|time| !time.is_empty());
        Ok(Record {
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
        let mut quotes = 0_usize;
        self.row.count = 0;
        loop {
            // Capacity for one extra column and for the end position.
            self.row.ends.resize(self.header.columns + 2, 0);
            if length == self.row.bytes.len() {
                let wanted = (length * 2).clamp(1 << 10, LINE_BYTES_MAX + 1);
                self.row.bytes.resize(wanted, 0);
            }
            let available = text.available()?;
            let (result, read, written, ended) = self.reader.read_record(
                available,
                &mut self.row.bytes[length..],
                &mut self.row.ends[self.row.count..],
            );
            let taken = available.get(..read).unwrap_or_default();
            quotes += taken.split(|byte| *byte == b'"').count() - 1;
            text.take(read)?;
            length += written;
            self.row.count += ended;
            match result {
                ReadRecordResult::OutputFull if length > LINE_BYTES_MAX => {
                    return Err(ReadError::TooLong { line });
                }
                ReadRecordResult::InputEmpty | ReadRecordResult::OutputFull => {}
                ReadRecordResult::End => return Ok(false),
                ReadRecordResult::OutputEndsFull => {
                    let columns = self.header.columns;
                    let problem = format!("more columns than the {columns} of the header");
                    let error = RecordError::Table(problem);
                    return Err(ReadError::Line { line, error });
                }
                ReadRecordResult::Record if quotes.is_multiple_of(2) => {
                    text.end_pair()?;
                    return Ok(true);
                }
                ReadRecordResult::Record => {
                    let problem = "a double quote without another: is a value not closed?";
                    let error = RecordError::Table(problem.to_owned());
                    return Err(ReadError::Line { line, error });
                }
            }
        }
    }
}

impl Header {
    /// Finds the columns by exact name, or else ignoring case and surrounding blanks.
    fn of(names: &[String], columns: &Columns) -> Result<Self, String> {
        let key = place_of(names, &columns.key)?;
        let value = place_of(names, &columns.value)?;
        let expires = place_of(names, Columns::EXPIRES)?;
        let listed = names.join("', '");
        let missing = |name: &str| {
            format!(
                "no column '{name}' in the header '{listed}': name yours with --key and --value"
            )
        };
        let key = key.ok_or_else(|| missing(&columns.key))?;
        let value = value.ok_or_else(|| missing(&columns.value))?;
        let taken = [Some(key), Some(value), expires];
        let left = names
            .iter()
            .enumerate()
            .filter(|(place, _)| !columns.are_named && !taken.contains(&Some(*place)));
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
            unnamed: unnamed.into_iter().map(|(place, _)| place).collect(),
            has_blanks: names.iter().skip(1).any(|name| name.starts_with(' ')),
        })
    }
}

fn place_of(names: &[String], wanted: &str) -> Result<Option<usize>, String> {
    let find = |fits: &dyn Fn(&str) -> bool| {
        let places = names.iter().enumerate().filter(|(_, name)| fits(name));
        places.map(|(place, _)| place).collect::<Vec<_>>()
    };
    let mut found = find(&|name| name == wanted);
    if found.is_empty() {
        let plain = |name: &str| name.trim().to_lowercase();
        found = find(&|name| plain(name) == plain(wanted));
    }
    match found[..] {
        [] => Ok(None),
        [place] => Ok(Some(place)),
        [..] => Err(format!("two columns are named '{wanted}'")),
    }
}

/// The fields of a header.
fn names(line: &[u8], delimiter: u8) -> Vec<String> {
    let mut reader = ReaderBuilder::new().delimiter(delimiter).build();
    let (mut bytes, mut ends) = (vec![0; line.len() + 1], vec![0; line.len() + 2]);
    let (_, _, written, ended) = reader.read_record(line, &mut bytes, &mut ends);
    // Empty input signals the end to `csv-core`.
    let rest = (&mut bytes[written..], &mut ends[ended..]);
    let (_, _, _, last) = reader.read_record(&[], rest.0, rest.1);
    let row = Row {
        bytes,
        ends,
        count: ended + last,
    };
    let fields = (0..row.count).map(|index| row.field(index));
    fields
        .map(|name| String::from_utf8_lossy(name).into_owned())
        .collect()
}
