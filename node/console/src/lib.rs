//! The console of Kelp: a page, and the JSON API behind it. Format: docs/operations/http.md.
//!
//! `kelp start` hands [`open`] to the server, whose HTTP port passes on every request that is not
//! for the metrics or a probe. `kelp dev` serves the same page with the other public items.
//!
//! `api` shows the steps of a request. For keys, the API is a client of the node's own client port
//! (ADR 33).
//!
//! The page is in the folder `page`. `poll.js` renews the state in `state.js`, and `console.js`
//! chooses the view that shows it.

mod api;
mod error;
mod files;
pub mod fuzzing;
pub mod guard;
mod query;
mod routes;

pub use api::login::{LoginBody, cookie, cookies};
pub use api::open;
pub use api::sessions::{SESSION_TIME, Sessions};
pub use error::{ApiError, json_response, wrong_method};
pub use files::console_file;
pub use query::Query;
