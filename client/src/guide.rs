//! Compiles the code in `docs/use/client.md` as doctests.
//!
//! Only `cargo test --doc` compiles this file, so the package does not need the page.

#[doc = include_str!("../../docs/use/client.md")]
mod client {}
