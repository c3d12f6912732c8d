//! The reply of a Redis command as text for a person.

use std::iter::{once, repeat};

use kelp_client::RedisValue;

/// `show` puts bytes on one line. The items of an array are numbered, so that nested ones can be
/// told apart.
pub fn reply_lines(reply: &RedisValue, show: fn(&[u8]) -> String) -> Vec<String> {
    let line = match reply {
        RedisValue::Array(items) if !items.is_empty() => {
            let width = items.len().to_string().len();
            let numbered = |(item, number): (&RedisValue, usize)| {
                let starts = once(format!("{number:>width$}) "));
                starts
                    .chain(repeat(" ".repeat(width + 2)))
                    .zip(reply_lines(item, show))
                    .map(|(start, line)| start + &line)
            };
            return items.iter().zip(1..).flat_map(numbered).collect();
        }
        RedisValue::Array(_) => "(empty)".to_owned(),
        RedisValue::Bytes(bytes) => show(bytes),
        RedisValue::Integer(number) => number.to_string(),
        RedisValue::Error(text) => format!("(error) {}", show(text.as_bytes())),
        _ => "(null)".to_owned(),
    };
    vec![line]
}
