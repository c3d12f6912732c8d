//! Finds the words that CONTRIBUTING.md bans, in pages, comments and messages.
//!
//! Words of its table that also have a plain meaning, such as "room", "whole" and "look", are left
//! to the reader. Names are not checked, because released ones must stay: code, and a single word
//! in quotes or backticks, such as the value of a label.

use std::path::Path;

use super::lexer;
use super::rules::{Finding, Severity};

/// The page with the table of words.
const PAGE: &str = "CONTRIBUTING.md";

/// The files that list the words.
const LISTS: [&str; 2] = [PAGE, file!()];

/// Source, pages, and the files that operators get.
const EXTENSIONS: [&str; 6] = ["rs", "md", "toml", "yml", "yaml", "service"];

/// Each also counts with an `s` at its end.
#[rustfmt::skip]
const BANNED: &[&str] = &[
    "anew", "door", "errand", "farewell", "hand-over", "holdings", "judge", "judged", "office",
    "on its way", "on their way", "patience", "ride", "rot", "rotten", "seat", "somebody", "stories",
    "story", "stranger", "trouble", "under way", "vigil", "weather", "whoever",
];

/// A fault for each banned word in the file `path` that holds `text`.
pub(super) fn banned(path: &Path, text: &str) -> Vec<Finding> {
    let extension = path
        .extension()
        .and_then(|it| it.to_str())
        .unwrap_or_default();
    // Recorded data stays as it is.
    let is_data = path.iter().any(|part| part == "testdata");
    let is_list = LISTS.iter().any(|list| path == Path::new(list));
    if !EXTENSIONS.contains(&extension) || is_data || is_list {
        return Vec::new();
    }
    let mut source = None;
    let mut findings = Vec::new();
    for (index, line) in text.to_lowercase().lines().enumerate() {
        for word in BANNED.iter().filter(|word| line.contains(**word)) {
            let mut count = count_in(line, word);
            if extension == "rs" && count > 0 {
                let code = &source.get_or_insert_with(|| lexer::lines(text))[index].code;
                count = count.saturating_sub(count_in(&code.to_lowercase(), word));
            }
            findings.extend((count > 0).then(|| Finding {
                severity: Severity::Fault,
                line: index + 1,
                message: format!("the word \"{word}\"; {PAGE} has a better one"),
            }));
        }
    }
    findings
}

/// How often `word` stands in `line` as a word of a sentence.
fn count_in(line: &str, word: &str) -> usize {
    let joins = |it: char| it.is_alphanumeric() || "_-".contains(it);
    let is_quote = |it: char| "\"`".contains(it);
    let in_sentence = |&(at, _): &(usize, &str)| {
        let (before, after) = (&line[..at], &line[at + word.len()..]);
        let after = after.strip_prefix('s').unwrap_or(after);
        let is_name =
            before.ends_with("::") || before.ends_with(is_quote) && after.starts_with(is_quote);
        !(before.ends_with(joins) || after.starts_with(joins) || is_name)
    };
    line.match_indices(word).filter(in_sentence).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(path: &str, text: &str) -> Vec<usize> {
        let findings = banned(Path::new(path), text);
        findings.iter().map(|finding| finding.line).collect()
    }

    #[test]
    fn sentences_are_checked_and_names_are_not() {
        let source = "// Somebody waits.\nlet strangers = f(\"stranger\"); // `Limits::strangers`\n\
                      bail!(\"begin anew\");\nlet seat = 1; // two seats\n// history, rotate";
        assert_eq!(lines("a.rs", source), [1, 3, 4]);
        assert_eq!(
            lines("a.md", "[a](15-begins-anew.md)\nIt is under way."),
            [2]
        );
        assert_eq!(lines("a/testdata/a.md", "anew"), [0; 0]);
    }
}
