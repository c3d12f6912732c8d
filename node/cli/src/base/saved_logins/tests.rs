//! The file of `kelp login`: its golden form, its mode, and the endpoints that a login is used for.

use proptest::prelude::*;

use super::*;

const GOLDEN: &str = include_str!("testdata/logins.json");

fn golden() -> SavedLogins {
    SavedLogins::decode(GOLDEN.as_bytes()).unwrap()
}

#[test]
fn the_golden_file_is_read_and_written() {
    assert_eq!(golden().encode().unwrap(), GOLDEN);
}

#[test]
fn a_login_is_used_only_if_it_was_saved_for_every_endpoint() {
    let is_used = |endpoints: [&str; 2]| golden().find(&endpoints.map(str::to_owned)).is_some();
    assert!(is_used(["10.0.0.2:4800", "10.0.0.1:4800"]));
    assert!(is_used(["10.0.0.2:4800", "10.0.0.2:4800"]));
    assert!(!is_used(["10.0.0.2:4800", "10.0.0.3:4800"]));
}

#[test]
fn a_newer_or_damaged_file_is_refused_without_quoting_it() {
    let problem = |text: String| SavedLogins::decode(text.as_bytes()).err().unwrap();
    assert!(problem(GOLDEN.replace(": 1,", ": 2,")).contains("format version 2"));
    let moved = GOLDEN.replace(": 1,", ": \"an example\",");
    assert_eq!(problem(moved), "damaged in line 2");
}

#[test]
fn the_file_is_private_and_is_removed_with_its_last_login() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("kelp/logins.json");
    golden().write(&path).unwrap();
    let mut logins = SavedLogins::read(&path).unwrap();
    assert!(files::is_private(&path).unwrap());
    assert!(logins.remove(&["10.0.0.1:4800".to_owned()]));
    logins.write(&path).unwrap();
    assert!(!files::exists(&path));
}

proptest! {
    #[test]
    fn a_changed_byte_never_panics(at in 0..GOLDEN.len(), byte: u8) {
        let mut bytes = GOLDEN.as_bytes().to_vec();
        bytes[at] = byte;
        drop(SavedLogins::decode(&bytes));
    }
}
