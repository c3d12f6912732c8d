//! One rule about keys, and its text: a glob pattern of Redis, in which `\x20` stands for any byte.

use std::fmt::{self, Write};

use bytes::Bytes;

use super::RuleError;

/// The longest key or pattern in a rule. Names of tenants and tables are far shorter.
const KEY_BYTES_MAX: usize = 1_024;

/// What is done with a key. The numbers are part of the stored form of a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum KeyAccess {
    /// Its value is returned or compared.
    Read = 1,
    /// It is changed or removed.
    Write = 2,
    /// Both.
    ReadWrite = 3,
}

impl KeyAccess {
    /// The access with this number.
    pub const fn from_number(number: u8) -> Option<Self> {
        match number {
            1 => Some(Self::Read),
            2 => Some(Self::Write),
            3 => Some(Self::ReadWrite),
            _ => None,
        }
    }

    /// Whether it allows all that `other` allows.
    pub const fn includes(self, other: Self) -> bool {
        self as u8 & other as u8 == other as u8
    }
}

/// Which keys a rule covers. The numbers are part of the stored form of a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum KeyPattern {
    /// One key.
    Single = 0,
    /// All keys with a prefix.
    Prefix = 1,
    /// The keys that match any other glob pattern.
    Glob = 2,
}

impl KeyPattern {
    /// The kind with this number.
    pub const fn from_number(number: u8) -> Option<Self> {
        match number {
            0 => Some(Self::Single),
            1 => Some(Self::Prefix),
            2 => Some(Self::Glob),
            _ => None,
        }
    }
}

/// One rule such as `~a:*` or `%R~k`. It is displayed in that form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRule {
    /// What it allows.
    pub access: KeyAccess,
    /// The key, the prefix, or the text of the glob pattern.
    pub key: Bytes,
    /// Which of them it is.
    pub pattern: KeyPattern,
}

impl KeyRule {
    /// Parses a rule that starts with `~` or `%`.
    pub(super) fn parse(rule: &[u8]) -> Result<Self, RuleError> {
        let mut parts = rule.splitn(2, |byte| *byte == b'~');
        let access = match &parts.next().unwrap_or_default().to_ascii_uppercase()[..] {
            b"%R" => KeyAccess::Read,
            b"%W" => KeyAccess::Write,
            b"" | b"%RW" | b"%WR" => KeyAccess::ReadWrite,
            _ => return Err(RuleError::Syntax),
        };
        let text = parts.next().unwrap_or_default();
        let (mut key, mut pattern) = (Vec::new(), KeyPattern::Single);
        for token in tokens(text) {
            pattern = match (pattern, token) {
                (KeyPattern::Single, Token::Plain(b'*')) => KeyPattern::Prefix,
                (KeyPattern::Prefix, _) | (_, Token::Plain(b'?' | b'[')) => {
                    return Self::checked(access, printable_glob(text), KeyPattern::Glob);
                }
                (_, Token::Plain(byte) | Token::Escaped(byte) | Token::Hex(byte)) => {
                    key.push(byte);
                    pattern
                }
            };
        }
        Self::checked(access, key, pattern)
    }

    fn checked(access: KeyAccess, key: Vec<u8>, pattern: KeyPattern) -> Result<Self, RuleError> {
        if key.len() > KEY_BYTES_MAX {
            return Err(RuleError::TooLong(KEY_BYTES_MAX));
        }
        Ok(Self {
            access,
            key: key.into(),
            pattern,
        })
    }

    /// Whether it is a key or a prefix that covers `key`.
    #[inline]
    pub(super) fn covers(&self, key: &[u8]) -> bool {
        let fits = match self.pattern {
            KeyPattern::Prefix => key.len() >= self.key.len(),
            KeyPattern::Single => key.len() == self.key.len(),
            KeyPattern::Glob => false,
        };
        // Prefixes are short: this loop takes a third of the instructions of `memcmp`.
        fits && std::iter::zip(&self.key[..], key).all(|(own, other)| own == other)
    }

    /// The text of a glob rule as [`crate::Glob`] reads it.
    pub(super) fn glob(&self) -> Vec<u8> {
        let mut glob = Vec::new();
        for token in tokens(&self.key) {
            match token {
                Token::Hex(byte) if !br"*?[]^-\".contains(&byte) => glob.push(byte),
                Token::Hex(byte) | Token::Escaped(byte) => glob.extend([b'\\', byte]),
                Token::Plain(byte) => glob.push(byte),
            }
        }
        glob
    }
}

impl fmt::Display for KeyRule {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self.access {
            KeyAccess::Read => "%R~",
            KeyAccess::Write => "%W~",
            KeyAccess::ReadWrite => "~",
        })?;
        let (escaped, end) = match self.pattern {
            KeyPattern::Single => (r"*?[\", ""),
            KeyPattern::Prefix => (r"*?[\", "*"),
            KeyPattern::Glob => ("", ""),
        };
        write!(formatter, "{}{end}", printable(&self.key, escaped))
    }
}

/// One byte of a pattern, and how it is written.
#[derive(Clone, Copy)]
enum Token {
    Plain(u8),
    Escaped(u8),
    Hex(u8),
}

fn tokens(mut text: &[u8]) -> impl Iterator<Item = Token> {
    std::iter::from_fn(move || {
        let (token, length) = match *text {
            [] => return None,
            [b'\\', b'x', high, low, ..] if let Some(byte) = hex_byte(high, low) => {
                (Token::Hex(byte), 4)
            }
            [b'\\', byte, ..] => (Token::Escaped(byte), 2),
            [byte, ..] => (Token::Plain(byte), 1),
        };
        text = &text[length..];
        Some(token)
    })
}

fn hex_byte(high: u8, low: u8) -> Option<u8> {
    let digit = |byte: u8| char::from(byte).to_digit(16);
    u8::try_from(digit(high)? * 16 + digit(low)?).ok()
}

/// A glob pattern in the form in which it is stored and displayed.
fn printable_glob(text: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for token in tokens(text) {
        match token {
            Token::Hex(byte) => bytes.extend(format!("\\x{byte:02x}").bytes()),
            Token::Escaped(byte) if byte.is_ascii_graphic() => bytes.extend([b'\\', byte]),
            Token::Escaped(byte) | Token::Plain(byte) => bytes.push(byte),
        }
    }
    printable(&bytes, "").into_bytes()
}

/// One word of UTF-8, with a backslash before each of the characters `escaped`.
fn printable(bytes: &[u8], escaped: &str) -> String {
    let mut text = String::new();
    let push_hex = |text: &mut String, bytes: &[u8]| {
        for byte in bytes {
            write!(text, "\\x{byte:02x}").expect("a string takes all writes");
        }
    };
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            if character.is_control() || character.is_whitespace() {
                push_hex(&mut text, character.to_string().as_bytes());
            } else {
                text.extend(escaped.contains(character).then_some('\\'));
                text.push(character);
            }
        }
        push_hex(&mut text, chunk.invalid());
    }
    text
}
