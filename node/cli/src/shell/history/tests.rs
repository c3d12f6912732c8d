//! The history is private and bounded, and holds no password.

use proptest::prelude::*;

use super::*;

#[test]
fn a_line_that_may_hold_a_password_is_not_kept() {
    for (line, is_valid, keep) in [
        ("put a 1", true, Retention::File),
        ("user add ann --role read", true, Retention::File),
        ("import redis://cache:6379", true, Retention::File),
        ("hunter2", false, Retention::Memory),
        ("put a \x1b", true, Retention::Memory),
        (" put a 1", true, Retention::Nowhere),
        ("import redis://ann:hunter2@cache", true, Retention::Nowhere),
        (
            "user set ann --rules 'on >hunter2'",
            true,
            Retention::Nowhere,
        ),
        (
            r"user set ann --rules \x3ehunter2",
            true,
            Retention::Nowhere,
        ),
        ("put db:Password hunter2", true, Retention::Nowhere),
        ("user add ann hunter2", false, Retention::Nowhere),
        ("AUTH hunter2", false, Retention::Nowhere),
        ("kelp login ann hunter2", false, Retention::Nowhere),
    ] {
        assert_eq!(Retention::of(line, is_valid), keep, "{line}");
    }
    assert_eq!(Retention::of(&"a".repeat(5_000), true), Retention::Memory);
}

#[test]
fn two_shells_append_to_one_private_file() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("kelp/history");
    let [first, second] = [(); 2].map(|()| History::open(&path).unwrap().0);
    let lines = ["put \"a b\" 'é'", "use 1", r"get a\x00"];
    for (history, line) in [&first, &second, &first].into_iter().zip(lines) {
        history.add(line).unwrap();
    }
    assert!(files::is_private(&path).unwrap());
    kelp_server::golden::check("shell_history.txt", &files::read(&path, 1_000).unwrap());
    assert_eq!(History::open(&path).unwrap().1, lines);
}

#[test]
fn a_full_file_keeps_its_newest_lines() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("history");
    let (history, _) = History::open(&path).unwrap();
    let line = |number: usize| format!("put {number} {}", "v".repeat(4_000));
    for number in 0..200 {
        history.add(&line(number)).unwrap();
        assert!(files::length(&path).unwrap() <= FILE_BYTES_MAX + 4_096);
    }
    let (_, lines) = History::open(&path).unwrap();
    assert!(lines.ends_with(&(150..200).map(line).collect::<Vec<_>>()));
    assert!(files::is_private(&path).unwrap());
    let many = format!("{HEADER}{}last\n\x1b[2J\n", "old\n".repeat(2 * LINES_MAX));
    let lines = decode(many.as_bytes()).unwrap();
    assert_eq!((lines.len(), &*lines[LINES_MAX - 1]), (LINES_MAX, "last"));
}

#[test]
fn another_file_or_one_that_others_can_read_is_refused() {
    use std::os::unix::fs::PermissionsExt;
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("notes");
    let problem = || History::open(&path).err().unwrap().message;
    files::write_privately(&path, b"my notes\n").unwrap();
    assert!(problem().contains("not a history file"));
    let public = std::fs::Permissions::from_mode(0o644);
    files::open(&path).unwrap().set_permissions(public).unwrap();
    assert!(problem().contains("chmod 600"));
}

proptest! {
    #[test]
    fn any_lines_are_read(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        check_any(&bytes);
    }
}
