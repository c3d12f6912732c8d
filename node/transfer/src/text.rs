//! Decompresses and decodes imports, scripts and configuration files to UTF-8.
//!
//! ```text
//! bytes ─> unpacked (gzip, zstd) ─> UTF-8 (from UTF-16 or a named encoding) ─> reader of the format
//! ```
//!
//! Magic bytes name the compression, and a byte order mark names UTF-16. Memory use is bounded. The
//! mark is kept, so that offsets match those of a UTF-8 file; [`without_bom`] strips it.

use std::borrow::Cow;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::path::Path;

use encoding_rs::{Encoding, UTF_8};
use encoding_rs_rw::DecodingReader;
use flate2::bufread::MultiGzDecoder;
use kelp_command::{Exit, Failure, files};
use lz4_flex::frame::FrameDecoder;

pub type Input = Box<dyn BufRead + Send>;

/// Format detection reads the first line, up to this length.
const HEAD_BYTES_MAX: usize = 64 << 10;
const BUFFER_BYTES: usize = 64 << 10;
const MARK: &[u8] = b"\xef\xbb\xbf";

/// Valkey puts a header of this length before the frame of a compressed snapshot.
const VALKEY_HEADER_BYTES: usize = 7;

/// UTF-8 text. The first `fill_buf` returns the complete first line, up to 64 KiB.
pub struct Text {
    pub input: Input,
    /// Whether text offsets equal file offsets.
    pub(crate) is_as_saved: bool,
}

impl Text {
    /// Opens text in the `named` encoding, or else in that of its byte order mark, or else in UTF-8.
    ///
    /// # Errors
    /// `InvalidData` if the input is malformed, or seems to be no text and no encoding is named.
    pub fn open(input: Input, named: Option<&'static Encoding>) -> io::Result<Self> {
        Self::decode(Unpacked::open(input)?, named)
    }

    /// Like `open`, for input that is already decompressed.
    pub(crate) fn decode(unpacked: Unpacked, named: Option<&'static Encoding>) -> io::Result<Self> {
        let Unpacked {
            mut head,
            mut input,
            is_as_saved,
        } = unpacked;
        let marked = Encoding::for_bom(&head).map(|(encoding, _)| encoding);
        let encoding = named.or(marked).unwrap_or(UTF_8);
        if encoding != UTF_8 {
            let decoder = encoding.new_decoder_without_bom_handling();
            let text = DecodingReader::new(input, decoder);
            (head, input) = peek(decoded(encoding.name(), text))?;
        }
        if named.is_none() && starts_with_binary(&head) {
            return Err(invalid(
                "not text, because its first line has a zero byte: unpack an archive, save a workbook as CSV, \
                 and save other text as UTF-8 or import it with its encoding, such as --encoding utf-16le",
            ));
        }
        Ok(Self {
            input,
            is_as_saved: is_as_saved && encoding == UTF_8,
        })
    }
}

/// Whether a zero byte is in the first line, or next to its end as in UTF-16.
///
/// UTF-16 without a byte order mark is often valid UTF-8, and would be imported as wrong keys.
fn starts_with_binary(head: &[u8]) -> bool {
    let line_bytes = head.iter().take_while(|byte| **byte != b'\n').count();
    head.iter().take(line_bytes + 2).any(|byte| *byte == 0)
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
    /// A zstd file holds one window in memory: up to 128 MiB, the limit that `zstd -d` has too.
    pub(crate) fn open(input: Input) -> io::Result<Self> {
        let (head, mut input) = peek(input)?;
        let input = match head[..] {
            [0x1f, 0x8b, 0x08, ..] => decoded("gzip", MultiGzDecoder::new(input)),
            // Parallel compressors start with a skippable frame.
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
                decoded("zstd", zstd::Decoder::with_buffer(input)?)
            }
            // A snapshot of Valkey: the version, the codec, a zero, and the kind of contents.
            [b'V', b'C', b'S', version, codec, 0, 1, ..] => {
                input.consume(VALKEY_HEADER_BYTES);
                match (version, codec) {
                    (1, 1) => decoded("LZ4", FrameDecoder::new(input)),
                    (1, 2) => decoded("zstd", zstd::Decoder::with_buffer(input)?),
                    _ => {
                        return Err(invalid(
                            "an unknown compression of Valkey: save it with `rdbcompression yes`",
                        ));
                    }
                }
            }
            _ => {
                return Ok(Self {
                    head,
                    input,
                    is_as_saved: true,
                });
            }
        };
        let (head, input) = peek(input)?;
        Ok(Self {
            head,
            input,
            is_as_saved: false,
        })
    }
}

/// A decoder whose errors name its format.
struct Decoded<R> {
    format: &'static str,
    decoder: R,
}

impl<R: Read> Read for Decoded<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.decoder.read(buffer).map_err(|error| {
            io::Error::new(error.kind(), format!("decoding {}: {error}", self.format))
        })
    }
}

fn decoded(format: &'static str, decoder: impl Read + Send + 'static) -> Input {
    buffered(Decoded { format, decoder })
}

fn buffered(input: impl Read + Send + 'static) -> Input {
    Box::new(BufReader::with_capacity(BUFFER_BYTES, input))
}

/// Returns the first line and at least one more byte, without consuming them.
fn peek(mut input: Input) -> io::Result<(Vec<u8>, Input)> {
    let mut head = Vec::new();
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
