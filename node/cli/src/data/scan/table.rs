//! The output of a scan in `kelp shell` on a terminal: aligned columns that fit the screen.

use std::fmt::Write as _;

use kelp_client::{Content, Entry, Scan, ScanOptions};
use kelp_command::words::counted;
use kelp_command::{Exit, Failure, terminal, words};
use kelp_transfer::record::escape;
use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

use crate::base::connection::Target;

/// The rows without `--limit`: a few screens, where a bare `scan` would print the whole cluster.
const ROWS_DEFAULT: u64 = 100;

/// The start of a value that is still shown beside a very long key.
const VALUE_COLUMNS_MIN: usize = 20;

/// Prints the records page by page, and their count.
pub(super) async fn print(target: &Target, mut options: ScanOptions) -> Result<Exit, Failure> {
    let rows_max = options.limit.unwrap_or(ROWS_DEFAULT);
    // One more shows whether the list is complete.
    options.limit = Some(rows_max.saturating_add(1));
    let mut table = Table {
        columns: terminal::columns(),
        key_columns: 0,
        keys_only: options.keys_only,
    };
    let mut scan: Scan = target.client()?.scan(options);
    let (mut count, mut has_more) = (0, false);
    while let Some(mut page) = scan.next_entries().await? {
        let left = usize::try_from(rows_max - count).unwrap_or(usize::MAX);
        has_more |= page.len() > left;
        page.truncate(left);
        count += page.len() as u64;
        terminal::data(table.rows(&page).as_bytes())?;
    }
    let count = counted(count, "key");
    let last_line = if has_more {
        format!("(the first {count}; --limit N shows more)\n")
    } else {
        format!("({count})\n")
    };
    terminal::data(last_line.as_bytes()).map(|()| Exit::Done)
}

struct Table {
    /// The width of the terminal.
    columns: usize,
    /// The width of the first column so far; 0 until the header is written.
    key_columns: usize,
    keys_only: bool,
}

impl Table {
    /// Keys are complete and quoted, so that they can be copied into a command. Values are cut.
    fn rows(&mut self, page: &[Entry]) -> String {
        let mut rows: Vec<_> = page.iter().map(|entry| self.cells(entry)).collect();
        if self.key_columns == 0 && !rows.is_empty() {
            rows.insert(0, ("KEY".to_owned(), "VALUE".to_owned()));
        }
        let widest = rows.iter().map(|(key, _)| key.width()).max();
        let widest = widest.unwrap_or_default().min(self.columns.div_ceil(2));
        self.key_columns = self.key_columns.max(widest);
        let mut text = String::new();
        for (key, value) in rows {
            let written = if self.keys_only || value.is_empty() {
                writeln!(text, "{key}")
            } else {
                let gap = self.key_columns.saturating_sub(key.width()) + 2;
                let left = self.columns.saturating_sub(key.width() + gap);
                let value = cut(&value, left.max(VALUE_COLUMNS_MIN));
                writeln!(text, "{key}{:gap$}{value}", "")
            };
            written.expect("a string takes every text");
        }
        text
    }

    fn cells(&self, entry: &Entry) -> (String, String) {
        let value = match &entry.content {
            Content::Collection(kind) => format!("({})", kind.name()),
            Content::OmittedValue => "(long string)".to_owned(),
            Content::Value(value) => {
                // A character has at most four bytes, so this is more than a row shows.
                let bytes_max = 4 * (self.columns + VALUE_COLUMNS_MIN);
                let start = value.get(..bytes_max).unwrap_or(value);
                words::printable(escape(start).as_bytes())
            }
        };
        (words::quote(&entry.key), value)
    }
}

/// At most `columns` of a text, with an ellipsis if it is longer.
pub(crate) fn cut(text: &str, columns: usize) -> String {
    if text.width() <= columns {
        return text.to_owned();
    }
    let mut used = 1;
    let fits = |letter: &char| {
        used += letter.width().unwrap_or_default();
        used <= columns
    };
    text.chars().take_while(fits).chain(['…']).collect()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use kelp_client::{CollectionType, Revision};

    use super::*;

    #[test]
    fn rows_are_aligned_by_their_width_on_the_screen_and_values_are_cut() {
        let record = |key: &str, value: &str| Entry {
            key: Bytes::from(key.to_owned()),
            content: Content::Value(Bytes::from(value.to_owned())),
            revision: Revision::new(1),
        };
        let mut table = Table {
            columns: 30,
            key_columns: 0,
            keys_only: false,
        };
        assert_eq!(table.rows(&[]), "");
        let first = table.rows(&[
            record("a b", "1\n\x1b\u{9b}"),
            record("海藻", &"海".repeat(500)),
        ]);
        let expected =
            "KEY    VALUE\n\"a b\"  1\\n\\x1b\\xc2\\x9b\n海藻   海海海海海海海海海海海…\n";
        assert_eq!(first, expected);
        let content = Content::Collection(CollectionType::Hash);
        let second = table.rows(&[Entry {
            content,
            ..record("h", "")
        }]);
        assert_eq!(second, "h      (hash)\n");
    }
}
