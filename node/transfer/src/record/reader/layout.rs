//! Chooses the record layout from the options, the file name and the first line.

use crate::text::without_bom;

/// Which fields of an object, or columns of a table, a record is made of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Columns {
    pub key: String,
    pub value: String,
    /// Whether the user named them. Only then are other columns ignored instead of refused.
    pub are_named: bool,
}

impl Columns {
    /// The column that holds the expiry time.
    pub(crate) const EXPIRES: &str = "expires_ms";
}

impl Default for Columns {
    fn default() -> Self {
        Self {
            key: "key".to_owned(),
            value: "value".to_owned(),
            are_named: false,
        }
    }
}

/// The structure of the input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    /// The lines of `kelp export` in tsv.
    Lines,
    /// The same, unless they turn out to be a spreadsheet's.
    GuessedLines,
    /// JSON objects, in sequence or in an array.
    Objects(Columns),
    /// Rows below a header, separated by one of these.
    Table(Columns, &'static [u8]),
    /// Rows of a key and a value without a header, separated by one of these.
    Rows(&'static [u8]),
}

/// The column delimiters that spreadsheets use.
const DELIMITERS: &[u8] = b",;\t|";

impl Layout {
    /// The layout of a file of this name that begins with `head`, when no format was named.
    ///
    /// Ignores case and compression suffixes. An export writes tsv also under names such as `a.csv`
    /// and `a.json.gz`, so a tab in the first line overrides those.
    pub(crate) fn of_file(name: &str, head: &[u8], columns: Option<Columns>) -> Self {
        let lower = name.to_lowercase();
        let packed = [".gz", ".gzip", ".zst", ".zstd"];
        let plain = packed.iter().find_map(|ending| lower.strip_suffix(ending));
        let plain = plain.unwrap_or(&lower);
        let head = without_bom(head);
        let mut lines = head.split(|byte| matches!(byte, b'\n' | b'\r'));
        let has_tab = lines.next().is_some_and(|line| line.contains(&b'\t'));
        let is_json = matches!(head.trim_ascii_start().first(), Some(b'{' | b'['));
        let ends_with = |endings: &[&str]| endings.iter().any(|ending| plain.ends_with(ending));
        let has_json_name = ends_with(&[".jsonl", ".ndjson", ".json"]);
        let is_unnamed_json = is_json && !has_tab && !ends_with(&[".csv"]);
        if is_unnamed_json || (has_json_name && (is_json || plain == name || !has_tab)) {
            return Self::json(columns);
        }
        match columns {
            Some(columns) => Self::Table(columns, DELIMITERS),
            None if ends_with(&[".csv"]) && !has_tab => Self::csv(None),
            None => Self::GuessedLines,
        }
    }

    /// The layout for `--format jsonl`.
    pub(crate) fn json(columns: Option<Columns>) -> Self {
        Self::Objects(columns.unwrap_or_default())
    }

    /// The layout for `--format csv`.
    pub(crate) fn csv(columns: Option<Columns>) -> Self {
        Self::Table(columns.unwrap_or_default(), DELIMITERS)
    }

    /// The layout for `--no-header`. A comma is often part of a field that a tab ends.
    pub(crate) fn rows() -> Self {
        Self::Rows(b"\t;,|")
    }

    /// The layout for `--format tsv`, which has a header only if columns are named.
    pub(crate) fn tsv(columns: Option<Columns>) -> Self {
        columns.map_or(Self::Lines, |columns| Self::Table(columns, b"\t"))
    }
}
