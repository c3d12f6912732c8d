//! `~` at the start of a path. A shell expands it in arguments, but nothing does in a file.

use std::io::ErrorKind;
use std::path::Path;

use kelp_command::files;

use super::options::OptionSpec;

/// Whether the value of an option may be a path.
pub(super) fn takes_path(spec: &OptionSpec) -> bool {
    matches!(spec.value, "DIR" | "PATH" | "TARGET")
}

/// The path that `text` means, if that differs. Earlier releases took `~` for the name of a folder,
/// and one that holds files stays in use: the node would else start without its data.
pub(super) fn expanded(text: &str, home: Option<&str>) -> Result<Option<String>, String> {
    // A folder that cannot be listed may hold files.
    let is_in_use = || match files::list(Path::new(text)) {
        Ok(names) => !names.is_empty(),
        Err(error) => !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory),
    };
    let Some(rest) = text.strip_prefix('~').filter(|_| !is_in_use()) else {
        return Ok(None);
    };
    if !rest.is_empty() && !rest.starts_with('/') {
        return Err(format!("only ~/ is expanded: write '{text}' in full"));
    }
    let home = home.filter(|home| !home.is_empty());
    let home = home.ok_or_else(|| format!("HOME is not set: write '{text}' in full"))?;
    Ok(Some(format!("{home}{rest}")))
}

/// The warning about a path that was not expanded.
pub(super) fn warning(key: &str, text: &str) -> Option<String> {
    text.starts_with('~').then(|| {
        format!(
            "{key}: '{text}' is below the working directory, not the home directory; \
             stop the node and move it, or write './{text}'"
        )
    })
}
