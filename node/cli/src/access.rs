//! Commands for users, authentication and audit records.

pub(crate) mod audit;
pub(crate) mod auth;
pub(crate) mod login;
pub(super) mod request;
mod rules;
pub(crate) mod user;
