//! Stanzas become one canonical line per package.

use super::*;

#[test]
fn lines_are_in_the_order_of_names_and_escaped() {
    let index = b"Package: b\nTag: x,\n y\\z\n\n\nPackage: a\nSize: 1\tkB\xff";
    assert_eq!(
        records(index).unwrap().concat(),
        "a\tPackage: a\\nSize: 1\\tkB\\xff\nb\tPackage: b\\nTag: x,\\n y\\\\z\n"
    );
}

#[test]
fn the_last_version_of_a_package_stays() {
    let found = records(b"Package: a\nVersion: 1\n\nPackage: a\nVersion: 2\n");
    assert_eq!(found.unwrap(), ["a\tPackage: a\\nVersion: 2\n"]);
}

#[test]
fn an_invalid_index_is_rejected_with_its_stanza() {
    for (index, expected) in [
        ("", "no stanza on standard input"),
        ("Package: a\n\nSize: 1\n", "stanza 2 names no package"),
        ("Package: \n\n", "stanza 1 names no package"),
    ] {
        assert_eq!(records(index.as_bytes()).unwrap_err().to_string(), expected);
    }
}
