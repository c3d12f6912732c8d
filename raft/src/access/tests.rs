//! Tests of the access state.
