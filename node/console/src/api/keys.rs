//! The paths that list, read, write and delete keys, and run commands. Format: docs/operations/http.md.
//!
//! Each handler reads its parameters, then works through a [`Database`]: a client of this node
//! that has the caller's rights.

mod change;
mod database;
mod item;
mod list;
mod prompt;
mod read;
mod rows;
#[cfg(test)]
mod tests;

use axum::response::Response;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use change::{Deletion, Write};
use database::Database;
use item::ItemChange;
use kelp_command::json_bytes::JsonBytes;
use kelp_server::access::RightsCheck;
use kelp_server::ports::client_port::with_client;
use kelp_wire::{CollectionType, Revision};
use list::Listing;
use prompt::Line;
use rows::Position;
use serde::Serialize;

use super::Call;
use crate::{ApiError, Query, json_response};

type Answer = Result<Response, ApiError>;

/// `GET /api/v1/keys`
pub(crate) async fn list(call: Call) -> Answer {
    let mut query = call.request.query()?;
    let listing = Listing::of(&mut query)?;
    let cursor = base64url(&mut query, "cursor")?.unwrap_or_default();
    as_caller(call, query, |database| async move {
        Ok(json_response(&listing.page(&database, &cursor).await?))
    })
    .await
}

/// `GET /api/v1/key`
pub(crate) async fn get(call: Call) -> Answer {
    let (key, mut query) = key(&call)?;
    let position: Position = query.parsed("cursor")?.unwrap_or_default();
    as_caller(call, query, |database| async move {
        let shown = read::show(&database, &key, position).await?;
        Ok(json_response(&shown.ok_or_else(read::no_such_key)?))
    })
    .await
}

/// `GET /api/v1/key/download`
pub(crate) async fn download(call: Call) -> Answer {
    let (key, query) = key(&call)?;
    let share = call.node.budget.share();
    as_caller(call, query, |database| async move {
        read::download(&database, &key, share).await
    })
    .await
}

/// `PUT /api/v1/key`
pub(crate) async fn put(call: Call) -> Answer {
    let (key, query) = key(&call)?;
    let write: Write = call.request.json(Write::SHAPE)?;
    as_caller(call, query, |database| async move {
        Ok(json_response(&write.run(&database, &key).await?))
    })
    .await
}

/// `PATCH /api/v1/key`
pub(crate) async fn patch(call: Call) -> Answer {
    let (key, query) = key(&call)?;
    let change: ItemChange = call.request.json(ItemChange::SHAPE)?;
    as_caller(call, query, |database| async move {
        Ok(json_response(&change.run(&database, &key).await?))
    })
    .await
}

/// `POST /api/v1/command`
pub(crate) async fn command(call: Call) -> Answer {
    let query = call.request.query()?;
    let line: Line = call.request.json(Line::SHAPE)?;
    as_caller(call, query, |database| async move {
        Ok(json_response(&line.run(&database).await?))
    })
    .await
}

/// `DELETE /api/v1/key`
pub(crate) async fn delete(call: Call) -> Answer {
    let (key, query) = key(&call)?;
    let deletion = if call.request.body.is_empty() {
        Deletion::default()
    } else {
        call.request.json(Deletion::SHAPE)?
    };
    as_caller(call, query, |database| async move {
        Ok(json_response(&deletion.run(&database, &key).await?))
    })
    .await
}

/// Runs `work` on the database that `query` names, which must be its last parameter.
async fn as_caller<F: Future<Output = Answer>>(
    mut call: Call,
    mut query: Query,
    work: impl FnOnce(Database) -> F,
) -> Answer {
    let number = query.parsed("db")?.unwrap_or(0);
    query.finish()?;
    // The client port has one status for a missing login and a missing right; HTTP has two.
    call.check(|_| Ok(RightsCheck::Repeated)).await?;
    let work = |client| work(Database::new(client, number));
    with_client(&call.api.parts.services, call.gate, work).await
}

/// The key of a request, and its other parameters.
fn key(call: &Call) -> Result<(Bytes, Query), ApiError> {
    let mut query = call.request.query()?;
    let key = bytes(&mut query, "key")?;
    let key = key.ok_or_else(|| ApiError::bad_request("the parameter \"key\" is missing"))?;
    Ok((key, query))
}

/// Takes the parameter `name`, or `name64`.
pub(super) fn bytes(query: &mut Query, name: &str) -> Result<Option<Bytes>, ApiError> {
    match (query.bytes(name), base64url(query, &format!("{name}64"))?) {
        (Some(_), Some(_)) => Err(ApiError::bad_request(format!(
            "give either {name} or {name}64"
        ))),
        (plain, encoded) => Ok(plain.map(Bytes::from).or(encoded)),
    }
}

fn base64url(query: &mut Query, name: &str) -> Result<Option<Bytes>, ApiError> {
    let decoded = query.bytes(name).map(|text| URL_SAFE_NO_PAD.decode(text));
    let decoded = decoded.transpose().map_err(|_| {
        ApiError::bad_request(format!(
            "the parameter {name:?} is not base64url without padding"
        ))
    })?;
    Ok(decoded.map(Bytes::from))
}

/// What a list and a read both say about a key.
#[derive(Debug, Serialize)]
struct Named {
    key: JsonBytes,
    key64: String,
    r#type: &'static str,
    /// In digits, because JavaScript rounds numbers above 2^53.
    revision: String,
}

impl Named {
    fn new(key: &[u8], collection: Option<CollectionType>, revision: Revision) -> Self {
        Self {
            key: JsonBytes::of(key),
            key64: URL_SAFE_NO_PAD.encode(key),
            r#type: collection.map_or("string", CollectionType::name),
            revision: revision.get().to_string(),
        }
    }
}

/// Reads `bytes` as the body of a change and as a cursor, for fuzzing.
pub(crate) fn read_any_change(bytes: &[u8]) {
    drop(serde_json::from_slice::<Write>(bytes));
    drop(serde_json::from_slice::<Deletion>(bytes));
    if let Ok(change) = serde_json::from_slice::<ItemChange>(bytes) {
        drop(change.commands());
    }
    drop(serde_json::from_slice::<Line>(bytes));
    if let Some(position) = Position::of(bytes) {
        assert_eq!(position.to_string().parse(), Ok(position));
    }
}
