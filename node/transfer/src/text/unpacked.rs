//! Compressed input: gzip, zstd and Valkey's compressed snapshots are read;
//! other known formats get a specific error.

use std::io::{self, BufRead, Read};

use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

use super::invalid;

/// A file's compression format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Compression {
    None,
    Gzip,
    Zstd,
    Lz4,
}

/// Valkey puts a header of this length before the frame of a compressed snapshot.
const VALKEY_HEADER_BYTES: usize = 7;

impl Compression {
    /// Detects the format from its magic bytes. Also returns the offset of the compressed data.
    pub(super) fn of(head: &[u8]) -> io::Result<(Self, usize)> {
        // The version, the codec, a zero, and the kind of contents.
        if let [b'V', b'C', b'S', version, codec, 0, 1, ..] = *head {
            return match (version, codec) {
                (1, 1) => Ok((Self::Lz4, VALKEY_HEADER_BYTES)),
                (1, 2) => Ok((Self::Zstd, VALKEY_HEADER_BYTES)),
                _ => Err(invalid(
                    "an unknown compression of Valkey: save it with `rdbcompression yes`",
                )),
            };
        }
        let refused: [(&[u8], &str); 3] = [
            (
                b"PK\x03\x04",
                "a zip archive or a workbook: save it as CSV, or unpack it first",
            ),
            (
                b"\xfd7zXZ\0",
                "packed with xz: unpack it first, as in xzcat FILE | kelp import -",
            ),
            (b"\xd0\xcf\x11\xe0", "an old workbook: save it as CSV"),
        ];
        if let Some((_, what)) = refused.iter().find(|(magic, _)| head.starts_with(magic)) {
            return Err(invalid(*what));
        }
        // The fourth byte is the level.
        if head.starts_with(b"BZh") && head.get(4..10) == Some(b"1AY&SY") {
            let what = "packed with bzip2: unpack it first, as in bzcat FILE | kelp import -";
            return Err(invalid(what));
        }
        // Parallel zstd compressors start with a skippable frame: first byte 0x50 to 0x5f.
        let is_zstd = matches!(
            head,
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..]
        );
        Ok(match head {
            [0x1f, 0x8b, 0x08, ..] => (Self::Gzip, 0),
            _ if is_zstd => (Self::Zstd, 0),
            _ => (Self::None, 0),
        })
    }
}

/// Reads all frames of a zstd file; the decoder itself handles only one.
///
/// Holds one window in memory: up to 128 MiB, the default limit of the decoder and of `zstd -d`.
pub(super) struct ZstdFrames<R> {
    input: R,
    decoder: FrameDecoder,
    is_in_frame: bool,
}

impl<R: BufRead> ZstdFrames<R> {
    pub(super) fn new(input: R) -> Self {
        Self {
            input,
            decoder: FrameDecoder::new(),
            is_in_frame: false,
        }
    }

    /// Starts the next frame. Returns false after the last one.
    fn begin_frame(&mut self) -> io::Result<bool> {
        while !self.input.fill_buf()?.is_empty() {
            match self.decoder.reset(&mut self.input) {
                Ok(()) => {
                    self.is_in_frame = true;
                    return Ok(true);
                }
                Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame {
                    length,
                    ..
                })) => {
                    let length = u64::from(length);
                    if io::copy(&mut self.input.by_ref().take(length), &mut io::sink())? < length {
                        return Err(broken(&"it is cut short"));
                    }
                }
                Err(error) => return Err(broken(&error)),
            }
        }
        Ok(false)
    }

    fn end_frame(&mut self) -> io::Result<()> {
        self.is_in_frame = false;
        let expected = self.decoder.get_checksum_from_data();
        if expected.is_some() && expected != self.decoder.get_calculated_checksum() {
            return Err(broken(&"a checksum does not fit"));
        }
        Ok(())
    }
}

impl<R: BufRead> Read for ZstdFrames<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while !buffer.is_empty() && (self.is_in_frame || self.begin_frame()?) {
            // The decoder keeps a window of what it has decoded until the frame ends.
            while self.decoder.can_collect() < buffer.len() && !self.decoder.is_finished() {
                let wanted = BlockDecodingStrategy::UptoBytes(buffer.len());
                let decoded = self.decoder.decode_blocks(&mut self.input, wanted);
                decoded.map_err(|error| broken(&error))?;
            }
            let count = self.decoder.read(buffer)?;
            if count > 0 {
                return Ok(count);
            }
            self.end_frame()?;
        }
        Ok(0)
    }
}

fn broken(problem: &dyn std::fmt::Display) -> io::Error {
    invalid(format!("damaged zstd data: {problem}"))
}
