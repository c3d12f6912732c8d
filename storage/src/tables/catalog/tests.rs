//! Catalog tests: committed edits survive any crash, and obsolete files are removed.

mod commit;
mod crash;
mod fault;
pub(crate) mod fixture;
mod lifetime;
mod limits;
mod open;
