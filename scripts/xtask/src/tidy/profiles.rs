//! Checks that the profile `dist` optimises every crate fully.
//!
//! It inherits the levels that `release` gives single crates, so it must raise each lower one.

use std::path::Path;

use super::rules::Finding;

const FULL: &str = "3";

/// The crates that the workspace's manifest leaves below the full level in `dist`.
pub(super) fn left_low(path: &Path, text: &str) -> Vec<Finding> {
    if path != Path::new("Cargo.toml") {
        return Vec::new();
    }
    let raised = entries(text, "[profile.dist.package]");
    let mut all = entries(text, "[profile.release.package]");
    all.retain(|entry| raised.iter().all(|other| other.name != entry.name));
    all.extend(raised);
    let low = all.into_iter().filter(|entry| entry.level != Some(FULL));
    low.map(|entry| Finding {
        line: entry.line,
        message: format!(
            "[profile.dist.package] needs `{}.opt-level = {FULL}`",
            entry.name
        ),
    })
    .collect()
}

struct Entry<'a> {
    line: usize,
    name: &'a str,
    /// `None` in any other spelling than `NAME.opt-level = LEVEL`.
    level: Option<&'a str>,
}

/// The lines of a table that set a level.
fn entries<'a>(text: &'a str, header: &str) -> Vec<Entry<'a>> {
    let lines = text.lines().zip(1..);
    let table = lines.skip_while(|(line, _)| *line != header).skip(1);
    table
        .take_while(|(line, _)| !line.starts_with('['))
        .filter(|(line, _)| !line.starts_with('#') && line.contains("opt-level"))
        .map(|(text, line)| Entry {
            line,
            name: text.split(['.', ' ']).next().unwrap_or(text),
            level: text.split_once(".opt-level = ").map(|(_, level)| level),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_lower_level_of_release_must_be_raised() {
        let text = "[profile.release.package]\n\
            full.opt-level = 3\nraised.opt-level = 1\nforgotten.opt-level = \"s\"\n\
            table = { opt-level = 0 }\n\
            [profile.dist.package]\nraised.opt-level = 3\nlowered.opt-level = 2\n";
        let found = left_low(Path::new("Cargo.toml"), text);
        let lines: Vec<usize> = found.iter().map(|finding| finding.line).collect();
        assert_eq!(lines, [4, 5, 8]);
        assert!(found[0].message.contains("`forgotten.opt-level = 3`"));
    }
}
