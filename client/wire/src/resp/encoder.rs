//! Replies in either version of the protocol.

use bytes::BytesMut;

/// The negotiated RESP version of a connection; initially 2.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RespVersion {
    /// Strings, integers, errors and arrays.
    #[default]
    V2,
    /// Adds types for maps, sets, nulls and verbatim strings.
    V3,
}

impl RespVersion {
    /// The version of a number, if there is one.
    pub fn from_number(number: i64) -> Option<Self> {
        match number {
            2 => Some(Self::V2),
            3 => Some(Self::V3),
            _ => None,
        }
    }

    /// The number of the version.
    pub const fn number(self) -> i64 {
        match self {
            Self::V2 => 2,
            Self::V3 => 3,
        }
    }
}

/// Appends values to a buffer. An array, a map or a set is followed by its elements.
pub struct RespEncoder<'a> {
    out: &'a mut BytesMut,
    version: RespVersion,
}

impl<'a> RespEncoder<'a> {
    /// Appends to `out` in this version.
    #[inline]
    pub fn new(out: &'a mut BytesMut, version: RespVersion) -> Self {
        Self { out, version }
    }

    /// A simple string, such as `OK`. Line breaks become spaces.
    pub fn simple(&mut self, text: &str) {
        self.line(b'+', text);
    }

    /// An error: a code in capitals, a space and a sentence. Line ends in it become spaces.
    pub fn error(&mut self, text: &str) {
        self.line(b'-', text);
    }

    /// An integer.
    pub fn integer(&mut self, value: i64) {
        if value >= 0 {
            return self.head(b':', value.unsigned_abs());
        }
        self.out.extend_from_slice(b":-");
        self.digits(value.unsigned_abs());
        self.out.extend_from_slice(b"\r\n");
    }

    /// An integer from a `usize`.
    pub fn count(&mut self, count: usize) {
        self.head(b':', number(count));
    }

    /// A bulk string.
    #[inline]
    pub fn bulk(&mut self, value: &[u8]) {
        self.out.reserve(value.len() + 16);
        self.head(b'$', number(value.len()));
        self.out.extend_from_slice(value);
        self.out.extend_from_slice(b"\r\n");
    }

    /// A verbatim string; in version 2 a bulk string.
    pub fn verbatim(&mut self, text: &str) {
        if self.version == RespVersion::V2 {
            return self.bulk(text.as_bytes());
        }
        self.head(b'=', number(text.len() + 4));
        self.out.extend_from_slice(b"txt:");
        self.out.extend_from_slice(text.as_bytes());
        self.out.extend_from_slice(b"\r\n");
    }

    /// A null.
    pub fn null(&mut self) {
        self.out.extend_from_slice(match self.version {
            RespVersion::V2 => b"$-1\r\n",
            RespVersion::V3 => b"_\r\n",
        });
    }

    /// The header of an array of `count` values.
    pub fn array(&mut self, count: usize) {
        self.head(b'*', number(count));
    }

    /// The header of a map of `count` pairs; in version 2 a flat array.
    pub fn map(&mut self, count: usize) {
        match self.version {
            RespVersion::V2 => self.head(b'*', number(count) * 2),
            RespVersion::V3 => self.head(b'%', number(count)),
        }
    }

    /// The header of a set of `count` values; in version 2 an array.
    pub fn set(&mut self, count: usize) {
        match self.version {
            RespVersion::V2 => self.head(b'*', number(count)),
            RespVersion::V3 => self.head(b'~', number(count)),
        }
    }

    fn line(&mut self, mark: u8, text: &str) {
        self.out.reserve(text.len() + 3);
        self.out.extend_from_slice(&[mark]);
        for byte in text.bytes() {
            self.out.extend_from_slice(&[match byte {
                b'\r' | b'\n' => b' ',
                byte => byte,
            }]);
        }
        self.out.extend_from_slice(b"\r\n");
    }

    /// Most lengths have up to three digits. Those heads are one copy of a constant size.
    #[inline]
    fn head(&mut self, mark: u8, value: u64) {
        let digit = |unit: u64| b'0' + (value / unit % 10) as u8;
        match value {
            ..10 => self.out.extend_from_slice(&[mark, digit(1), b'\r', b'\n']),
            10..100 => self
                .out
                .extend_from_slice(&[mark, digit(10), digit(1), b'\r', b'\n']),
            100..1_000 => {
                let head = [mark, digit(100), digit(10), digit(1), b'\r', b'\n'];
                self.out.extend_from_slice(&head);
            }
            _ => self.long_head(mark, value),
        }
    }

    fn long_head(&mut self, mark: u8, value: u64) {
        self.out.extend_from_slice(&[mark]);
        self.digits(value);
        self.out.extend_from_slice(b"\r\n");
    }

    fn digits(&mut self, mut value: u64) {
        /// Digits of the largest number.
        const DIGITS_MAX: usize = 20;
        let mut digits = [0; DIGITS_MAX];
        let mut start = DIGITS_MAX;
        loop {
            start -= 1;
            digits[start] = b'0' + u8::try_from(value % 10).expect("a digit fits a byte");
            value /= 10;
            if value == 0 {
                break;
            }
        }
        self.out.extend_from_slice(&digits[start..]);
    }
}

fn number(count: usize) -> u64 {
    u64::try_from(count).expect("a usize fits 64 bits on every supported target")
}
