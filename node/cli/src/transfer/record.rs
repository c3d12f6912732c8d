//! The formats of `kelp export`, as the command line names them.

use clap::ValueEnum;
use kelp_transfer::record::Format;

/// How records are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum RecordFormat {
    /// KEY TAB VALUE, with \t \n \r \\ \xHH escapes
    Tsv,
    /// {"key":"..","value":".."}, with {"b64":".."} for bytes that are not UTF-8
    Jsonl,
}

impl RecordFormat {
    pub(crate) fn into_format(self) -> Format {
        match self {
            Self::Tsv => Format::Tsv,
            Self::Jsonl => Format::Jsonl,
        }
    }
}
