//! Checks that code for one operating system is in the module `system` of its crate (docs/adr/0072).

use std::path::Path;

use super::rules::{Finding, is_test};

const MARKS: [&str; 9] = [
    "target_os",
    "target_vendor",
    "target_family",
    "(unix)",
    "(windows)",
    "os::linux",
    "is_portable()",
    "\"/proc",
    "\"/sys/",
];

/// Checks and benchmarks run only on Linux.
const EXEMPT: [&str; 2] = ["scripts", "storage/bench"];

/// The lines of a source file, without its tests, that belong in `system`.
pub(super) fn misplaced(path: &Path, text: &str) -> Vec<Finding> {
    let has = |name: &str| path.iter().any(|part| part == name);
    let is_source = has("src") && path.extension().is_some_and(|it| it == "rs") && !is_test(path);
    let is_exempt = EXEMPT.iter().any(|folder| path.starts_with(folder));
    if !is_source || is_exempt || has("system") || has("system.rs") {
        return Vec::new();
    }
    // The attributes of the tests begin after the last empty line before them.
    let tests = text.find("\nmod tests {");
    let end = tests.and_then(|start| text[..start].rfind("\n\n"));
    let lines = text[..end.unwrap_or(text.len())].lines().zip(1..);
    let code = lines.filter(|(text, _)| !text.trim_start().starts_with("//"));
    code.filter_map(|(text, line)| {
        let mark = MARKS.iter().find(|mark| text.contains(**mark))?;
        // Without `cfg`, a name in parentheses is a variable.
        (!mark.starts_with('(') || text.contains("cfg")).then(|| Finding {
            line,
            message: format!("`{mark}` belongs in the module `system` of its crate"),
        })
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_module_system_and_tests_may_name_a_system() {
        let text = "// target_os\n#[cfg(not(unix))]\nread(\"/proc/1\");\nSome(unix)\n\n\
                    #[cfg(unix)]\nmod tests {\nis_portable()\n}";
        let lines = |path: &str| -> Vec<_> {
            misplaced(Path::new(path), text)
                .iter()
                .map(|it| it.line)
                .collect()
        };
        assert_eq!(lines("node/src/a.rs"), [2, 3]);
        for path in [
            "node/src/system.rs",
            "node/src/system/a.rs",
            "node/src/a/tests.rs",
        ] {
            assert!(lines(path).is_empty(), "{path}");
        }
    }
}
