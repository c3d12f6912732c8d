//! The paths of the API, each with the right that it needs.
//!
//! A new path does not compile without its right. Only the files of the page need none.

use axum::http::Method;
use kelp_redis::acl::Action;

use crate::api::{Endpoint, Precondition, cluster, databases, keys, login, shards, slow, usage};

/// The JSON API. Its requests pass the guard first.
pub(crate) static ENDPOINTS: &[Endpoint] = &[
    Endpoint {
        method: Method::GET,
        path: "/api/v1/cluster",
        needs: Precondition::Right(Action::Status),
        handler: |call| Box::pin(cluster::get(call)),
    },
    Endpoint {
        method: Method::GET,
        path: "/api/v1/shards",
        needs: Precondition::Right(Action::Status),
        handler: |call| Box::pin(shards::get(call)),
    },
    Endpoint {
        method: Method::GET,
        path: "/api/v1/slots",
        needs: Precondition::Right(Action::Status),
        handler: |call| Box::pin(shards::slots(call)),
    },
    Endpoint {
        method: Method::GET,
        path: "/api/v1/slow",
        needs: Precondition::Right(Action::SlowLog),
        handler: |call| Box::pin(slow::get(call)),
    },
    Endpoint {
        method: Method::POST,
        path: "/api/v1/login",
        needs: Precondition::Nothing,
        handler: |call| Box::pin(login::log_in(call)),
    },
    Endpoint {
        method: Method::POST,
        path: "/api/v1/logout",
        needs: Precondition::Nothing,
        handler: |call| Box::pin(std::future::ready(Ok(login::log_out(&call)))),
    },
    Endpoint {
        method: Method::GET,
        path: "/api/v1/caller",
        needs: Precondition::Keys,
        handler: |call| Box::pin(login::caller(call)),
    },
    Endpoint {
        method: Method::GET,
        path: "/api/v1/keys",
        needs: Precondition::Keys,
        handler: |call| Box::pin(keys::list(call)),
    },
    Endpoint {
        method: Method::GET,
        path: "/api/v1/key",
        needs: Precondition::Keys,
        handler: |call| Box::pin(keys::get(call)),
    },
    Endpoint {
        method: Method::PUT,
        path: "/api/v1/key",
        needs: Precondition::Keys,
        handler: |call| Box::pin(keys::put(call)),
    },
    Endpoint {
        method: Method::PATCH,
        path: "/api/v1/key",
        needs: Precondition::Keys,
        handler: |call| Box::pin(keys::patch(call)),
    },
    Endpoint {
        method: Method::DELETE,
        path: "/api/v1/key",
        needs: Precondition::Keys,
        handler: |call| Box::pin(keys::delete(call)),
    },
    Endpoint {
        method: Method::GET,
        path: "/api/v1/key/download",
        needs: Precondition::Keys,
        handler: |call| Box::pin(keys::download(call)),
    },
    Endpoint {
        method: Method::GET,
        path: "/api/v1/databases",
        needs: Precondition::Right(Action::Scan),
        handler: |call| Box::pin(databases::get(call)),
    },
    Endpoint {
        method: Method::GET,
        path: "/api/v1/usage",
        needs: Precondition::Right(Action::Scan),
        handler: |call| Box::pin(usage::get(call)),
    },
    Endpoint {
        method: Method::POST,
        path: "/api/v1/command",
        needs: Precondition::Keys,
        handler: |call| Box::pin(keys::command(call)),
    },
];
