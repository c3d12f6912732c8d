//! Fixtures for the tests of this crate and of those above it.

#[cfg(all(feature = "testing", not(test)))]
pub mod local;
#[cfg(test)]
pub(crate) mod replica;
