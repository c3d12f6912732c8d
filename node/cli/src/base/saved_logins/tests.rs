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

/// Why the golden login does not apply to its second endpoint and `other`.
fn obstacle(other: &str, user: Option<&str>, needs_password: bool) -> Option<String> {
    let endpoints = ["10.0.0.2:4800", other].map(str::to_owned);
    let login = golden().find(&endpoints).unwrap();
    login.obstacle(&endpoints, user, needs_password)
}

#[test]
fn a_login_is_used_only_if_it_was_saved_for_every_endpoint() {
    assert_eq!(obstacle("10.0.0.1:4800", None, true), None);
    assert_eq!(obstacle("10.0.0.2:4800", Some("ann"), true), None);
    let reason = obstacle("10.0.0.3:4800", None, true).unwrap();
    let remedy = "10.0.0.3:4800: run `kelp login --ca /etc/kelp/ca.crt --user ann`";
    assert!(reason.contains(remedy), "{reason}");
    assert!(golden().find(&["10.0.0.3:4800".to_owned()]).is_none());
}

#[test]
fn another_user_or_password_needs_the_ca_again() {
    for (user, needs_password, cause) in [("bob", true, "than ann"), ("ann", false, "own password")]
    {
        let reason = obstacle("10.0.0.1:4800", Some(user), needs_password).unwrap();
        assert!(reason.contains(cause), "{reason}");
        assert!(reason.ends_with("give --ca /etc/kelp/ca.crt"), "{reason}");
    }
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
