//! Runs the code in the crate's README, its guide and its reference page as doctests.
//!
//! Only `cargo test --doc` compiles this file, so the package does not need the pages.

macro_rules! pages {
    ($($name:ident: $path:literal,)*) => {$(
        #[doc = include_str!($path)]
        mod $name {}
    )*};
}

pages! {
    readme: "../README.md",
    backup: "../../docs/storage/backup.md",
    concurrency: "../../docs/storage/concurrency.md",
    disk_space: "../../docs/storage/disk-space.md",
    durability: "../../docs/storage/durability.md",
    errors: "../../docs/storage/errors.md",
    iteration: "../../docs/storage/iteration.md",
    kinds: "../../docs/storage/kinds.md",
    migration: "../../docs/storage/migration.md",
    reference: "../../docs/reference/storage.md",
    start: "../../docs/storage/start.md",
    transactions: "../../docs/storage/transactions.md",
    ttl: "../../docs/storage/ttl.md",
    tuning: "../../docs/storage/tuning.md",
}
