//! Conditional writes and deletions, and the undo of a deletion.
//!
//! The node keeps nothing for an undo. The answer to a deletion has the body of the write that
//! brings the key back, so that write can go to any node and has the rights of its own caller.

use std::time::Duration;

use axum::http::StatusCode;
use bytes::Bytes;
use kelp_client::{ClientError, RequestOptions, Swapped};
use kelp_redis::Reply;
use kelp_wire::{CollectionType, Condition, Executed, Expiry, Revision, Status};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};

use super::database::{StoredKey, command, malformed, refusal};
use super::rows::{self, Position};
use super::{ApiError, Database, JsonBytes, read};
use crate::guard::BODY_BYTES_MAX;

/// RESTORE writes this many elements of any type within the work budget of a command.
const UNDO_ELEMENTS_MAX: i64 = 200_000;

const TOO_LARGE: &str = "the key is too large to be written back by one request of 1 MiB";
pub(super) const CHANGED: &str = "the key was changed or deleted since that revision";
pub(super) const EXISTS: &str = "the key exists";
const UNCONDITIONAL: &str = "a change needs the key's revision, or absent for a new key";

/// The body of a PUT.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Write {
    value: Option<JsonBytes>,
    dump: Option<JsonBytes>,
    #[serde(default, deserialize_with = "revision")]
    revision: Option<Revision>,
    #[serde(default)]
    absent: bool,
    #[serde(default = "keep", deserialize_with = "expiry")]
    ttl_ms: Expiry,
}

/// The body of a DELETE.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct Deletion {
    #[serde(deserialize_with = "revision")]
    revision: Option<Revision>,
    need_undo: bool,
}

/// The body of the PUT that reverts a deletion.
#[derive(Debug, Serialize)]
pub(super) struct Undo {
    #[serde(flatten)]
    content: Content,
    absent: bool,
    ttl_ms: Option<u64>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "lowercase")]
enum Content {
    Value(JsonBytes),
    Dump(JsonBytes),
}

#[derive(Debug, Serialize)]
pub(super) struct Deleted {
    undo: Option<Undo>,
    no_undo: Option<String>,
}

impl Write {
    pub(super) const SHAPE: &str = "value or dump, revision as a string or absent, and \
        optionally ttl_ms above 0 or null";

    pub(super) async fn run(self, database: &Database, key: &Bytes) -> Result<Value, ApiError> {
        let (condition, problem) = match (self.revision, self.absent) {
            (Some(revision), false) => (Condition::Revision(revision), CHANGED),
            (None, true) => (Condition::Absent, EXISTS),
            (None, false) => return Err(conflict(database, key, UNCONDITIONAL).await),
            (Some(_), true) => return Err(ApiError::bad_request("give either revision or absent")),
        };
        let written = match (self.value, self.dump) {
            (Some(value), None) => {
                let options = RequestOptions {
                    expiry: self.ttl_ms,
                    ..database.options
                };
                let (client, value) = (&database.client, decode(value)?);
                match client.swap(key, condition, Some(&value), &options).await? {
                    Swapped::Done(written) => Some(json!(written.revision.get().to_string())),
                    Swapped::NotMet { .. } => None,
                }
            }
            (None, Some(dump)) if self.absent => {
                let restored = restore(database, key, decode(dump)?, self.ttl_ms).await?;
                restored.then_some(Value::Null)
            }
            _ => return Err(ApiError::bad_request("give value, or dump with absent")),
        };
        match written {
            Some(revision) => Ok(json!({ "revision": revision })),
            None => Err(conflict(database, key, problem).await),
        }
    }
}

impl Deletion {
    pub(super) const SHAPE: &str = "revision as a string, and optionally need_undo";

    /// The undo is read between two checks of the revision, or with the deletion, so it has what was deleted.
    pub(super) async fn run(self, database: &Database, key: &Bytes) -> Result<Deleted, ApiError> {
        let Some(revision) = self.revision else {
            return Err(conflict(database, key, UNCONDITIONAL).await);
        };
        let found = database.find(key).await?;
        let Some(found) = found.filter(|found| found.record.revision == revision) else {
            return Err(conflict(database, key, CHANGED).await);
        };
        let undo = match found.collection {
            None => Undo::of(&found, Content::Value, &found.record.value),
            Some(kind) => dump(database, key, kind)
                .await?
                .and_then(|dump| Undo::of(&found, Content::Dump, &dump)),
        };
        if self.need_undo
            && let Err(reason) = &undo
        {
            let status = StatusCode::UNPROCESSABLE_ENTITY;
            return Err(ApiError::new(status, "no_undo", reason));
        }
        let deleted = if undo.is_ok() && found.collection == Some(CollectionType::Stream) {
            delete_stream(database, key, &found).await?
        } else {
            let (client, condition) = (&database.client, Condition::Revision(revision));
            let swapped = client.swap(key, condition, None, &database.options).await?;
            matches!(swapped, Swapped::Done(_)).then_some(undo)
        };
        match deleted {
            Some(undo) => Ok(Deleted {
                no_undo: undo.as_ref().err().cloned(),
                undo: undo.ok(),
            }),
            None => Err(conflict(database, key, CHANGED).await),
        }
    }
}

/// Dumps and deletes in one step, because consumer groups change without a new revision. Returns the
/// undo or why there is none; `None` if the key has changed.
async fn delete_stream(
    database: &Database,
    key: &Bytes,
    found: &StoredKey,
) -> Result<Option<Result<Undo, String>>, ApiError> {
    let revision = found.record.revision.get().to_string();
    let commands = [
        command("DUMP", key, &[]),
        command("DELEX", key, &["IFREV", &revision]),
    ];
    match database.run(commands).await? {
        [Reply::Bulk(dump), Reply::Integer(1)] => Ok(Some(Undo::of(found, Content::Dump, &dump))),
        [_, Reply::Integer(1)] => Ok(Some(Err(TOO_LARGE.to_owned()))),
        [_, Reply::Integer(_)] => Ok(None),
        [_, Reply::Error(text)] => Err(refusal(&text)),
        _ => Err(malformed(Executed::Yes).into()),
    }
}

impl Undo {
    /// Text that fits a body only without JSON's escapes is sent in base64.
    fn of(
        found: &StoredKey,
        content: fn(JsonBytes) -> Content,
        bytes: &[u8],
    ) -> Result<Self, String> {
        let forms: [fn(&[u8]) -> JsonBytes; 2] = [JsonBytes::of, JsonBytes::binary];
        let forms = forms.into_iter().filter(|_| bytes.len() < BODY_BYTES_MAX);
        let mut undos = forms.map(|form| Self {
            content: content(form(bytes)),
            absent: true,
            ttl_ms: found.ttl_ms(),
        });
        let fits =
            |undo: &Self| serde_json::to_vec(undo).is_ok_and(|body| body.len() <= BODY_BYTES_MAX);
        undos.find(fits).ok_or_else(|| TOO_LARGE.to_owned())
    }
}

/// The DUMP payload of a collection, or why there is none that could be restored.
async fn dump(
    database: &Database,
    key: &Bytes,
    kind: CollectionType,
) -> Result<Result<Bytes, String>, ClientError> {
    let dumped = async {
        match database.read([rows::length(key, kind)]).await? {
            [Reply::Integer(length)] if length > UNDO_ELEMENTS_MAX => Ok(None),
            _ => database.read([command("DUMP", key, &[])]).await.map(Some),
        }
    };
    Ok(match dumped.await {
        Ok(Some([Reply::Bulk(payload)])) => Ok(payload),
        Ok(Some([Reply::Null])) => Err("the key has no elements left".to_owned()),
        Ok(None) => Err(format!("the key has over {UNDO_ELEMENTS_MAX} elements")),
        Ok(Some(_))
        | Err(ClientError::Refused {
            status: Status::TooLarge,
            ..
        }) => Err(TOO_LARGE.to_owned()),
        Err(ClientError::Refused { message, .. }) => Err(message),
        Err(error) => return Err(error),
    })
}

/// Creates a key from a DUMP payload. Returns false if the key exists.
async fn restore(
    database: &Database,
    key: &Bytes,
    payload: Vec<u8>,
    expiry: Expiry,
) -> Result<bool, ApiError> {
    let ttl_ms = match expiry {
        Expiry::After(ttl) => ttl.as_millis(),
        _ => 0,
    };
    let mut restore = command("RESTORE", key, &[&ttl_ms.to_string()]);
    restore.push(payload.into());
    match database.run([restore]).await? {
        [Reply::Simple(_)] => Ok(true),
        [Reply::Error(text)] if text.starts_with(b"BUSYKEY ") => Ok(false),
        [Reply::Error(text)] => Err(refusal(&text)),
        _ => Err(malformed(Executed::Yes).into()),
    }
}

/// The refusal of a change, with the key as it is now; or the error of reading that.
pub(super) async fn conflict(database: &Database, key: &Bytes, message: &str) -> ApiError {
    match read::show(database, key, Position::default()).await {
        Ok(current) => {
            let mut error = ApiError::new(StatusCode::CONFLICT, "conflict", message);
            error.beside.insert("current".to_owned(), json!(current));
            error
        }
        Err(error) => error,
    }
}

pub(super) fn decode(bytes: JsonBytes) -> Result<Vec<u8>, ApiError> {
    let invalid = |_| ApiError::bad_request("b64 is not base64 with padding");
    bytes.decode().map_err(invalid)
}

/// A number is refused: its sender may have rounded it.
pub(super) fn revision<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Revision>, D::Error> {
    let digits = Option::<String>::deserialize(deserializer)?;
    let number = digits.map(|digits| digits.parse()).transpose();
    Ok(number.map_err(D::Error::custom)?.map(Revision::new))
}

fn keep() -> Expiry {
    Expiry::Keep
}

fn expiry<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Expiry, D::Error> {
    let millis = Option::<std::num::NonZeroU64>::deserialize(deserializer)?;
    let ttl = millis.map(|millis| Duration::from_millis(millis.get()));
    Ok(ttl.map_or(Expiry::Never, Expiry::After))
}
