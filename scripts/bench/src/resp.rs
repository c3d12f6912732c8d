//! As much of RESP2 as a load generator needs.

use std::io::{BufRead, Read};

use anyhow::{Context, Result, bail};

/// Appends a command to `out`.
pub(crate) fn encode(words: &[impl AsRef<[u8]>], out: &mut Vec<u8>) {
    out.extend_from_slice(format!("*{}\r\n", words.len()).as_bytes());
    for word in words.iter().map(AsRef::as_ref) {
        out.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
        out.extend_from_slice(word);
        out.extend_from_slice(b"\r\n");
    }
}

/// Reads one reply, which must not be an error. Returns false if it is null or an empty array.
pub(crate) fn skip_reply(input: &mut impl BufRead) -> Result<bool> {
    let mut line = String::new();
    input.read_line(&mut line)?;
    let head = line.trim_end().split_at_checked(1);
    match head.context("the connection is closed")? {
        ("$" | "*", "-1") | ("*", "0") => return Ok(false),
        ("+" | ":", _) => {}
        ("$", length) => {
            let mut text = input.take(length.parse::<u64>()? + 2);
            std::io::copy(&mut text, &mut std::io::sink())?;
        }
        ("*", count) => (0..count.parse::<u64>()?).try_for_each(|_| skip_reply(input).map(drop))?,
        _ => bail!("the server answers {line:?}"),
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_reply_is_read_and_an_error_ends_the_run() {
        let mut input = &b"*3\r\n$4\r\na\r\nb\r\n*1\r\n:7\r\n$-1\r\n$-1\r\n-ERR no\r\n"[..];
        assert!(skip_reply(&mut input).unwrap());
        assert!(!skip_reply(&mut input).unwrap());
        assert_eq!(input, b"-ERR no\r\n");
        assert!(skip_reply(&mut input).is_err());
        assert!(skip_reply(&mut input).is_err(), "the end of the input");
    }
}
