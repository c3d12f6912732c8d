//! Files and the directory of a database, below any format of a log or a table.

pub(crate) mod check;
pub(crate) mod disk_space;
pub(crate) mod file_number;
pub(crate) mod identity;
pub(crate) mod quarantine;
pub(crate) mod reserve;
pub(crate) mod salt;
#[cfg(test)]
pub(crate) mod testing;
pub(crate) mod vfs;
