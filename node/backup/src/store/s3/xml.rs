//! Finds the elements of an XML reply, without regard to namespaces.
//!
//! Stores agree on the names of elements but not on the namespace: Google has its own, and others
//! have none.

use roxmltree::{Document, Node, ParsingOptions};

/// Replies have next to no attributes, and the parser compares each with all others of its element.
const ATTRIBUTES_MAX: u32 = 64;

/// Enough for a declaration on each element of a listing.
const NAMESPACES_MAX: u32 = 1 << 16;

/// `None` unless `reply` is complete, and its root has the name `root`.
pub(super) fn parse<'a>(reply: &'a str, root: &str) -> Option<Document<'a>> {
    let options = ParsingOptions {
        attributes_limit: ATTRIBUTES_MAX,
        namespaces_limit: NAMESPACES_MAX,
        ..ParsingOptions::default()
    };
    // A server sends white space while it completes an upload.
    let document = Document::parse_with_options(reply.trim_start(), options).ok()?;
    (document.root_element().tag_name().name() == root).then_some(document)
}

pub(super) fn child<'a, 'b>(parent: Node<'a, 'b>, name: &str) -> Option<Node<'a, 'b>> {
    parent.children().find(|own| own.has_tag_name(name))
}

/// The text of the first child with this name, unless it is empty.
pub(super) fn text_of<'a>(parent: Node<'a, '_>, name: &str) -> Option<&'a str> {
    child(parent, name)?.text().filter(|text| !text.is_empty())
}
