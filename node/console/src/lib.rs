//! The console of Kelp: a page, and the JSON API behind it. Format: docs/operations/http.md.
//!
//! `kelp start` hands [`open`] to the server, whose HTTP port passes on every request that is not
//! for the metrics or a probe. `kelp dev` serves the same page from the hidden items. Nothing here
//! is a stable API.

mod api;
mod error;
mod files;
#[doc(hidden)]
pub mod fuzzing;
#[doc(hidden)]
pub mod guard;
mod query;
mod routes;

#[doc(hidden)]
pub use api::login::{LoginBody, cookie, cookies};
pub use api::open;
#[doc(hidden)]
pub use api::sessions::{SESSION_TIME, Sessions};
#[doc(hidden)]
pub use error::{ApiError, json_response, wrong_method};
#[doc(hidden)]
pub use files::console_file;
#[doc(hidden)]
pub use query::Query;
