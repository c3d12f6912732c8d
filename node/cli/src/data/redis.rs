//! `kelp redis`: runs a Redis command through the client port.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

use bytes::Bytes;
use clap::Args;
use kelp_client::{RedisError, RedisValue};
use kelp_command::json_bytes::JsonBytes;
use kelp_command::reply::reply_lines;
use kelp_command::{Exit, Failure, block_on, terminal};
use kelp_redis::table::{self, Flag, Handler, Keys, Spec};
use kelp_transfer::record::escape;
use serde_json::{Value, json};

use super::DataArgs;
use crate::base::{Context, OutputFormat};

#[derive(Debug, Args)]
#[command(after_help = "\
Runs a command about data, or a script, exactly once. It does not block. Commands about a connection
or a node, such as SUBSCRIBE and INFO, need the Redis port. In `kelp shell`, omit the word `redis`.

Examples:
  kelp redis HSET user:1 name Ann
  kelp redis LRANGE jobs 0 -1 -o json
  kelp redis -- ZRANGEBYSCORE scores -inf 10")]
pub(crate) struct RedisArgs {
    /// The command and its arguments
    #[arg(required = true, allow_negative_numbers = true, value_name = "WORD")]
    words: Vec<OsString>,
    #[command(flatten)]
    client: DataArgs,
}

pub(crate) fn run(args: RedisArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let target = args.client.resolve(context)?;
    let words = args.words.iter().map(|word| word.as_bytes());
    let reply: RedisValue = block_on(async {
        let client = target.client_with_session()?;
        let reply = client.command_with(words, &target.request_options()).await;
        reply.map_err(failure_of)
    })
    .map_err(|failure| {
        let is_scan = args.words[0].eq_ignore_ascii_case("scan");
        if is_scan && failure.message.contains("CROSSSLOT") {
            failure
                .hint("SCAN works on the Redis port, and `kelp scan --limit 10` takes a page here")
        } else {
            failure
        }
    })?;
    match target.output {
        OutputFormat::Table => terminal::line(reply_lines(&reply, escape).join("\n"))?,
        OutputFormat::Json => terminal::line(json_of(&reply))?,
        OutputFormat::Raw => terminal::data(&raw_of(&reply))?,
    }
    Ok(Exit::Done)
}

/// Whether the words start a command that `kelp redis` can run.
pub(crate) fn is_command(words: &[Vec<u8>]) -> bool {
    let start: Vec<_> = words
        .iter()
        .take(2)
        .map(|word| Bytes::copy_from_slice(word))
        .collect();
    let row = match start.first().and_then(|name| table::find(name)) {
        Some(row) if matches!(row.handler, Handler::Container) => table::find(&start.join(&b'|')),
        row => row,
    };
    row.is_some_and(is_about_data)
}

/// Whether a line that starts with the name of a command of `kelp` has the form of the Redis command
/// of that name. Except for `scan 0`, the command of `kelp` would refuse it.
pub(crate) fn is_shadowed(words: &[Vec<u8>]) -> bool {
    let is_number = |word: &[u8]| !word.is_empty() && word.iter().all(u8::is_ascii_digit);
    let words = Vec::from_iter(words.iter().map(Vec::as_slice));
    let has_flag = words.iter().any(|word| word.starts_with(b"-"));
    !has_flag
        && match words[..] {
            [b"scan", b"0"] | [b"del", _, _, ..] => true,
            [b"scan", cursor, _, _, ..] => is_number(cursor),
            [b"expire", _, seconds, ..] => is_number(seconds),
            _ => false,
        }
}

/// The first words of the commands that `kelp redis` can run, in lower case.
pub(crate) fn names() -> impl Iterator<Item = &'static str> {
    let rows = table::all().iter();
    let rows = rows.filter(|row| is_about_data(row) && !row.has(Flag::Internal));
    rows.filter_map(|row| row.name.split('|').next())
}

/// Whether the first argument of a command is a key.
pub(crate) fn starts_with_key(name: &[u8]) -> bool {
    table::find(name).is_some_and(|row| matches!(row.keys, Keys::OneKey | Keys::Range(1, ..)))
}

fn is_about_data(row: &Spec) -> bool {
    matches!(row.handler, Handler::Data(_)) && row.name != "select"
}

pub(super) fn failure_of(error: RedisError) -> Failure {
    // The text of an error may quote a key or come from a script.
    let text = escape(error.to_string().as_bytes());
    match error {
        RedisError::Client(error) => error.into(),
        RedisError::Command { code, .. } if code != "NOPERM" && code != "OOM" => {
            Failure::usage(text)
        }
        _ => Failure::refused(text),
    }
}

fn json_of(reply: &RedisValue) -> Value {
    match reply {
        RedisValue::Array(items) => items.iter().map(json_of).collect(),
        RedisValue::Bytes(bytes) => json!(JsonBytes::of(bytes)),
        RedisValue::Integer(number) => json!(number),
        RedisValue::Error(text) => json!({ "error": text }),
        _ => Value::Null,
    }
}

/// A line feed separates the items of an array.
fn raw_of(reply: &RedisValue) -> Vec<u8> {
    match reply {
        RedisValue::Array(items) => items.iter().map(raw_of).collect::<Vec<_>>().join(&b'\n'),
        RedisValue::Bytes(bytes) => bytes.to_vec(),
        RedisValue::Integer(number) => number.to_string().into_bytes(),
        RedisValue::Error(text) => text.clone().into_bytes(),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nested_reply_keeps_its_shape_and_shows_no_control_character() {
        let inner = RedisValue::Array(vec![RedisValue::Bytes("a\nb".into()), RedisValue::Null]);
        let reply = RedisValue::Array(vec![RedisValue::Integer(7), inner]);
        assert_eq!(
            reply_lines(&reply, escape),
            ["1) 7", "2) 1) a\\nb", "   2) (null)"]
        );
        assert_eq!(json_of(&reply), json!([7, ["a\nb", null]]));
        assert_eq!(raw_of(&reply), b"7\na\nb\n");
    }

    #[test]
    fn only_commands_about_data_count() {
        let counts = |line: &str| is_command(&line.split(' ').map(Vec::from).collect::<Vec<_>>());
        assert!(
            ["HGETALL", "hset k f v", "xinfo stream s"]
                .into_iter()
                .all(counts)
        );
        assert!(
            ![
                "AUTH secret",
                "acl setuser",
                "select 1",
                "multi",
                "xinfo",
                "x"
            ]
            .into_iter()
            .any(counts)
        );
    }
}
