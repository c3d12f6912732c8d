//! Finds the paths that a Rust file names, outside of its tests.
//!
//! A path is made absolute and written like a file's: `crate::b::C` below `a/src` is `a/src/b/C`.
//! One that starts with neither `crate` nor `super` is taken to be in the module that names it.

use std::path::{Path, PathBuf};

use proc_macro2::{Delimiter, Group, TokenStream, TokenTree};

use super::rules::is_test;

/// The paths of one file, with their lines. Each member of a grouped import counts on its own.
pub(super) fn named_in(file: &Path, text: &str) -> Vec<(usize, PathBuf)> {
    let is_product = file.extension().is_some_and(|it| it == "rs") && !is_test(file);
    let root = file.ancestors().find(|folder| folder.ends_with("src"));
    let Some(root) = root.filter(|_| is_product) else {
        return Vec::new();
    };
    let mut reader = Reader {
        root,
        named: Vec::new(),
    };
    // The compiler reports a file that is not Rust.
    reader.code(&module_of(file), text.parse().unwrap_or_default());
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
    root: &'a Path,
    named: Vec<(usize, PathBuf)>,
}

impl Reader<'_> {
    /// Reads a file, or what stands between two brackets.
    fn code(&mut self, module: &Path, code: TokenStream) {
        use TokenTree::{Group, Ident};

        let tokens = Vec::from_iter(code);
        let mut rest = tokens.as_slice();
        loop {
            rest = match rest {
                [] => return,
                [hash, Group(attribute), item @ ..]
                    if is_sign(hash, '#') && is_for_tests(attribute) =>
                {
                    after_item(item)
                }
                [Ident(word), Ident(name), Group(body), after @ ..] if word == "mod" => {
                    self.code(&module.join(name.to_string()), body.stream());
                    after
                }
                [Ident(word), import @ ..] if word == "use" => self.path(module.into(), import),
                [Ident(_), after @ ..] if after_colons(after).is_some() => {
                    self.path(module.into(), rest)
                }
                [Group(group), after @ ..] => {
                    self.code(module, group.stream());
                    after
                }
                [_, after @ ..] => after,
            };
        }
    }

    /// Reads the rest of a path that begins with `path`, and returns the tokens after it.
    fn path<'t>(&mut self, mut path: PathBuf, tokens: &'t [TokenTree]) -> &'t [TokenTree] {
        let [first, rest @ ..] = tokens else {
            return tokens;
        };
        if let TokenTree::Group(members) = first {
            for member in Vec::from_iter(members.stream()).split(|token| is_sign(token, ',')) {
                self.path(path.clone(), member);
            }
            return rest;
        }
        match first.to_string().as_str() {
            "crate" => self.root.clone_into(&mut path),
            "super" => _ = path.pop(),
            "self" => {}
            name => path.push(name),
        }
        if let Some(rest) = after_colons(rest) {
            return self.path(path, rest);
        }
        self.named.push((first.span().start().line, path));
        rest
    }
}

fn is_for_tests(attribute: &Group) -> bool {
    attribute.to_string().replace(' ', "") == "[cfg(test)]"
}

/// Skips an item, a field or a statement. It ends with the first line that ends like one.
fn after_item(tokens: &[TokenTree]) -> &[TokenTree] {
    let last = tokens.array_windows().position(|[token, next]| {
        let is_block = matches!(token, TokenTree::Group(it) if it.delimiter() == Delimiter::Brace);
        let ends_line = token.span().end().line < next.span().start().line;
        ends_line && (is_block || is_sign(token, ';') || is_sign(token, ','))
    });
    last.map_or(&[], |last| &tokens[last + 1..])
}

/// What follows a leading `::`.
fn after_colons(tokens: &[TokenTree]) -> Option<&[TokenTree]> {
    let (colons, rest) = tokens.split_at_checked(2)?;
    colons.iter().all(|it| is_sign(it, ':')).then_some(rest)
}

fn is_sign(token: &TokenTree, sign: char) -> bool {
    matches!(token, TokenTree::Punct(punct) if punct.as_char() == sign)
}
