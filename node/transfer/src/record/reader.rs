//! A streaming record reader that tracks offsets.
//!
//! Only one record is in memory at a time. Line endings and table columns are detected up front.

use std::io::{self, BufRead};

use super::collection::{ELEMENT_BYTES_MAX, PartOrder};
use super::{Record, RecordError, decode_tsv};

mod counted;
mod layout;
mod objects;
mod quoting;
mod spreadsheet;
mod table;

use counted::Counted;
pub use layout::Columns;
pub(crate) use layout::Layout;
use objects::Objects;
use spreadsheet::SpreadsheetSigns;
pub(super) use spreadsheet::{is_header, is_like_spreadsheet};
use table::Table;

/// The longest text of a record within the limits: JSON needs up to six characters for a byte,
/// and up to 32 around each of the million strings of a stream entry.
pub(crate) const LINE_BYTES_MAX: usize = 6 * ELEMENT_BYTES_MAX + (32 << 20);

/// Advice for text that may not be in the format tsv.
const FORMAT_HINT: &str = "for a spreadsheet's text give --format csv, with --no-header if it has none; \
                           give --format tsv only if quotes are data and a backslash begins an escape, as in an export";

/// Why reading stopped. Lines are counted from 1, from the start of the input. A record of several
/// lines is named by its first.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    /// The input could not be read.
    #[error("line {line}: cannot read: {error}")]
    Input { line: u64, error: io::Error },
    /// A line is not a valid record.
    #[error("line {line}: {error}")]
    Line { line: u64, error: RecordError },
    /// The text seems to be in another format, so the lines before this one may be misread too.
    #[error("line {line}: {problem}")]
    Format { line: u64, problem: String },
    /// A line is longer than any record within the limits.
    #[error("line {line}: longer than {LINE_BYTES_MAX} bytes")]
    TooLong { line: u64 },
    /// The resume offset is not at the start of a line.
    #[error(
        "byte {0} is not the start of a line: resume from a number that an earlier import printed"
    )]
    NotAtLine(u64),
}

/// Reads records one by one. Empty lines are skipped; the last line may lack its end.
pub(crate) struct RecordReader<R> {
    text: Counted<R>,
    records: Records,
    parts: PartOrder,
}

enum Records {
    /// With signs if the format was guessed.
    Lines(Vec<u8>, Option<SpreadsheetSigns>),
    Objects(Objects),
    Table(Box<Table>),
}

impl<R: BufRead> RecordReader<R> {
    /// Reads from the start of `input`, which is UTF-8 with or without a byte order mark.
    ///
    /// # Errors
    /// A table lacks a column that is wanted, or the input cannot be read.
    pub(crate) fn new(input: R, layout: Layout) -> Result<Self, ReadError> {
        let mut text = Counted::new(input)?;
        let records = match layout {
            Layout::Lines => Records::Lines(Vec::new(), None),
            Layout::GuessedLines => {
                let mut signs = SpreadsheetSigns::default();
                if text.offset() > 0 {
                    signs.note_resaved();
                }
                Records::Lines(Vec::new(), Some(signs))
            }
            Layout::Objects(columns) => Records::Objects(Objects::open(&mut text, columns)?),
            Layout::Table(columns, delimiters) => {
                Records::Table(Box::new(Table::open(&mut text, &columns, delimiters)?))
            }
            Layout::Rows(delimiters) => {
                Records::Table(Box::new(Table::without_header(&mut text, delimiters)?))
            }
        };
        Ok(Self {
            text,
            records,
            parts: PartOrder::default(),
        })
    }

    /// Skips to `offset`, which must be the end of a record.
    pub(crate) fn skip(&mut self, offset: u64) -> Result<(), ReadError> {
        if offset == 0 {
            return Ok(());
        }
        let is_there = self.text.skip_to(offset)?;
        if let Records::Lines(_, Some(signs)) = &mut self.records {
            signs.note_skip();
        }
        let is_behind = match &mut self.records {
            Records::Lines(..) | Records::Table(_) => matches!(self.text.last(), b'\n' | b'\r'),
            Records::Objects(objects) => {
                objects.skipped();
                matches!(self.text.last(), b'\n' | b'\r' | b'}')
            }
        };
        if is_there && is_behind {
            Ok(())
        } else {
            Err(ReadError::NotAtLine(offset))
        }
    }

    /// Reads on, and fails only for what casts doubt on earlier records: another format, or damage
    /// that a checksum shows. An invalid record leaves those before it as they are.
    pub(crate) fn check(mut self, is_compressed: bool) -> Result<(), ReadError> {
        // Each object of JSON stands for itself.
        while !matches!(self.records, Records::Objects(_)) {
            match self.next() {
                Ok(Some(_)) => {}
                Err(error @ (ReadError::Input { .. } | ReadError::Format { .. })) => {
                    return Err(error);
                }
                Ok(None) | Err(_) => break,
            }
        }
        if is_compressed {
            self.text.skip_to(u64::MAX)?;
        }
        Ok(())
    }

    /// The next record and its end offset.
    pub(crate) fn next(&mut self) -> Result<Option<(Record, u64)>, ReadError> {
        let line = self.text.line();
        let record = match &mut self.records {
            Records::Lines(line, signs) => next_of_lines(&mut self.text, line, signs.as_mut())?,
            Records::Objects(objects) => objects.next(&mut self.text)?,
            Records::Table(table) => table.next(&mut self.text)?,
        };
        let order = self.parts.check(record.as_ref());
        order.map_err(|error| ReadError::Line { line, error })?;
        Ok(record.map(|record| (record, self.text.offset())))
    }
}

fn next_of_lines<R: BufRead>(
    text: &mut Counted<R>,
    line: &mut Vec<u8>,
    mut signs: Option<&mut SpreadsheetSigns>,
) -> Result<Option<Record>, ReadError> {
    loop {
        let (number, start) = (text.line(), text.offset());
        if !text.read_line(line)? {
            return Ok(None);
        }
        let Some(signs) = &mut signs else {
            if is_blank(line) {
                continue;
            }
            return decode_tsv(line).map(Some).map_err(|error| ReadError::Line {
                line: number,
                error,
            });
        };
        if text.last() == b'\r' || text.offset() - start > line.len() as u64 + 1 {
            signs.note_resaved();
        }
        if is_blank(line) {
            signs.note_edited();
            continue;
        }
        let unlike = |line, problem| ReadError::Format {
            line,
            problem: format!("{problem}; {FORMAT_HINT}"),
        };
        let record = decode_tsv(line).map_err(|error| unlike(number, error.to_string()))?;
        return match signs.check(number, line, &record.key) {
            Ok(()) => Ok(Some(record)),
            Err((line, sign)) => Err(unlike(
                line,
                format!("the format is not clear, because it has {sign}"),
            )),
        };
    }
}

/// Whether a line is only tabs, or only white space without a tab.
fn is_blank(line: &[u8]) -> bool {
    line.iter().all(|byte| *byte == b'\t')
        || (line.trim_ascii().is_empty() && !line.contains(&b'\t'))
}

#[cfg(test)]
mod tests;
