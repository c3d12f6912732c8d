//! `GET /api/v1/usage`: what `kelp usage` shows. Format: docs/formats/shards.md.

use axum::response::Response;
use kelp_command::json_bytes::JsonBytes;
use kelp_server::ports::services::administration::UsageQuery;

use super::Call;
use super::keys::bytes;
use crate::{ApiError, json_response};

/// The answer depends on the caller's rights, so callers share no round.
pub(crate) async fn get(call: Call) -> Result<Response, ApiError> {
    let mut parameters = call.request.query()?;
    let query = UsageQuery {
        prefix: JsonBytes::of(&bytes(&mut parameters, "prefix")?.unwrap_or_default()),
        db: parameters.parsed("db")?,
        limit: (parameters.parsed("limit")?).unwrap_or(UsageQuery::default().limit),
    };
    parameters.finish()?;
    query.check().map_err(ApiError::bad_request)?;
    let usage = (call.api.parts.services).measure_usage(call.rights()?, &query);
    Ok(json_response(&usage.await))
}
