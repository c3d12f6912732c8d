//! `GET /api/v1/databases`: how many keys each database has. Format: docs/operations/http.md.

use axum::response::Response;
use kelp_redis::DATABASE_COUNT;
use kelp_server::ports::services::administration::DatabaseSize;
use serde::Serialize;

use super::Call;
use crate::{ApiError, json_response};

#[derive(Serialize)]
struct Databases {
    databases: Vec<DatabaseSize>,
    complete: bool,
}

/// Like INFO, it lists only the databases in which the caller may read all keys.
pub(crate) async fn get(call: Call) -> Result<Response, ApiError> {
    call.request.query()?.finish()?;
    let (mut databases, complete) = call.api.parts.services.measure_databases().await;
    let rights = call.rights()?;
    databases.retain(|size| size.db < DATABASE_COUNT && rights.read_all_keys_in(size.db));
    Ok(json_response(&Databases {
        databases,
        complete,
    }))
}
