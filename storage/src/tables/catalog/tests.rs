//! Catalog tests: committed edits survive any crash, and obsolete files are removed.

mod commit;
mod crash;
mod fault;
mod lifetime;
mod open;
pub(crate) mod shelf;
