//! The command table as the metrics see it: subcommands count for their parent.

use std::sync::LazyLock;

use kelp_redis::table::{self, Flag, Spec};

/// The labels of the command counter, sorted.
pub(crate) fn command_names() -> &'static [&'static str] {
    static NAMES: LazyLock<Vec<&str>> = LazyLock::new(|| {
        let visible = table::all().iter().filter(|spec| !spec.has(Flag::Internal));
        visible
            .map(|spec| spec.name)
            .filter(|name| !name.contains('|'))
            .collect()
    });
    &NAMES
}

/// The position of a command's label; beyond all for an unknown command.
#[inline]
pub(super) fn label_of(spec: Option<&Spec>) -> usize {
    static LABELS: LazyLock<Vec<usize>> = LazyLock::new(|| {
        let parents = table::all()
            .iter()
            .filter_map(|spec| spec.name.split('|').next());
        parents
            .map(|name| command_names().binary_search(&name).unwrap_or(usize::MAX))
            .collect()
    });
    spec.map_or(usize::MAX, |spec| LABELS[spec.index])
}
