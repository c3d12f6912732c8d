//! Which source of a login wins, and password files as people save them.

use kelp_command::files;
use proptest::prelude::*;

use super::*;

fn merged(
    user: Option<&str>,
    has_certificate_flag: bool,
    variables: &[(&str, &str)],
) -> Result<Option<(String, String)>, Failure> {
    let environment = |name: &str| {
        let found = variables.iter().find(|(own, _)| *own == name);
        found.map(|(_, value)| (*value).to_owned())
    };
    let user = user.map(str::to_owned);
    let login =
        LoginOptions::merge(user, None, has_certificate_flag, &environment)?.resolve(None)?;
    Ok(login.map(|login| (login.user, login.password)))
}

#[test]
fn flags_win_over_the_environment() {
    let variables = [("KELP_USER", "ann"), ("KELP_PASSWORD", "secret")];
    let of = |user: &str| Ok(Some((user.to_owned(), "secret".to_owned())));
    assert_eq!(merged(None, false, &variables), of("ann"));
    assert_eq!(merged(Some("bob"), true, &variables), of("bob"));
    assert_eq!(merged(None, true, &variables), Ok(None));
}

#[test]
fn a_password_without_a_user_and_two_passwords_are_refused() {
    let password = ("KELP_PASSWORD", "secret");
    let message = |user, variables| merged(user, false, variables).unwrap_err().message;
    let (one, two) = ([password], [password, ("KELP_PASSWORD_FILE", "f")]);
    assert!(message(None, &one).contains("needs a user"));
    assert!(message(Some(""), &one).contains("needs a user"));
    assert!(message(Some("ann"), &two).contains("not both"));
}

#[test]
fn standard_input_and_the_prompt_are_named_as_origins() {
    let origin = |file: Option<&str>| {
        let options =
            LoginOptions::merge(Some("ann".into()), file.map(Into::into), false, &|_| None);
        options.unwrap().origin(false)
    };
    assert_eq!(origin(Some("-")), "standard input (--password-file)");
    assert_eq!(origin(None), "the prompt");
}

#[test]
fn a_password_file_is_read_as_editors_save_it() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("password");
    let read = |bytes: &[u8]| {
        files::write_atomically(&path, bytes).unwrap();
        read_password(&path).map_err(|failure| failure.message)
    };
    for saved in [
        &b" a b"[..],
        b" a b\n\n",
        b"\xef\xbb\xbf a b\r\n",
        b"\xff\xfe \0a\0 \0b\0\r\0\n\0",
    ] {
        assert_eq!(read(saved).as_deref(), Ok(" a b"));
    }
    assert!(read(b"\n").unwrap_err().ends_with("is empty"));
    assert!(read(b"a\nb\n").unwrap_err().ends_with("has several"));
    assert!(read(&[b'a'; 5_000]).unwrap_err().contains("larger than"));
}

proptest! {
    #[test]
    fn any_line_is_its_own_password(line in "[^\r\n]+", ending in "(\r?\n)?") {
        prop_assert_eq!(password_of(format!("{line}{ending}").as_bytes()), Ok(line));
    }
}
