//! A Redis command as a person types it, and its reply as text.

use kelp_client::{RedisError, RedisValue};
use kelp_command::reply::reply_lines;
use kelp_command::words;
use serde::{Deserialize, Serialize};

use super::{ApiError, Database};

/// What a page lays out without a noticeable delay.
const REPLY_BYTES_MAX: usize = 64 << 10;

/// What an item costs beside its bytes, so that a reply has at most 2,048.
const ITEM_BYTES: usize = 32;

/// The body of a POST.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Line {
    line: String,
}

#[derive(Debug, Serialize)]
pub(super) struct Printed {
    text: String,
    failed: bool,
    cut: bool,
}

impl Line {
    pub(super) const SHAPE: &str = "line";

    pub(super) async fn run(self, database: &Database) -> Result<Printed, ApiError> {
        let words = words::split(self.line.as_bytes());
        let words = words.map_err(|error| ApiError::bad_request(error.to_string()))?;
        let name = words.first();
        let name = name.ok_or_else(|| ApiError::bad_request("the line has no command"))?;
        if name.eq_ignore_ascii_case(b"select") {
            let message = "SELECT would end with this line; choose the database beside it";
            return Err(ApiError::bad_request(message));
        }
        let reply = database.client.command_with(words, &database.options);
        let (mut reply, failed) = match reply.await {
            Ok(reply) => (reply, false),
            Err(RedisError::Client(error)) => return Err(error.into()),
            Err(error) => (RedisValue::Bytes(error.to_string().into()), true),
        };
        let cut = shorten(&mut reply, &mut { REPLY_BYTES_MAX });
        let show = if failed {
            words::printable
        } else {
            words::quote
        };
        let text = reply_lines(&reply, show).join("\n");
        Ok(Printed { text, failed, cut })
    }
}

/// Drops what follows the first `budget` bytes of a reply. Returns whether there was any.
fn shorten(reply: &mut RedisValue, budget: &mut usize) -> bool {
    *budget = budget.saturating_sub(ITEM_BYTES);
    let (length, kept) = match reply {
        RedisValue::Array(items) => {
            for index in 0..items.len() {
                let is_spent = *budget == 0;
                if is_spent || shorten(&mut items[index], budget) {
                    items.truncate(index + usize::from(!is_spent));
                    return true;
                }
            }
            return false;
        }
        RedisValue::Bytes(bytes) => {
            let length = bytes.len();
            bytes.truncate(*budget);
            (length, bytes.len())
        }
        RedisValue::Error(text) => {
            let length = text.len();
            text.truncate(text.floor_char_boundary(*budget));
            (length, text.len())
        }
        _ => return false,
    };
    *budget -= kept;
    kept < length
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_ends_where_its_budget_does() {
        let text = |text: &'static str| RedisValue::Bytes(text.into());
        let nested = |items| RedisValue::Array(vec![RedisValue::Array(items), text("last")]);
        let whole = nested(vec![text("abcd"), RedisValue::Error("éé".to_owned())]);
        for (mut budget, expected) in [
            (5 * ITEM_BYTES + 12, "1) 1) abcd|   2) (error) éé|2) last"),
            (4 * ITEM_BYTES + 8, "1) 1) abcd|   2) (error) éé"),
            (4 * ITEM_BYTES + 7, "1) 1) abcd|   2) (error) é"),
            (3 * ITEM_BYTES + 2, "1) 1) ab"),
        ] {
            let mut reply = whole.clone();
            assert_eq!(shorten(&mut reply, &mut budget), reply != whole);
            assert_eq!(reply_lines(&reply, words::printable).join("|"), expected);
        }
    }
}
