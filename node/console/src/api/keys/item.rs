//! Adds, sets or removes one item of a collection, if the key or the item is as the caller saw it.

use std::num::NonZeroU64;

use axum::http::StatusCode;
use bytes::Bytes;
use kelp_redis::Reply;
use kelp_wire::{Executed, Revision};
use serde::Deserialize;
use serde_json::{Value, json};

use super::change::{CHANGED, EXISTS, conflict, decode, revision};
use super::database::{malformed, refusal};
use super::rows::Cell;
use super::{ApiError, Database, JsonBytes};

/// Redis has no transaction that depends on a revision, so a script checks it.
///
/// Its arguments are the [`Condition`], the length of the first command, and one or two commands without
/// their key. Only the first can fail, or find nothing to do: the rights are checked before it.
const SCRIPT: &str = "\
local key, wanted, reader, previous, split = KEYS[1], ARGV[1], ARGV[2], ARGV[4], 5 + ARGV[5]
local commands = {{ARGV[6], key, unpack(ARGV, 7, split)}}
if ARGV[split + 1] then commands[2] = {ARGV[split + 1], key, unpack(ARGV, split + 2)} end
for _, command in ipairs(commands) do
  if not redis.acl_check_cmd(unpack(command)) then
    return redis.error_reply('NOPERM this user may not run ' .. command[1] .. ' on this key')
  end
end
local revision = redis.call('KELP.GET', key)[2]
if revision ~= wanted then
  if revision == '0' or (wanted ~= 'any' and reader == '') then return false end
  if reader ~= '' then
    local stored = redis.pcall(reader, key, ARGV[3])
    if type(stored) == 'table' then return stored.err:find('^WRONGTYPE') == nil and stored end
    if type(stored) == 'number' then stored = stored == 1 and ARGV[3] end
    if stored ~= previous then return {stored} end
  end
end
local first = redis.pcall(unpack(commands[1]))
if type(first) == 'table' and first.err then return first end
if first == 0 then return 0 end
if commands[2] then redis.call(unpack(commands[2])) end
return redis.call('KELP.GET', key)[2]";

/// A hundred years. PEXPIRE must not fail after the item is written.
const TTL_MS_MAX: u64 = 100 * 365 * 24 * 3_600_000;

const ITEM_CHANGED: &str = "the item was changed or removed since that revision";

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
    #[serde(default)]
    present: bool,
    previous: Option<JsonBytes>,
    ttl_ms: Option<NonZeroU64>,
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

/// The revision or `any`. Then the command that reads the item, the item's name, and the value with
/// which another revision will do too; these may be empty.
type Condition = [Bytes; 4];

impl ItemChange {
    pub(super) const SHAPE: &str = "type, action, item, revision as a string or absent or present, \
        and optionally previous or ttl_ms";

    pub(super) async fn run(self, database: &Database, key: &Bytes) -> Result<Value, ApiError> {
        let (condition, problem) = (
            self.condition()?,
            if self.absent { EXISTS } else { CHANGED },
        );
        let removes = self.action == Action::Remove;
        let [first, second] = self.commands()?;
        let mut eval = vec!["EVAL".into(), SCRIPT.into(), "1".into(), key.clone()];
        eval.extend(
            condition
                .into_iter()
                .chain([first.len().to_string().into()]),
        );
        eval.extend(first.into_iter().chain(second));
        match database.run([eval]).await? {
            [Reply::Bulk(digits)] => Ok(json!({ "revision": String::from_utf8_lossy(&digits) })),
            [Reply::Null] => Err(conflict(database, key, problem).await),
            [Reply::Array(found)] => {
                let mut error = conflict(database, key, ITEM_CHANGED).await;
                let stored = match found.first() {
                    Some(Reply::Bulk(bytes)) => Some(Cell::of(bytes)),
                    _ => None,
                };
                error.beside.insert("stored".to_owned(), json!(stored));
                Err(error)
            }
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

    fn condition(&self) -> Result<Condition, ApiError> {
        let removes_by_name = self.action == Action::Remove && !matches!(self.r#type, Kind::List);
        let adds = self.action == Action::Add;
        let wanted = match (self.revision, self.absent, self.present) {
            (Some(revision), false, false) => revision.get().to_string(),
            (None, true, false) if adds => "0".to_owned(),
            (None, false, true) if adds || removes_by_name => "any".to_owned(),
            _ => return Err(ApiError::bad_request("give revision, or absent with add")),
        };
        if (self.ttl_ms).is_some_and(|ttl| !self.absent || ttl.get() > TTL_MS_MAX) {
            return Err(ApiError::bad_request(
                "ttl_ms needs absent, and is at most 100 years",
            ));
        }
        let (Some(previous), Some(name)) = (&self.previous, self.item.first()) else {
            return Ok([wanted.into(), Bytes::new(), Bytes::new(), Bytes::new()]);
        };
        let reader = match self.r#type {
            Kind::Hash if !adds => "HGET",
            Kind::List if !adds => "LINDEX",
            Kind::Set if !adds => "SISMEMBER",
            Kind::Zset if !adds => "ZSCORE",
            _ => {
                return Err(ApiError::bad_request(
                    "previous is not for add, nor for a stream",
                ));
            }
        };
        let (name, previous) = (decode(name.clone())?, decode(previous.clone())?);
        Ok([wanted.into(), reader.into(), name.into(), previous.into()])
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
        let mut commands: Commands =
            commands.map(|words| words.iter().copied().map(Bytes::copy_from_slice).collect());
        if let Some(ttl_ms) = self.ttl_ms {
            commands[1] = vec!["PEXPIRE".into(), ttl_ms.to_string().into()];
        }
        Ok(commands)
    }
}
