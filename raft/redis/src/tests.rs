//! Tests across the whole command table, and of the encodings that all commands share.

mod bad_input;
mod budget;
mod encodings;
