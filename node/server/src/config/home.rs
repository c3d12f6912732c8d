//! `~` at the start of a path. A shell expands it in arguments, but nothing does in a file.

use std::path::Path;

use kelp_command::files;

use super::OptionSpec;

/// Whether the value of an option may be a path.
pub(super) fn takes_path(spec: &OptionSpec) -> bool {
    matches!(spec.value, "DIR" | "PATH" | "TARGET")
}

/// The path that `text` means, if that differs. Earlier releases took `~` for the name of a folder,
/// and one that holds files stays in use: the node would else start without its data.
pub(super) fn expanded(text: &str, home: Option<&str>) -> Result<Option<String>, String> {
    let is_in_use = || files::list(Path::new(text)).is_ok_and(|names| !names.is_empty());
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
