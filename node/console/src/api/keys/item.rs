//! Adds, sets or removes one item of a collection, if the key has the revision that the caller saw.

use axum::http::StatusCode;
use bytes::Bytes;
use kelp_redis::Reply;
use kelp_wire::{Executed, Revision};
use serde::Deserialize;
use serde_json::{Value, json};

use super::change::{CHANGED, EXISTS, conflict, decode, revision};
use super::database::{malformed, refusal};
use super::{ApiError, Database, JsonBytes};

/// Redis has no transaction that depends on a revision, so a script checks it.
///
/// Its arguments are the revision, the length of the first command, and one or two commands without
/// their key. Only the first can fail, or find nothing to do: the rights are checked before it.
const SCRIPT: &str = "\
local key, split = KEYS[1], 2 + ARGV[2]
local commands = {{ARGV[3], key, unpack(ARGV, 4, split)}}
if ARGV[split + 1] then commands[2] = {ARGV[split + 1], key, unpack(ARGV, split + 2)} end
for _, command in ipairs(commands) do
  if not redis.acl_check_cmd(unpack(command)) then
    return redis.error_reply('NOPERM this user may not run ' .. command[1] .. ' on this key')
  end
end
if redis.call('KELP.GET', key)[2] ~= ARGV[1] then return false end
local first = redis.pcall(unpack(commands[1]))
if type(first) == 'table' and first.err then return first end
if first == 0 then return 0 end
if commands[2] then redis.call(unpack(commands[2])) end
return redis.call('KELP.GET', key)[2]";

/// The body of a PATCH.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ItemChange {
    r#type: Kind,
    action: Action,
    item: Vec<JsonBytes>,
    #[serde(default, deserialize_with = "revision")]
    revision: Option<Revision>,
    #[serde(default)]
    absent: bool,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    Hash,
    List,
    Set,
    Zset,
    Stream,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Action {
    Add,
    Set,
    Remove,
}

/// Commands without their key. The second may be empty.
type Commands = [Vec<Bytes>; 2];

impl ItemChange {
    pub(super) const SHAPE: &str = "type, action, item, and revision as a string or absent";

    pub(super) async fn run(self, database: &Database, key: &Bytes) -> Result<Value, ApiError> {
        let (expected, problem) = match (self.revision, self.absent) {
            (Some(revision), false) => (revision.get(), CHANGED),
            (None, true) if self.action == Action::Add => (0, EXISTS),
            _ => return Err(ApiError::bad_request("give revision, or absent with add")),
        };
        let removes = self.action == Action::Remove;
        let [first, second] = self.commands()?;
        let mut eval = vec!["EVAL".into(), SCRIPT.into(), "1".into(), key.clone()];
        eval.extend([expected.to_string().into(), first.len().to_string().into()]);
        eval.extend(first.into_iter().chain(second));
        match database.run([eval]).await? {
            [Reply::Bulk(digits)] => Ok(json!({ "revision": String::from_utf8_lossy(&digits) })),
            [Reply::Null] => Err(conflict(database, key, problem).await),
            [Reply::Integer(0)] => {
                let (code, message) = if removes {
                    ("no_such_item", "the item does not exist")
                } else {
                    ("item_exists", "the item exists already")
                };
                let status = StatusCode::UNPROCESSABLE_ENTITY;
                Err(ApiError::new(status, code, message))
            }
            [Reply::Error(text)] => Err(refusal(&text)),
            _ => Err(malformed(Executed::Yes).into()),
        }
    }

    /// The first command returns 0 if the item is missing or exists already.
    pub(super) fn commands(self) -> Result<Commands, ApiError> {
        let cells: Result<Vec<_>, _> = self.item.into_iter().map(decode).collect();
        let cells = cells?;
        let cells: Vec<&[u8]> = cells.iter().map(Vec::as_slice).collect();
        // No command removes by index. A value that names the key's last write is not in the list.
        let marker = format!("kelp-removed-{}", self.revision.map_or(0, Revision::get));
        let marker = marker.as_bytes();
        let commands: [&[&[u8]]; 2] = match (self.r#type, self.action, &cells[..]) {
            (Kind::Hash, Action::Add, &[field, value]) => [&[b"HSETNX", field, value], &[]],
            // HSET returns 0 for a field that exists.
            (Kind::Hash, Action::Set, &[field, value]) => [&[b"HMSET", field, value], &[]],
            (Kind::Hash, Action::Remove, &[field]) => [&[b"HDEL", field], &[]],
            (Kind::List, Action::Add, &[value]) => [&[b"RPUSH", value], &[]],
            (Kind::List, Action::Set, &[index, value]) => [&[b"LSET", index, value], &[]],
            (Kind::List, Action::Remove, &[index]) => {
                [&[b"LSET", index, marker], &[b"LREM", b"1", marker]]
            }
            (Kind::Set, Action::Add, &[member]) => [&[b"SADD", member], &[]],
            (Kind::Set, Action::Set, &[old, new]) => [&[b"SADD", new], &[b"SREM", old]],
            (Kind::Set, Action::Remove, &[member]) => [&[b"SREM", member], &[]],
            (Kind::Zset, Action::Add, &[member, score]) => [&[b"ZADD", b"NX", score, member], &[]],
            (Kind::Zset, Action::Set, &[member, score]) => [&[b"ZADD", b"CH", score, member], &[]],
            (Kind::Zset, Action::Remove, &[member]) => [&[b"ZREM", member], &[]],
            (Kind::Stream, Action::Add, &[id, field, value]) => [&[b"XADD", id, field, value], &[]],
            (Kind::Stream, Action::Remove, &[id]) => [&[b"XDEL", id], &[]],
            _ => {
                let message = "the item does not fit the type and the action";
                return Err(ApiError::bad_request(message));
            }
        };
        Ok(commands.map(|words| words.iter().copied().map(Bytes::copy_from_slice).collect()))
    }
}
