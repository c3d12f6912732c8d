//! The import, export and backup commands.

pub(crate) mod backup;
pub(crate) mod export;
pub(crate) mod import;
pub(crate) mod record;
pub(crate) mod undo;
