//! `GET /api/v1/databases`: how many keys each database has. Format: docs/operations/http-keys.md.

use axum::response::Response;
use kelp_redis::DATABASE_COUNT;
use kelp_redis::acl::KeyAccess;
use serde::Serialize;

use super::Call;
use crate::{ApiError, json_response};

#[derive(Serialize)]
struct Databases {
    databases: Vec<Counts>,
    complete: bool,
}

#[derive(Serialize)]
struct Counts {
    db: u8,
    keys: u64,
    expiring_keys: u64,
    exact: bool,
}

/// Like INFO, it lists only the databases in which the caller may read all keys.
pub(crate) fn get(call: &Call) -> Result<Response, ApiError> {
    call.request.query()?.finish()?;
    let (rights, raft) = (call.rights()?, &call.node.replica.raft);
    let estimate = raft.counts().estimate(raft.now());
    let readable = estimate.databases.iter().filter(|counts| {
        counts.database < DATABASE_COUNT
            && rights.allow_all_keys(KeyAccess::Read)
            && rights.check_database(counts.database).is_ok()
    });
    let databases = readable.map(|counts| Counts {
        db: counts.database,
        keys: counts.keys,
        expiring_keys: counts.expiring_keys,
        exact: counts.is_exact,
    });
    Ok(json_response(&Databases {
        databases: databases.collect(),
        complete: estimate.is_complete,
    }))
}
