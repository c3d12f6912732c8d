//! Reads a small XML document into a tree, without regard to namespaces.
//!
//! Stores agree on the names of elements but not on the namespace: Google has its own, and others
//! have none. A document that is cut short is refused.

use xmlparser::{ElementEnd, Token, Tokenizer};

/// The deepest reply has four levels. The limit bounds the recursion that drops a tree.
const DEPTH_MAX: usize = 16;

#[derive(Default)]
pub(super) struct Element<'a> {
    name: &'a str,
    text: String,
    children: Vec<Element<'a>>,
}

impl<'a> Element<'a> {
    /// `None` unless `document` is complete, and its root has the name `root`.
    pub(super) fn parse(document: &'a str, root: &str) -> Option<Self> {
        let mut open: Vec<Self> = Vec::new();
        // A server sends white space while it completes an upload.
        for token in Tokenizer::from(document.trim_start()) {
            match token.ok()? {
                Token::ElementStart { .. } if open.len() == DEPTH_MAX => return None,
                Token::ElementStart { local, .. } => open.push(Self {
                    name: local.as_str(),
                    ..Self::default()
                }),
                Token::Text { text } => unescape(text.as_str(), &mut open.last_mut()?.text)?,
                Token::Cdata { text, .. } => open.last_mut()?.text.push_str(text.as_str()),
                Token::ElementEnd { end, .. } => {
                    let closed = match end {
                        ElementEnd::Open => continue,
                        ElementEnd::Empty => open.pop(),
                        ElementEnd::Close(_, name) => {
                            open.pop().filter(|own| own.name == name.as_str())
                        }
                    }?;
                    match open.last_mut() {
                        Some(parent) => parent.children.push(closed),
                        None => return (closed.name == root).then_some(closed),
                    }
                }
                _ => {}
            }
        }
        None
    }

    pub(super) fn children(&self, name: &'static str) -> impl Iterator<Item = &Self> {
        self.children.iter().filter(move |own| own.name == name)
    }

    pub(super) fn child(&self, name: &'static str) -> Option<&Self> {
        self.children(name).next()
    }

    /// The text of the first child with this name, unless it is empty.
    pub(super) fn text_of(&self, name: &'static str) -> Option<&str> {
        Some(self.child(name)?.text.as_str()).filter(|text| !text.is_empty())
    }
}

/// Appends `text` with its references replaced. `None` if one is invalid.
fn unescape(text: &str, plain: &mut String) -> Option<()> {
    let mut pieces = text.split('&');
    plain.push_str(pieces.next()?);
    for piece in pieces {
        let (reference, rest) = piece.split_once(';')?;
        plain.push(match reference {
            "amp" => '&',
            "lt" => '<',
            "gt" => '>',
            "quot" => '"',
            "apos" => '\'',
            _ => char::from_u32(match reference.strip_prefix("#x") {
                Some(digits) => u32::from_str_radix(digits, 16).ok()?,
                None => reference.strip_prefix('#')?.parse().ok()?,
            })?,
        });
        plain.push_str(rest);
    }
    Some(())
}
