//! How much a slow test does.

/// `quick` in a plain `cargo test`, and `full` if `KELP_FULL_TESTS` is set, as it is before a release.
pub fn quick_or_full<T>(quick: T, full: T) -> T {
    match std::env::var_os("KELP_FULL_TESTS") {
        None => quick,
        Some(_) => full,
    }
}
