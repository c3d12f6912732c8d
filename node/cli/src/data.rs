//! Commands that read and write keys.

pub(crate) mod batch;
pub(crate) mod cas;
pub(crate) mod del;
pub(crate) mod expire;
pub(crate) mod get;
pub(crate) mod incr;
pub(crate) mod persist;
pub(crate) mod put;
pub(crate) mod scan;
pub(crate) mod ttl;
pub(crate) mod txn;
pub(crate) mod watch;
