//! Detects text encodings and converts them to UTF-8.

use std::io::{self, BufRead, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};

use super::invalid;

/// The size of the decoder's output buffer.
const TEXT_BYTES: usize = 32 << 10;

/// Detects UTF-16 from a byte order mark or from line ends and tabs; otherwise assumes UTF-8.
///
/// A zero byte is not enough, because records may contain one. In UTF-16 the first line's tabs and
/// line end are full code units, and it has no other control characters.
pub(super) fn encoding_of(head: &[u8]) -> io::Result<&'static Encoding> {
    if head.starts_with(b"\xff\xfe\0\0") || head.starts_with(b"\0\0\xfe\xff") {
        return Err(invalid("text in UTF-32: save it as UTF-8"));
    }
    if let Some((encoding, _)) = Encoding::for_bom(head) {
        return Ok(encoding);
    }
    if !head.contains(&0) {
        return Ok(UTF_8);
    }
    let little = is_utf16(head, u16::from_le_bytes);
    let big = is_utf16(head, u16::from_be_bytes);
    match (little, big) {
        (true, false) => Ok(UTF_16LE),
        (false, true) => Ok(UTF_16BE),
        (false, false) => Ok(UTF_8),
        (true, true) => Err(invalid(
            "text in UTF-16 whose byte order is not clear: name it, as in --encoding utf-16le",
        )),
    }
}

fn is_utf16(head: &[u8], unit: impl Fn([u8; 2]) -> u16) -> bool {
    let (pairs, _) = head.as_chunks::<2>();
    let units: Vec<u16> = pairs.iter().copied().map(unit).collect();
    let end = units.iter().position(|unit| *unit == 0x0a);
    let line = units.get(..end.unwrap_or(units.len())).unwrap_or_default();
    // A truncated line may end in half of a surrogate pair.
    let whole = match line.split_last() {
        Some((_, whole)) if end.is_none() => whole,
        _ => line,
    };
    let mut letters = char::decode_utf16(whole.iter().copied());
    let is_text = letters.all(|letter| letter.is_ok());
    let is_clean = line.iter().all(|unit| *unit >= 0x20 || is_separator(*unit));
    let marks =
        line.iter().filter(|unit| is_separator(**unit)).count() + usize::from(end.is_some());
    let bytes = head.iter().take(2 * (line.len() + 1));
    let bytes = bytes.filter(|byte| is_separator(u16::from(**byte))).count();
    // JSON may be a single line without a line feed.
    let letters = line.iter().filter(|unit| **unit < 0x80).count();
    is_text && is_clean && (marks * 2 > bytes || (bytes == 0 && letters * 2 > line.len()))
}

/// Tab, line feed and carriage return.
fn is_separator(unit: u16) -> bool {
    matches!(unit, 0x09 | 0x0a | 0x0d)
}

/// Text of another encoding, read as UTF-8.
pub(super) struct Recoded<R> {
    input: R,
    decoder: Decoder,
    text: Vec<u8>,
    taken: usize,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Text,
    End,
    Malformed,
}

impl<R: BufRead> Recoded<R> {
    pub(super) fn new(input: R, encoding: &'static Encoding) -> Self {
        Self {
            input,
            decoder: encoding.new_decoder_without_bom_handling(),
            text: Vec::new(),
            taken: 0,
            state: State::Text,
        }
    }
}

impl<R: BufRead> BufRead for Recoded<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.taken == self.text.len() && self.state == State::Text {
            let source = self.input.fill_buf()?;
            let is_last = source.is_empty();
            self.text.resize(TEXT_BYTES, 0);
            let (result, read, written) =
                self.decoder
                    .decode_to_utf8_without_replacement(source, &mut self.text, is_last);
            self.input.consume(read);
            self.text.truncate(written);
            self.taken = 0;
            self.state = match result {
                DecoderResult::Malformed(..) => State::Malformed,
                DecoderResult::InputEmpty if is_last => State::End,
                DecoderResult::InputEmpty | DecoderResult::OutputFull => State::Text,
            };
        }
        let text = self.text.get(self.taken..).unwrap_or_default();
        if text.is_empty() && self.state == State::Malformed {
            let name = self.decoder.encoding().name();
            return Err(invalid(format!("not text in {name}")));
        }
        Ok(text)
    }

    fn consume(&mut self, count: usize) {
        self.taken += count;
    }
}

impl<R: BufRead> Read for Recoded<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut text = self.fill_buf()?;
        let count = text.read(buffer)?;
        self.consume(count);
        Ok(count)
    }
}
