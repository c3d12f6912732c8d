//! Decompresses and decodes imports, scripts and configuration files to UTF-8.
//!
//! ```text
//! bytes ─> unpacked (gzip, zstd) ─> UTF-8 (from UTF-16 or a named encoding) ─> reader of the format
//! ```
//!
//! The format is detected from the first bytes, not the file name. Memory use is bounded. A byte
//! order mark is kept, so that offsets match those of a UTF-8 file; [`without_bom`] strips it.

use std::borrow::Cow;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::path::Path;

use encoding_rs::{Encoding, UTF_8};
use kelp_command::{Exit, Failure, files};

mod encoding;
mod unpacked;

use encoding::{Recoded, encoding_of};
use unpacked::{Compression, ZstdFrames};

pub type Input = Box<dyn BufRead + Send>;

/// Format detection reads the first line, up to this length.
const HEAD_BYTES_MAX: usize = 64 << 10;
const BUFFER_BYTES: usize = 64 << 10;
const MARK: &[u8] = b"\xef\xbb\xbf";

/// UTF-8 text. The first `fill_buf` returns the complete first line, up to 64 KiB.
pub struct Text {
    pub input: Input,
    /// Whether text offsets equal file offsets.
    pub(crate) is_as_saved: bool,
}

impl Text {
    /// Detects compression and encoding. A `named` encoding overrides detection.
    ///
    /// # Errors
    /// `InvalidData` if the input is not text or its encoding is ambiguous.
    pub fn open(input: Input, named: Option<&'static Encoding>) -> io::Result<Self> {
        Self::decode(Unpacked::open(input)?, named)
    }

    /// Like `open`, for input that is already decompressed.
    pub(crate) fn decode(unpacked: Unpacked, named: Option<&'static Encoding>) -> io::Result<Self> {
        let Unpacked {
            head,
            input,
            is_as_saved,
        } = unpacked;
        let encoding = match named {
            Some(encoding) => encoding,
            None => encoding_of(&head)?,
        };
        if encoding == UTF_8 {
            return Ok(Self { input, is_as_saved });
        }
        let (_, input) = peek(Box::new(Recoded::new(input, encoding)))?;
        Ok(Self {
            input,
            is_as_saved: false,
        })
    }
}

/// Decompressed bytes of any format.
pub(crate) struct Unpacked {
    /// A copy of the start of `input`, with at least its first line, up to 64 KiB.
    pub(crate) head: Vec<u8>,
    pub(crate) input: Input,
    /// Whether the file is not compressed.
    pub(crate) is_as_saved: bool,
}

impl Unpacked {
    /// Detects the compression.
    pub(crate) fn open(input: Input) -> io::Result<Self> {
        let (head, mut input) = peek(input)?;
        let (compression, offset) = Compression::of(&head)?;
        input.consume(offset);
        let input: Input = match compression {
            Compression::None => input,
            Compression::Gzip => buffered(flate2::bufread::MultiGzDecoder::new(input)),
            Compression::Zstd => buffered(ZstdFrames::new(input)),
            Compression::Lz4 => buffered(lz4_flex::frame::FrameDecoder::new(input)),
        };
        let (head, input) = peek(input)?;
        Ok(Self {
            head,
            input,
            is_as_saved: compression == Compression::None,
        })
    }
}

fn buffered(input: impl Read + Send + 'static) -> Input {
    Box::new(BufReader::with_capacity(BUFFER_BYTES, input))
}

/// Returns the first line without consuming it.
fn peek(mut input: Input) -> io::Result<(Vec<u8>, Input)> {
    let mut head = Vec::new();
    // In UTF-16 a line feed may be the first or the second byte of two.
    let has_line = |head: &[u8]| head.iter().rev().skip(1).any(|byte| *byte == b'\n');
    while head.len() < HEAD_BYTES_MAX && !has_line(&head) {
        let available = match input.fill_buf() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            available => available?,
        };
        if available.is_empty() {
            break;
        }
        head.extend_from_slice(available);
        let taken = available.len();
        input.consume(taken);
    }
    let input: Input = Box::new(Cursor::new(head.clone()).chain(input));
    Ok((head, input))
}

/// The text without its byte order mark.
pub fn without_bom(text: &[u8]) -> &[u8] {
    text.strip_prefix(MARK).unwrap_or(text)
}

/// Reads a whole text of at most `bytes_max` bytes, without its byte order mark; `-` is standard input.
pub fn read(path: &Path, bytes_max: u64) -> Result<Vec<u8>, Failure> {
    let (name, input): (Cow<'_, str>, Input) = if path == Path::new("-") {
        (
            "standard input".into(),
            buffered(kelp_command::terminal::input()?),
        )
    } else {
        let file = files::open(path).map_err(|error| Failure::file(Exit::Usage, path, &error))?;
        (path.to_string_lossy(), buffered(file))
    };
    let mut bytes = Vec::new();
    let read = Text::open(input, None).and_then(|text| {
        let mut limited = text.input.take(bytes_max.saturating_add(1));
        limited.read_to_end(&mut bytes)
    });
    read.map_err(|error| Failure::file(Exit::Usage, Path::new(&*name), &error))?;
    if u64::try_from(bytes.len()).is_ok_and(|length| length > bytes_max) {
        return Err(Failure::usage(format!(
            "{name}: larger than {bytes_max} bytes"
        )));
    }
    Ok(without_bom(&bytes).to_vec())
}

fn invalid(problem: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, problem.into())
}

#[cfg(test)]
mod tests;
