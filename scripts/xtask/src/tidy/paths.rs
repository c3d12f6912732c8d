//! Finds the paths that a Rust file names, outside of its tests.
//!
//! A path is made absolute and written like a file's: `crate::b::C` below `a/src` is `a/src/b/C`.
//! One that starts with neither `crate` nor `super` is taken to be in the module that names it.

use std::path::{Path, PathBuf};

use super::lexer;
use super::rules::is_test;

/// The paths of one file, with their lines. Each member of a grouped import counts on its own.
pub(super) fn named_in(file: &Path, text: &str) -> Vec<(usize, PathBuf)> {
    let is_product = file.extension().is_some_and(|it| it == "rs") && !is_test(file);
    let root = file.ancestors().find(|folder| folder.ends_with("src"));
    let Some(root) = root.filter(|_| is_product) else {
        return Vec::new();
    };
    let lines = lexer::lines(text);
    let mut reader = Reader {
        tokens: &tokens(&lines),
        root,
        module: module_of(file),
        named: Vec::new(),
    };
    reader.block();
    reader.named
}

/// The module that a file defines.
pub(super) fn module_of(file: &Path) -> PathBuf {
    let mut module = file.with_extension("");
    if ["src/lib", "src/main", "mod"]
        .iter()
        .any(|end| module.ends_with(end))
    {
        module.pop();
    }
    module
}

struct Reader<'a> {
    /// Those that are not read yet, with their lines.
    tokens: &'a [(usize, &'a str)],
    root: &'a Path,
    module: PathBuf,
    named: Vec<(usize, PathBuf)>,
}

impl<'a> Reader<'a> {
    /// Reads up to the brace that closes the current block.
    fn block(&mut self) {
        loop {
            let token = self.peek(0);
            match token {
                "" | "}" => return self.skip(1),
                "{" => {
                    self.skip(1);
                    self.block();
                }
                "mod" if self.peek(2) == "{" => {
                    self.module.push(self.peek(1));
                    self.skip(3);
                    self.block();
                    self.module.pop();
                }
                "use" => {
                    self.skip(1);
                    self.import(self.module.clone());
                }
                _ if is_name(token) && self.peek(1) == "::" => {
                    let found = self.path(self.module.clone());
                    self.named.push(found);
                }
                _ => self.skip(1),
            }
        }
    }

    fn import(&mut self, start: PathBuf) {
        let (line, path) = self.path(start);
        if self.take("{") {
            while self.peek(0) != "}" {
                self.import(path.clone());
                if !self.take(",") {
                    break;
                }
            }
            return self.skip(1);
        }
        if self.take("as") {
            self.skip(1);
        }
        self.named.push((line, path));
    }

    fn path(&mut self, mut path: PathBuf) -> (usize, PathBuf) {
        let line = self.tokens.first().map_or(0, |(line, _)| *line);
        loop {
            match self.peek(0) {
                "crate" => self.root.clone_into(&mut path),
                "super" => _ = path.pop(),
                "self" => {}
                name if is_name(name) || name == "*" => path.push(name),
                _ => break,
            }
            self.skip(1);
            if !self.take("::") {
                break;
            }
        }
        (line, path)
    }

    /// Empty after the end.
    fn peek(&self, ahead: usize) -> &'a str {
        self.tokens.get(ahead).map_or("", |(_, token)| token)
    }

    fn take(&mut self, token: &str) -> bool {
        let is_next = self.peek(0) == token;
        self.skip(usize::from(is_next));
        is_next
    }

    fn skip(&mut self, count: usize) {
        self.tokens = self.tokens.get(count..).unwrap_or_default();
    }
}

/// The words and signs of the code, without the items that only tests have.
fn tokens(lines: &[lexer::Line]) -> Vec<(usize, &str)> {
    let mut tokens = Vec::new();
    let (mut is_test_item, mut depth) = (false, 0);
    for (index, line) in lines.iter().enumerate() {
        let mut rest = line.code.trim();
        is_test_item |= rest.contains("#[cfg(test)]");
        if is_test_item {
            depth += rest.matches(['{', '(']).count();
            depth = depth.saturating_sub(rest.matches(['}', ')']).count());
            is_test_item = depth > 0 || !rest.ends_with([';', '}', ',']);
            continue;
        }
        while let Some(first) = rest.chars().next() {
            let length = match rest.find(|next| !is_of_name(next)) {
                Some(0) if rest.starts_with("::") || rest.starts_with("->") => 2,
                Some(0) => first.len_utf8(),
                end => end.unwrap_or(rest.len()),
            };
            tokens.push((index + 1, &rest[..length]));
            rest = rest[length..].trim_start();
        }
    }
    tokens
}

fn is_name(token: &str) -> bool {
    token.starts_with(is_of_name)
}

fn is_of_name(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}
