//! The words of a line of `kelp shell`, and text for messages: counts, and what is safe to show.
//!
//! [`quote`] is the inverse of [`split`]. A quote opens only at the start of a word, so that
//! `{"a":1}` and `it's` stay as typed. The syntax is in `docs/reference/cli.md`.

use std::fmt::{Display, Write as _};

/// Words that mean a pipe or a redirection in other shells. Taking them as keys would surprise.
const OPERATORS: [&[u8]; 4] = [b"|", b"<", b">", b">>"];

/// One word, without its quotes and escapes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Word {
    pub bytes: Vec<u8>,
    /// Its offset in the line.
    pub start: usize,
}

/// A line that is not a sequence of words. No variant quotes the line, which may hold a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WordError {
    #[error("a quote is not closed")]
    Unclosed,
    #[error("a closing quote must end its word; in double quotes, write a quote as \\\"")]
    TextAfterQuote,
    #[error("the escapes are \\t \\n \\r \\\\ and \\xHH; single quotes keep a backslash as it is")]
    Escape,
    #[error("the shell has no pipes or redirections; put |, < and > in quotes to use them as text")]
    Operator,
}

/// Splits a line. A line that starts with `#` has no words.
pub fn split(line: &[u8]) -> Result<Vec<Vec<u8>>, WordError> {
    let mut lexer = Lexer::new(line);
    let words = lexer.words()?;
    if lexer.is_open {
        return Err(WordError::Unclosed);
    }
    Ok(words.into_iter().map(|word| word.bytes).collect())
}

/// Splits a line that is being typed into its finished words and the last one, which may be empty.
pub fn split_unfinished(line: &[u8]) -> Result<(Vec<Word>, Word), WordError> {
    let mut lexer = Lexer::new(line);
    let mut words = lexer.words()?;
    let is_in_word = lexer.is_open || !line.last().is_some_and(u8::is_ascii_whitespace);
    let last = words.pop_if(|_| is_in_word).unwrap_or(Word {
        bytes: Vec::new(),
        start: line.len(),
    });
    Ok((words, last))
}

/// Writes bytes as one word that is safe to show, and that [`split`] reads back.
pub fn quote(bytes: &[u8]) -> String {
    let mut word = quote_unfinished(bytes);
    if word.starts_with('"') {
        word.push('"');
    }
    word
}

/// Like [`quote`], without a closing quote, so that the user can type on.
pub fn quote_unfinished(bytes: &[u8]) -> String {
    let is_plain = |letter: char| {
        !letter.is_whitespace() && !is_unprintable(letter) && !"\"'\\".contains(letter)
    };
    match str::from_utf8(bytes) {
        Ok(text)
            if text.chars().all(is_plain)
                && !text.is_empty()
                && !text.starts_with('#')
                && !OPERATORS.contains(&bytes) =>
        {
            text.to_owned()
        }
        _ => {
            let needs_escape = |letter| is_unprintable(letter) || "\"\\".contains(letter);
            format!("\"{}", escaped(bytes, needs_escape))
        }
    }
}

/// Writes `text` as one word of a POSIX shell, for a command that the user is to copy.
pub fn for_shell(text: impl Display) -> String {
    let text = text.to_string();
    let is_plain = |letter: char| letter.is_alphanumeric() || "%+,-./:@_".contains(letter);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text;
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// A count with a noun whose plural ends in "s", as in "1 fault" and "1,200 calls".
pub fn counted(count: impl Display, noun: &str) -> String {
    match grouped(count).as_str() {
        "1" => format!("1 {noun}"),
        count => format!("{count} {noun}s"),
    }
}

/// A count of any integer type, as in 12,345.
pub fn grouped(count: impl Display) -> String {
    let mut digits = count.to_string();
    for place in (1..digits.len()).rev().skip(2).step_by(3) {
        digits.insert(place, ',');
    }
    digits
}

/// Escapes all that a terminal would obey or hide, except line feeds and tabs.
pub fn printable(bytes: &[u8]) -> String {
    escaped(bytes, |letter| {
        is_unprintable(letter) && !"\n\t".contains(letter)
    })
}

/// Control characters, those that set the direction of text, and invisible separators.
fn is_unprintable(letter: char) -> bool {
    letter.is_control()
        || matches!(
            letter,
            '\u{61c}'
                | '\u{200b}'
                | '\u{200e}'
                | '\u{200f}'
                | '\u{2028}'..='\u{202e}'
                | '\u{2066}'..='\u{2069}'
                | '\u{feff}'
        )
}

fn escaped(bytes: &[u8], needs_escape: impl Fn(char) -> bool) -> String {
    let mut text = String::with_capacity(bytes.len());
    let push_hex = |text: &mut String, bytes: &[u8]| {
        for byte in bytes {
            write!(text, "\\x{byte:02x}").expect("a string takes every text");
        }
    };
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match letter {
                _ if !needs_escape(letter) => text.push(letter),
                '\t' | '\n' | '\r' | '\\' | '"' => text.extend(letter.escape_default()),
                _ => push_hex(&mut text, letter.encode_utf8(&mut [0; 4]).as_bytes()),
            }
        }
        push_hex(&mut text, chunk.invalid());
    }
    text
}

struct Lexer<'a> {
    line: &'a [u8],
    rest: &'a [u8],
    /// The line ends inside quotes.
    is_open: bool,
}

impl<'a> Lexer<'a> {
    fn new(line: &'a [u8]) -> Self {
        let is_comment = line.trim_ascii_start().starts_with(b"#");
        Self {
            line,
            rest: if is_comment { b"" } else { line },
            is_open: false,
        }
    }

    fn words(&mut self) -> Result<Vec<Word>, WordError> {
        let mut words = Vec::new();
        loop {
            self.rest = self.rest.trim_ascii_start();
            if self.rest.is_empty() {
                return Ok(words);
            }
            let typed = self.rest.split(u8::is_ascii_whitespace).next();
            if typed.is_some_and(|typed| OPERATORS.contains(&typed)) {
                return Err(WordError::Operator);
            }
            let start = self.line.len() - self.rest.len();
            let bytes = self.word()?;
            words.push(Word { bytes, start });
        }
    }

    fn word(&mut self) -> Result<Vec<u8>, WordError> {
        let mut bytes = Vec::new();
        // At the start, and after the `=` of `--name=`.
        let (mut may_open, mut has_equals) = (true, false);
        while let Some(byte) = self.next().filter(|byte| !byte.is_ascii_whitespace()) {
            match byte {
                b'"' | b'\'' if may_open => return self.quoted(bytes, byte),
                b'\\' => bytes.push(self.escape()?),
                _ => bytes.push(byte),
            }
            may_open = byte == b'=' && !has_equals && bytes.starts_with(b"--");
            has_equals |= byte == b'=';
        }
        Ok(bytes)
    }

    fn quoted(&mut self, mut bytes: Vec<u8>, quote: u8) -> Result<Vec<u8>, WordError> {
        while let Some(byte) = self.next() {
            match byte {
                _ if byte == quote => {
                    let ends = self.rest.first().is_none_or(u8::is_ascii_whitespace);
                    return ends.then_some(bytes).ok_or(WordError::TextAfterQuote);
                }
                b'\\' if quote == b'"' && self.rest.starts_with(b"\"") => {
                    bytes.extend(self.next());
                }
                b'\\' if quote == b'"' => bytes.push(self.escape()?),
                _ => bytes.push(byte),
            }
        }
        self.is_open = true;
        Ok(bytes)
    }

    fn escape(&mut self) -> Result<u8, WordError> {
        let byte = match self.next() {
            Some(b't') => Some(b'\t'),
            Some(b'n') => Some(b'\n'),
            Some(b'r') => Some(b'\r'),
            Some(b'\\') => Some(b'\\'),
            Some(b'x') => {
                let digits = self.digit().zip(self.digit());
                digits.and_then(|(high, low)| u8::try_from(high * 16 + low).ok())
            }
            _ => None,
        };
        byte.ok_or(WordError::Escape)
    }

    fn digit(&mut self) -> Option<u32> {
        char::from(self.next()?).to_digit(16)
    }

    fn next(&mut self) -> Option<u8> {
        self.rest.split_off_first().copied()
    }
}

/// Checks the laws of this module on any input.
pub fn check_any(bytes: &[u8]) {
    let word = quote(bytes);
    assert!(!word.contains(is_unprintable), "{word:?}");
    assert_eq!(split(word.as_bytes()), Ok(vec![bytes.to_vec()]));
    let unfinished = split_unfinished(quote_unfinished(bytes).as_bytes());
    assert_eq!(unfinished.map(|(_, last)| last.bytes), Ok(bytes.to_vec()));
    let shown = printable(bytes).replace(['\n', '\t'], "");
    assert!(!shown.contains(is_unprintable), "{shown:?}");
    if let Ok(words) = split(bytes) {
        let quoted: Vec<_> = words.iter().map(|word| quote(word)).collect();
        assert_eq!(split(quoted.join(" ").as_bytes()), Ok(words));
    }
    if let Ok((_, last)) = split_unfinished(bytes) {
        assert!(last.start <= bytes.len(), "a word starts in its line");
    }
}

#[cfg(test)]
mod tests;
