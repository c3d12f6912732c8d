use std::process::Command;

use super::*;
use crate::command::output;
use crate::repository;

const OLD: &str = "
    pub mod model {
        #[derive(Clone)]
        pub struct Key { pub bytes: Vec<u8> }
        pub struct Id(pub u8);
        pub struct Handle { count: u8 }
        pub enum Closed { A, B { size: u8 } }
        #[non_exhaustive]
        pub enum Open { A }
        pub trait Store { fn get(&self, key: &Key) -> Option<Id>; }
        impl Key { pub const fn new(bytes: Vec<u8>) -> Self { Self { bytes } } }
        impl Handle { #[doc(hidden)] pub fn internal() {} }
        pub fn find(name: impl AsRef<str>) -> Option<Key> { None }
        #[doc(hidden)]
        pub struct Secret;
    }
    pub use model::Key;
    pub use std::time::Duration;
";

/// Describes the crate `outer`, which may use the crate `inner`.
fn describe(outer: &str, inner: &str) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name);
    let rustdoc = repository::root().unwrap();
    let rustdoc = rustdoc.join("scripts/checks/support/rustdoc-json");
    let run = |program: &Path, source: &str, arguments: &[&str], out: &str| {
        let mut command = Command::new(program);
        command.arg(path(source)).arg("--out-dir").arg(path(out));
        command.args(["--edition=2024", "--crate-type=lib", "-L"]);
        output(command.arg(folder.path()).args(arguments)).unwrap();
    };
    std::fs::write(path("outer.rs"), outer).unwrap();
    std::fs::write(path("inner.rs"), inner).unwrap();
    run(Path::new("rustc"), "inner.rs", &["--emit=metadata"], "");
    run(&rustdoc, "inner.rs", &[], "json");
    run(&rustdoc, "outer.rs", &["--extern=inner"], "json");
    folder
}

/// The first line of each break between [`OLD`] and these crates.
fn breaks(outer: &str, inner: &str) -> Vec<String> {
    let [old, new] = [describe(OLD, ""), describe(outer, inner)];
    let (_, breaks) = compare(&old.path().join("json"), &new.path().join("json")).unwrap();
    let first_line = |text: &String| text.lines().next().unwrap().to_owned();
    breaks.iter().map(first_line).collect()
}

fn edited(edits: &[(&str, &str)]) -> String {
    edits.iter().fold(OLD.to_owned(), |source, (old, new)| {
        assert!(source.contains(old), "{old}");
        source.replace(old, new)
    })
}

#[test]
fn items_may_move_behind_re_exports_and_gain_members() {
    let inner = edited(&[
        ("pub mod model", "#[doc(hidden)] pub mod moved"),
        ("pub use model::Key", "pub use moved::Key"),
        ("Key", "Renamed"),
        ("name:", "text:"),
        ("Open { A }", "Open { A, B }"),
        ("count: u8", "count: u8, pub more: u8"),
        ("Option<Id>;", "Option<Id>; fn more(&self) {}"),
        ("pub fn internal() {}", "pub fn other() {}"),
        ("Secret", "Other"),
    ]);
    let outer = "
        pub mod model { pub use inner::moved::{Renamed as Key, *}; }
        pub use inner::{Duration, Renamed as Key};";
    assert_eq!(breaks(outer, &inner), [""; 0]);
}

#[test]
fn removals_changes_and_breaking_additions_in_another_crate_are_found() {
    let inner = edited(&[
        ("#[derive(Clone)]", ""),
        ("pub const fn", "pub fn"),
        ("Id(pub u8)", "Id(pub u8, u8)"),
        ("count: u8", "count: std::rc::Rc<u8>"),
        ("A, B { size: u8 }", "A, B { size: u16, more: u8 }, C"),
        ("Option<Id>;", "Option<Id>; fn more(&self);"),
        ("-> Option<Key>", "-> Option<Id>"),
    ]);
    let outer = "pub use inner::model; pub struct Key;";
    let expected = [
        "removed: impl core::Clone for outer::Key",
        "removed: impl core::Send for outer::model::Handle",
        "removed: impl core::Sync for outer::model::Handle",
        "removed: outer::Duration",
        "changed: outer::Key as exhaustive",
        "removed: outer::Key.bytes",
        "removed: outer::Key::new",
        "removed: outer::Key::new as const fn",
        "changed: outer::model::Closed as exhaustive",
        "changed: outer::model::Closed::B as exhaustive",
        "changed: outer::model::Closed::B.size",
        "removed: outer::model::Id as exhaustive",
        "changed: outer::model::Key",
        "removed: outer::model::Key::new as const fn",
        "changed: outer::model::Store requires",
        "changed: outer::model::Store::get",
        "changed: outer::model::find",
    ];
    assert_eq!(breaks(outer, &inner), expected);
}
