//! The options of a node as text: their names, their sources, and the syntax of their values.
//!
//! The server turns the merged text into typed settings.

mod home;
pub mod layers;
pub mod members;
pub mod options;
pub mod quantity;
pub mod variables;
