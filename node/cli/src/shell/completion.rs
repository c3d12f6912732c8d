//! Tab completion: what fits at the cursor, by the grammar of the commands, and how it is offered.

mod keys;

use clap::{Arg, Command};
use kelp_command::words;
use kelp_command::words::Word;
use keys::KeyMatches;
use rustyline::Context;
use rustyline::completion::{Completer, Pair};

use super::commands;
use super::input::LineKind;
use crate::base::connection::Target;
use crate::dashes;
use crate::data::redis;
use crate::data::scan::table::cut;

/// The connection options that a line may set.
const LINE_OPTIONS: [&str; 3] = ["timeout", "consistency", "output"];

/// A longer key is cut in the list.
const LISTED_COLUMNS_MAX: usize = 76;

pub(super) struct Completion {
    grammar: Command,
    target: Target,
    kind: LineKind,
}

/// What may stand at the cursor.
#[derive(Debug, PartialEq, Eq)]
enum Expected {
    /// One of these; none if anything may.
    Words(Vec<String>),
    /// The first word of a line.
    Command,
    Key {
        /// A key that begins with a dash needs `--` before it.
        needs_dashes: bool,
    },
    /// The start of keys, as the value of a flag.
    Prefix,
}

impl Completion {
    pub(super) fn new(target: Target) -> Self {
        let mut grammar = crate::command();
        grammar.build();
        Self {
            grammar,
            target,
            kind: LineKind::Command,
        }
    }

    /// Called before each line.
    pub(super) fn prepare(&mut self, kind: LineKind, database: u8) {
        self.kind = kind;
        self.target.database = database;
    }

    /// `typed` is the text of `last` in the line.
    fn offer(&self, before: &[Word], last: &Word, typed: &str) -> Vec<Pair> {
        let expected = expected(&self.grammar, before, typed.starts_with('-'));
        let needs_dashes = match expected {
            Expected::Words(words) => return offer_words(words, typed),
            Expected::Command => return offer_commands(typed),
            Expected::Key { needs_dashes } => needs_dashes,
            Expected::Prefix => false,
        };
        let insert = |key: &[u8], word: String| {
            let is_dashed = needs_dashes && key.starts_with(b"-");
            vec![pair(if is_dashed {
                format!("-- {word}")
            } else {
                word
            })]
        };
        match keys::find(&self.target, &last.bytes) {
            Ok(KeyMatches::Nothing) => Vec::new(),
            Ok(KeyMatches::One(key)) => insert(&key, words::quote(&key) + " "),
            Ok(KeyMatches::Longer(start)) => insert(&start, words::quote_unfinished(&start)),
            Ok(KeyMatches::Several { names, has_more }) => {
                let names = names.iter().map(|name| words::quote(name));
                let names = names.map(|name| cut(&name, LISTED_COLUMNS_MAX));
                list(names.chain(has_more.then(|| "(more)".into())), typed)
            }
            Err(failure) => {
                let reason = words::printable(format!("(no keys: {failure})").as_bytes());
                // The editor lists only two or more.
                list([cut(&reason, 4 * LISTED_COLUMNS_MAX), String::new()], typed)
            }
        }
    }
}

impl Completer for Completion {
    type Candidate = Pair;

    fn complete(
        &self,
        line: &str,
        cursor: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<Pair>)> {
        let line = line.get(..cursor).unwrap_or(line);
        // A paste may hold several lines.
        let start = line.rfind('\n').map_or(0, |at| at + 1);
        let line = &line[start..];
        Ok(match words::split_unfinished(line.as_bytes()) {
            Ok((before, last)) if self.kind == LineKind::Command => {
                let typed = line.get(last.start..).unwrap_or_default();
                (start + last.start, self.offer(&before, &last, typed))
            }
            _ => (cursor, Vec::new()),
        })
    }
}

impl rustyline::hint::Hinter for Completion {
    type Hint = String;
}
impl rustyline::highlight::Highlighter for Completion {}
impl rustyline::validate::Validator for Completion {}
impl rustyline::Helper for Completion {}

/// Follows the words before the cursor through the grammar.
fn expected(grammar: &Command, before: &[Word], is_dashed: bool) -> Expected {
    let (mut command, mut is_top) = (grammar, true);
    let (mut open_flag, mut positionals, mut has_dashes) = (None, 0, false);
    for word in before {
        let word = String::from_utf8_lossy(&word.bytes);
        if open_flag.take().is_some() || is_top && matches!(&*word, "kelp" | "help") {
            continue;
        }
        let below = command.find_subcommand(&*word).filter(|_| positionals == 0);
        if word == "--" && !has_dashes {
            has_dashes = true;
        } else if word.starts_with('-') && !has_dashes {
            open_flag = flag(command, &word).filter(|flag| flag.get_action().takes_values());
        } else if let Some(below) = below {
            (command, is_top) = (below, false);
        } else {
            positionals += 1;
        }
    }
    let name = command.get_name();
    let key_count = usize::from(dashes::COMMANDS.contains(&name)) + usize::from(name == "scan");
    let words: Vec<String> = match open_flag {
        Some(flag) if flag.get_long() == Some("prefix") => return Expected::Prefix,
        Some(flag) => {
            let values = flag.get_possible_values().into_iter();
            values.map(|value| value.get_name().to_owned()).collect()
        }
        None if is_dashed && !has_dashes => flags(command).collect(),
        None if positionals < key_count => {
            let needs_dashes = !has_dashes;
            return Expected::Key { needs_dashes };
        }
        None if matches!(before, [first] if is_top && redis::starts_with_key(&first.bytes)) => {
            let needs_dashes = false;
            return Expected::Key { needs_dashes };
        }
        None if positionals > 0 => Vec::new(),
        None if is_top => return Expected::Command,
        None => {
            let names = command.get_subcommands().map(Command::get_name);
            let names = names.filter(|name| *name != "help");
            names.map(str::to_owned).collect()
        }
    };
    Expected::Words(words)
}

fn flag<'a>(command: &'a Command, word: &str) -> Option<&'a Arg> {
    command.get_arguments().find(|flag| {
        let long = flag.get_long().map(|long| format!("--{long}"));
        let short = flag.get_short().map(|short| format!("-{short}"));
        [long, short].into_iter().flatten().any(|own| own == word)
    })
}

fn flags(command: &Command) -> impl Iterator<Item = String> {
    command.get_arguments().filter_map(|flag| {
        let long = flag.get_long()?;
        let is_fixed =
            flag.get_help_heading() == Some("Connection") && !LINE_OPTIONS.contains(&long);
        (!is_fixed && !flag.is_hide_set() && long != "version").then(|| format!("--{long}"))
    })
}

/// The shell's own commands. Redis has hundreds, so those come only if none of these fits.
fn offer_commands(typed: &str) -> Vec<Pair> {
    let own = commands::names().chain(commands::OWN).map(str::to_owned);
    let own = offer_words(own.collect(), typed);
    if !own.is_empty() {
        return own;
    }
    let names = redis::names().chain(["select", "info"]);
    let names = if typed.starts_with(char::is_uppercase) {
        names.map(str::to_uppercase).collect()
    } else {
        names.map(str::to_owned).collect()
    };
    offer_words(names, typed)
}

/// The editor inserts what all replacements have in common.
fn offer_words(mut words: Vec<String>, typed: &str) -> Vec<Pair> {
    words.retain(|word| word.starts_with(typed));
    words.sort();
    words.dedup();
    words.into_iter().map(|word| pair(word + " ")).collect()
}

/// A list that leaves the line as it is: the common start of quoted keys may end within an escape.
fn list(names: impl IntoIterator<Item = String>, typed: &str) -> Vec<Pair> {
    let listed = names.into_iter().map(|display| Pair {
        display,
        replacement: typed.to_owned(),
    });
    listed.collect()
}

fn pair(replacement: String) -> Pair {
    Pair {
        display: replacement.trim_end().to_owned(),
        replacement,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_grammar_decides_what_is_completed() {
        let mut grammar = crate::command();
        grammar.build();
        let found = |line: &str| {
            let (before, last) = words::split_unfinished(line.as_bytes()).unwrap();
            let typed = &line[last.start..];
            match expected(&grammar, &before, typed.starts_with('-')) {
                Expected::Words(words) => {
                    let pairs = offer_words(words, typed).into_iter();
                    pairs.map(|pair| pair.replacement).collect()
                }
                Expected::Command => {
                    let pairs = offer_commands(typed).into_iter();
                    pairs.map(|pair| pair.replacement).collect()
                }
                other => format!("{other:?}"),
            }
        };
        for (line, expected) in [
            ("s", "scan shard slowlog status "),
            ("help ex", "exit expire export "),
            ("kelp member ", "add list promote remove "),
            (
                "put k v --",
                "--consistency --database --help --output --timeout --ttl ",
            ),
            ("get k -o ", "json raw table "),
            ("put --ttl 5s ", "Key { needs_dashes: true }"),
            ("get -- -", "Key { needs_dashes: false }"),
            ("scan a ", "Key { needs_dashes: true }"),
            ("watch --prefix a", "Key { needs_dashes: true }"),
            ("scan --prefix a", "Prefix"),
            ("put k ", ""),
            ("put k --ttl ", ""),
            ("nonsense ", ""),
            ("hgeta", "hgetall "),
            ("XIN", "XINFO "),
            ("SEL", "SELECT "),
            ("HGETALL ", "Key { needs_dashes: false }"),
            ("HGETALL k ", ""),
        ] {
            assert_eq!(found(line), expected, "{line}");
        }
    }
}
