//! As much of RESP2 as a load generator needs.

use anyhow::{Context as _, Result, bail};

/// Appends a command to `out`.
pub(crate) fn encode(words: &[impl AsRef<[u8]>], out: &mut Vec<u8>) {
    out.extend_from_slice(format!("*{}\r\n", words.len()).as_bytes());
    for word in words.iter().map(AsRef::as_ref) {
        out.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
        out.extend_from_slice(word);
        out.extend_from_slice(b"\r\n");
    }
}

/// The bytes of the reply or command with which `input` begins; `None` while a part is missing.
/// An error reply is an error, also within an array.
pub(crate) fn value_length(input: &[u8]) -> Result<Option<usize>> {
    let (mut length, mut missing_count) = (0, 1);
    while missing_count > 0 {
        let rest = input.get(length..).unwrap_or_default();
        let Some(line_end) = rest.iter().position(|&byte| byte == b'\n') else {
            return Ok(None);
        };
        length += line_end + 1;
        missing_count -= 1;
        match rest[..line_end].trim_ascii_end() {
            [b'+' | b':', ..] | b"$-1" | b"*-1" => {}
            [b'$', digits @ ..] => length += number(digits)? + 2,
            [b'*', digits @ ..] => missing_count += number(digits)?,
            line => bail!("the server answers {}", line.escape_ascii()),
        }
    }
    Ok((length <= input.len()).then_some(length))
}

/// Whether a whole reply is null or an empty array.
pub(crate) fn is_empty(reply: &[u8]) -> bool {
    matches!(reply, b"$-1\r\n" | b"*-1\r\n" | b"*0\r\n")
}

/// The first word of a whole command.
pub(crate) fn command_name(command: &[u8]) -> &[u8] {
    let third_line = command.split(|&byte| byte == b'\n').nth(2);
    third_line.unwrap_or_default().trim_ascii_end()
}

fn number(digits: &[u8]) -> Result<usize> {
    str::from_utf8(digits)?.parse().context("a length in RESP")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_has_a_length_only_when_it_is_whole() {
        let value = b"*4\r\n*1\r\n:7\r\n$-1\r\n+OK\r\n$4\r\na\r\n-\r\n";
        for end in 0..value.len() {
            assert_eq!(value_length(&value[..end]).unwrap(), None, "{end}");
        }
        let with_next = [value.as_slice(), b"-ERR no\r\n"].concat();
        assert_eq!(value_length(&with_next).unwrap(), Some(value.len()));
    }

    #[test]
    fn an_error_reply_is_an_error() {
        for reply in ["-ERR no\r\n", "*2\r\n:1\r\n-ERR no\r\n", "$x\r\n", "\r\n"] {
            assert!(value_length(reply.as_bytes()).is_err(), "{reply}");
        }
    }

    #[test]
    fn the_name_of_a_command_is_its_first_word() {
        let mut command = Vec::new();
        encode(&["HGET", "key", "field"], &mut command);
        assert_eq!(command_name(&command), b"HGET");
    }
}
