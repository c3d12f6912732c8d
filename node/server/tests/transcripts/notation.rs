//! How a transcript writes commands, replies, repetitions and patterns.

use std::mem::take;
use std::ops::Range;

use bytes::Bytes;
use kelp_redis::Reply;

/// A longer string is shown by its length and its hash.
const SHOWN_BYTES_MAX: usize = 16 << 10;

/// Repeated replies are folded from this number of rounds on.
const ROUND_COUNT_MIN: usize = 5;
const ROUND_LENGTH_MAX: usize = 8;

/// Replaces each `<<COUNT:text>>` by as many copies of the text, in which `$n` counts from 1.
fn expand(line: &str) -> String {
    let mut line = line.to_owned();
    let starts: Vec<_> = line.rmatch_indices("<<").map(|(at, _)| at).collect();
    for start in starts {
        let end = start + line[start..].find(">>").expect("a repetition ends");
        let (count, text) = line[start + 2..end].split_once(':').unwrap();
        let count = count.parse().unwrap();
        let copies = if text.contains("$n") {
            (1..=count).map(|round| in_round(text, round)).collect()
        } else {
            text.repeat(count)
        };
        line = [&line[..start], &copies, &line[end + 2..]].concat();
    }
    line
}

fn in_round(text: &str, round: usize) -> String {
    text.replace("$n", &round.to_string())
}

/// The commands of a line, which `;` separates. Words may have double quotes and escapes.
pub(crate) fn commands(line: &str) -> Vec<Vec<Bytes>> {
    let line = expand(line) + ";";
    let (mut commands, mut words, mut word) = (Vec::new(), Vec::new(), None::<Vec<u8>>);
    let (mut bytes, mut is_quoted) = (line.as_bytes().iter(), false);
    while let Some(&byte) = bytes.next() {
        match byte {
            b' ' | b';' if !is_quoted => {
                words.extend(word.take().map(Bytes::from));
                if byte == b';' && !words.is_empty() {
                    commands.push(take(&mut words));
                }
            }
            b'"' => {
                is_quoted = !is_quoted;
                word.get_or_insert_default();
            }
            b'\\' => word
                .get_or_insert_default()
                .push(match bytes.next().unwrap() {
                    b'n' => b'\n',
                    b'r' => b'\r',
                    b'x' => {
                        let digits = [(); 2].map(|()| *bytes.next().unwrap());
                        u8::from_str_radix(str::from_utf8(&digits).unwrap(), 16).unwrap()
                    }
                    other => *other,
                }),
            _ => word.get_or_insert_default().push(byte),
        }
    }
    assert!(!is_quoted, "a quote is open");
    commands
}

/// Takes a reply from the input, if all of it is there.
pub(crate) fn take_reply(input: &mut Bytes) -> Option<String> {
    let mut rest = input.clone();
    let reply = Reply::decode(&mut rest)?;
    let encoded = input.split_to(input.len() - rest.len());
    // The nulls of RESP2 and RESP3 decode to the same value.
    let mut lines = encoded.split(|byte| *byte == b'\n');
    let is_resp3 = !matches!(reply, Reply::Bulk(_)) && lines.any(|line| line == b"_\r");
    Some(show(&reply, if is_resp3 { "null" } else { "nil" }))
}

fn show(reply: &Reply, null: &str) -> String {
    let all = |items: &[Reply]| {
        let items: Vec<_> = items.iter().map(|item| show(item, null)).collect();
        fold(&items, " ").join(" ")
    };
    match reply {
        Reply::Simple(status) => text(status),
        Reply::Error(error) => format!("-{}", text(error)),
        Reply::Integer(number) => format!(":{number}"),
        Reply::Double(number) => format!(",{number}"),
        Reply::Boolean(truth) => format!("#{truth}"),
        Reply::BigNumber(digits) => format!("({}", text(digits)),
        Reply::Null => null.to_owned(),
        Reply::NullArray => "*nil".to_owned(),
        Reply::Bulk(bytes) => format!("\"{}\"", text(bytes)),
        Reply::Verbatim(format, bytes) => format!("{}\"{}\"", text(format), text(bytes)),
        Reply::Array(items) => format!("[{}]", all(items)),
        Reply::Push(items) => format!(">[{}]", all(items)),
        Reply::Set(items) => format!("~[{}]", all(items)),
        Reply::Map(items) => format!("{{{}}}", all(items)),
    }
}

pub(crate) fn text(bytes: &[u8]) -> String {
    let length = bytes.len();
    if length > 40 && bytes[1..] == bytes[..length - 1] {
        format!("<<{length}:{}>>", bytes[0].escape_ascii())
    } else if length > SHOWN_BYTES_MAX {
        format!(
            "({length} bytes, SHA-1 {:.8})",
            kelp_redis::script_name(bytes)
        )
    } else {
        let mut escaped = bytes.escape_ascii().to_string();
        if let Some(start) = escaped.strip_suffix(' ') {
            // An editor would remove it from the end of a line.
            escaped = format!("{start}\\x20");
        }
        escaped.replace("\\'", "'").replace("\\\"", "\"")
    }
}

/// Writes repeated items in the notation of `expand`.
pub(crate) fn fold(mut items: &[String], separator: &str) -> Vec<String> {
    let mut folded = Vec::new();
    while let Some(first) = items.first() {
        let mut lengths = 1..=ROUND_LENGTH_MAX.min(items.len() / ROUND_COUNT_MIN);
        let repetition = lengths.find_map(|length| {
            let rounds = || {
                items
                    .chunks_exact(length)
                    .map(|round| round.join(separator))
            };
            let text = template(&rounds().next()?, &rounds().nth(1)?)?;
            let equal = rounds()
                .zip(1..)
                .take_while(|(round, number)| *round == in_round(&text, *number));
            let count = equal.count();
            (count >= ROUND_COUNT_MIN).then(|| (format!("<<{count}:{text}>>"), count * length))
        });
        let (text, count) = repetition.unwrap_or_else(|| (first.clone(), 1));
        folded.push(text);
        items = &items[count..];
    }
    folded
}

/// The text of which these can be the first two rounds.
fn template(first: &str, second: &str) -> Option<String> {
    let mut text = String::new();
    for pair in first.chars().zip(second.chars()) {
        match pair {
            ('1', '2') => text.push_str("$n"),
            (one, other) if one == other => text.push(one),
            _ => return None,
        }
    }
    Some(text)
}

/// Where a pattern matches. Its `*` stands for all the letters, digits and `_.|` that follow.
pub(crate) fn matches(pattern: &str, text: &str) -> Vec<Range<usize>> {
    let is_of_word = |letter: char| letter.is_alphanumeric() || "_.|".contains(letter);
    let mut parts = pattern.split('*');
    let starts = text.match_indices(parts.next().unwrap());
    let ranges = starts.filter_map(|(start, first)| {
        let mut rest = &text[start + first.len()..];
        for part in parts.clone() {
            rest = rest.trim_start_matches(is_of_word).strip_prefix(part)?;
        }
        Some(start..text.len() - rest.len())
    });
    ranges.collect()
}

#[test]
fn folding_hides_no_irregular_reply() {
    let replies = expand("<<12::$n OK >>:14 OK");
    let replies: Vec<_> = replies.split(' ').map(String::from).collect();
    assert_eq!(fold(&replies, " "), ["<<12::$n OK>>", ":14", "OK"]);
}
