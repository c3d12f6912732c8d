//! Commands for the node of this host: they run it, or work on its files while it is stopped.

pub(crate) mod certs;
pub(crate) mod config;
pub(crate) mod debug;
pub(crate) mod health;
pub(crate) mod kube;
pub(crate) mod rebuild;
pub(crate) mod recover;
pub(crate) mod restore;
pub(crate) mod start;
