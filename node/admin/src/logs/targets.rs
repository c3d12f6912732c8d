//! Keeps the names of log targets apart from the names of crates.
//!
//! A target is the path of a module, and filters and log pipelines name it. Lines of the server are
//! known as `kelp_node`, and those of the state machine as part of `kelp_raft`.

use std::borrow::Cow;

use super::LogFormat;

/// Each crate that logs under another name, and that name.
const ALIASES: [(&str, &str); 2] = [("kelp_server", "kelp_node"), ("kelp_state", "kelp_raft")];

/// A crate, and the name that its lines show.
#[derive(Clone, Copy)]
pub(super) struct Alias {
    actual: &'static str,
    shown: &'static str,
}

impl Alias {
    /// The alias of the crate that `target` belongs to.
    pub(super) fn of(target: &str) -> Option<Self> {
        let name = target.split("::").next()?;
        let (actual, shown) = ALIASES.into_iter().find(|(actual, _)| *actual == name)?;
        Some(Self { actual, shown })
    }

    /// Renames the target in a formatted line. Text has it before the message, and JSON under a
    /// key whose quotes cannot occur unescaped in a value.
    pub(super) fn rename(self, line: &[u8], format: LogFormat) -> Cow<'_, [u8]> {
        let before = match format {
            LogFormat::Human => " ",
            LogFormat::Json => r#""target":""#,
        };
        let Ok(text) = str::from_utf8(line) else {
            return Cow::Borrowed(line);
        };
        let [actual, shown] = [self.actual, self.shown].map(|name| format!("{before}{name}"));
        Cow::Owned(text.replacen(&actual, &shown, 1).into_bytes())
    }
}

/// Repeats each directive of `filter` that names an alias, for the crate behind it.
pub(super) fn with_crates(filter: &str) -> String {
    let mut directives = Vec::new();
    for directive in filter.split(',') {
        for (actual, shown) in ALIASES {
            let rest = directive.trim_start().strip_prefix(shown);
            directives.extend(rest.map(|rest| format!("{actual}{rest}")));
        }
        directives.push(directive.to_owned());
    }
    directives.join(",")
}
