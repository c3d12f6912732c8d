//! Keys and values as text that can be read back: printable ASCII stands for itself, everything
//! else and the backslash are `\xNN`.

use std::fmt::Write;

use bytes::Bytes;

/// Messages truncate keys and values to this many bytes.
const SHOWN_BYTES_MAX: usize = 48;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("text with a character that is not printable ASCII, or a bad escape")]
pub(super) struct TextError;

pub(super) fn encode(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for byte in bytes {
        match byte {
            b'\\' => text.push_str("\\x5c"),
            b' '..=b'~' => text.push(char::from(*byte)),
            byte => write!(text, "\\x{byte:02x}").expect("a string takes all writes"),
        }
    }
    text
}

pub(super) fn decode(text: &str) -> Result<Bytes, TextError> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((first, after)) = rest.split_first() {
        rest = match first {
            b'\\' => {
                let (digits, after) = after
                    .strip_prefix(b"x")
                    .and_then(|after| after.split_at_checked(2))
                    .ok_or(TextError)?;
                bytes.push(digit(digits[0])? << 4 | digit(digits[1])?);
                after
            }
            b' '..=b'~' => {
                bytes.push(*first);
                after
            }
            _ => return Err(TextError),
        };
    }
    Ok(bytes.into())
}

/// Formats `bytes` for a message, truncated if long.
pub(super) fn show(bytes: &[u8]) -> String {
    match bytes.get(..SHOWN_BYTES_MAX) {
        Some(start) if bytes.len() > SHOWN_BYTES_MAX => {
            format!("\"{}\"... ({} bytes)", encode(start), bytes.len())
        }
        _ => format!("\"{}\"", encode(bytes)),
    }
}

/// The text of a value for a message.
pub(super) fn show_value(value: Option<&[u8]>) -> String {
    value.map_or_else(|| "nothing".to_owned(), show)
}

fn digit(character: u8) -> Result<u8, TextError> {
    match character {
        b'0'..=b'9' => Ok(character - b'0'),
        b'a'..=b'f' => Ok(character - b'a' + 10),
        _ => Err(TextError),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_bytes_come_back_and_nothing_else_is_read() {
        let all: Vec<u8> = (0..=255).collect();
        let text = encode(&all);
        assert!(text.bytes().all(|byte| matches!(byte, b' '..=b'~')));
        assert_eq!(decode(&text).unwrap(), all);
        for bad in [
            "\\", "\\x", "\\x1", "\\x1G", "\\n", "ü", "\n", "\\xAB", "\\xü",
        ] {
            assert_eq!(decode(bad), Err(TextError), "{bad:?}");
        }
    }

    #[test]
    fn long_values_are_shown_cut() {
        assert_eq!(show(b"a\\b"), "\"a\\x5cb\"");
        let long = show(&[b'x'; 100]);
        assert!(long.ends_with("... (100 bytes)") && long.len() < 80);
    }
}
