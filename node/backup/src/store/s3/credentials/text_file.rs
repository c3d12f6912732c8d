//! Reads a small file with credentials or a token, in the encodings that editors and shells save.

use std::path::Path;

use kelp_storage::seams::Vfs;

use crate::error::{RepositoryError, Result};

/// Enough for a hundred profiles with session tokens.
const FILE_BYTES_MAX: usize = 256 << 10;

/// `role` names the file in messages. Its path does not: a variable may hold a token by mistake.
pub(super) fn read(vfs: &dyn Vfs, path: &Path, role: &str) -> Result<String> {
    let mut bytes = vec![0; FILE_BYTES_MAX + 1];
    let read = vfs
        .open_to_read(path)
        .and_then(|file| file.read_at(&mut bytes, 0));
    let cause = match read {
        Ok(length) if length <= FILE_BYTES_MAX => return Ok(decode(&bytes[..length])),
        Ok(_) => format!("it is larger than {} KiB", FILE_BYTES_MAX >> 10),
        Err(error) => error.kind().to_string(),
    };
    Err(RepositoryError::Configuration(format!(
        "cannot read {role}: {cause}"
    )))
}

/// The token in the file that `variable` names.
pub(super) fn read_token(vfs: &dyn Vfs, path: &Path, variable: &str) -> Result<String> {
    checked_token(&read(vfs, path, variable)?, variable)
}

/// The token without white space around it, if it can be sent in a header.
pub(super) fn checked_token(text: &str, variable: &str) -> Result<String> {
    let token = text.trim();
    if token.is_empty() || !token.bytes().all(|byte| (b' '..=b'~').contains(&byte)) {
        let text = format!("{variable}: the token is empty, or is not one line of ASCII");
        return Err(RepositoryError::Configuration(text));
    }
    Ok(token.to_owned())
}

/// UTF-8 with or without a byte order mark, or UTF-16 with one.
pub(super) fn decode(bytes: &[u8]) -> String {
    let (text, ..) = encoding_rs::UTF_8.decode(bytes);
    text.into_owned()
}
