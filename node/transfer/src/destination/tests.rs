//! Writing preserves the target's type, links and mode.

use std::io::Read;
use std::os::unix::fs::{FileTypeExt, symlink};

use super::*;

fn folder() -> (tempfile::TempDir, PathBuf) {
    let folder = tempfile::tempdir().unwrap();
    let path = fs::canonicalize(folder.path()).unwrap();
    (folder, path)
}

fn write(path: &Path, text: &[u8]) {
    let destination = Destination::open(OutputPath::of(path).unwrap(), false).unwrap();
    destination.writer().write_all(text).unwrap();
    if let Destination::File(staged) = &destination {
        staged.complete().unwrap();
    }
}

#[test]
fn a_file_is_replaced_when_all_of_it_is_there_and_keeps_its_mode() {
    let (_folder, path) = folder();
    let file = path.join("x.tsv");
    fs::write(&file, "old").unwrap();
    fs::set_permissions(&file, PermissionsExt::from_mode(0o640)).unwrap();
    let destination = Destination::open(OutputPath::of(&file).unwrap(), false).unwrap();
    destination.writer().write_all(b"new").unwrap();
    assert_eq!(fs::read(&file).unwrap(), b"old");
    let Destination::File(staged) = destination else {
        panic!("a file is staged");
    };
    let part = fs::metadata(staged.part()).unwrap();
    assert_eq!(part.mode() & 0o777, 0o640, "the part is as private");
    staged.complete().unwrap();
    assert_eq!(fs::read(&file).unwrap(), b"new");
    assert_eq!(fs::metadata(&file).unwrap().mode() & 0o777, 0o640);
    assert!(!StagedFile::part_of(&file).exists());
}

#[test]
fn a_new_file_is_private_also_after_an_older_part() {
    let (_folder, path) = folder();
    fs::write(path.join("b.part"), "old").unwrap();
    fs::set_permissions(path.join("b.part"), PermissionsExt::from_mode(0o644)).unwrap();
    for file in ["a", "b"].map(|name| path.join(name)) {
        write(&file, b"secret");
        assert_eq!(fs::metadata(&file).unwrap().mode() & 0o777, 0o600);
    }
}

#[test]
fn a_rewound_file_keeps_what_it_has_resumed() {
    let (_folder, path) = folder();
    for (resumes, expected) in [(true, "old, new"), (false, "new")] {
        fs::write(path.join("x.part"), "old, ").unwrap();
        let staged = StagedFile::open(path.join("x"), resumes).unwrap();
        (&staged.output).write_all(b"failed").unwrap();
        staged.rewind().unwrap();
        (&staged.output).write_all(b"new").unwrap();
        assert_eq!(fs::read_to_string(staged.part()).unwrap(), expected);
    }
}

#[test]
fn links_lead_to_the_file_and_stay() {
    let (_folder, path) = folder();
    fs::create_dir(path.join("data")).unwrap();
    symlink("data/x", path.join("first")).unwrap();
    symlink(path.join("first"), path.join("second")).unwrap();
    for text in ["new", "newer"] {
        write(&path.join("second"), text.as_bytes());
        assert_eq!(fs::read_to_string(path.join("data/x")).unwrap(), text);
    }
    assert!(path.join("first").is_symlink() && path.join("second").is_symlink());
    symlink("a", path.join("b")).unwrap();
    symlink("b", path.join("a")).unwrap();
    assert!(
        OutputPath::of(&path.join("a")).is_err(),
        "a circle has no end"
    );
}

#[test]
fn a_file_with_two_names_keeps_both() {
    let (_folder, path) = folder();
    let (one, other) = (path.join("one"), path.join("other"));
    fs::write(&one, "a longer text than before").unwrap();
    fs::hard_link(&one, &other).unwrap();
    write(&one, b"new");
    assert_eq!(fs::read(&other).unwrap(), b"new");
    write(&one, b"longer again");
    assert_eq!(fs::read(&other).unwrap(), b"longer again");
    assert!(!StagedFile::part_of(&one).exists());
}

#[test]
fn a_file_in_a_folder_that_is_closed_gets_its_contents_from_elsewhere() {
    let (_folder, path) = folder();
    let file = path.join("x");
    fs::write(&file, "a longer text than before").unwrap();
    let staged = StagedFile::open_elsewhere(file.clone()).unwrap();
    (&staged.output).write_all(b"new").unwrap();
    staged.complete().unwrap();
    assert_eq!(fs::read(&file).unwrap(), b"new");
    assert!(!staged.part().exists() && !staged.is_beside());
}

#[test]
fn a_named_pipe_stays_one_and_its_reader_gets_everything() {
    let (_folder, path) = folder();
    let pipe = path.join("pipe");
    let made = std::process::Command::new("mkfifo").arg(&pipe).status();
    assert!(made.unwrap().success());
    // Opening a pipe for both reading and writing does not block.
    let both = OpenOptions::new().read(true).write(true).open(&pipe);
    let mut reader = both.unwrap();
    write(&pipe, b"line\n");
    let mut text = [0; 5];
    reader.read_exact(&mut text).unwrap();
    assert_eq!(&text, b"line\n");
    assert!(fs::metadata(&pipe).unwrap().file_type().is_fifo());
}

#[test]
fn descriptors_are_found_by_their_names() {
    for name in [
        "/dev/stdout",
        "/dev/fd/1",
        #[cfg(target_os = "linux")]
        "/proc/self/fd/1",
    ] {
        assert_eq!(
            OutputPath::of(Path::new(name)).unwrap(),
            OutputPath::StandardOutput
        );
    }
    let (_folder, path) = folder();
    let file = File::create(path.join("x")).unwrap();
    (&file).write_all(b"first\n").unwrap();
    let name = format!("/dev/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&file));
    write(Path::new(&name), b"second\n");
    assert_eq!(fs::read(path.join("x")).unwrap(), b"first\nsecond\n");
}

#[test]
fn a_directory_is_refused() {
    let (_folder, path) = folder();
    for path in [path.as_path(), Path::new("/"), Path::new("..")] {
        let error = OutputPath::of(path).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::IsADirectory);
    }
}
