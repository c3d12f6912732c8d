use super::*;
use crate::base::system;
use crate::database::tests::shorthand::ENOSPC;
use crate::disk::testing::{disk, path_of};

fn read_all(vfs: &dyn Vfs, path: &Path) -> Vec<u8> {
    let file = vfs.open(path).unwrap();
    let bytes = read_small(&*file, usize::MAX).unwrap();
    assert_eq!(long(bytes.len()), file.len().unwrap());
    bytes
}

/// Checks the behaviour that both file systems must share.
fn check_semantics(vfs: &dyn Vfs, root: &Path) {
    let directory = root.join("a/b");
    vfs.create_dir_all(&directory).unwrap();
    vfs.create_dir_all(&directory).unwrap();
    let path = directory.join("one");
    let file = vfs.create(&path).unwrap();
    let again = vfs.create(&path).err().unwrap();
    assert_eq!(again.kind(), io::ErrorKind::AlreadyExists);
    file.write_at(b"hello", 3).unwrap();
    assert_eq!(read_all(vfs, &path), b"\0\0\0hello");
    file.allocate(20).unwrap();
    file.allocate(10).unwrap();
    assert_eq!(file.len().unwrap(), 20);
    file.set_len(5).unwrap();
    file.set_len(7).unwrap();
    file.sync_data().unwrap();
    assert_eq!(read_all(vfs, &path), b"\0\0\0he\0\0");
    let other = directory.join("two");
    vfs.rename(&path, &other).unwrap();
    vfs.sync_dir(&directory).unwrap();
    assert!(!vfs.exists(&path).unwrap());
    assert!(vfs.exists(&other).unwrap());
    assert_eq!(vfs.list(&directory).unwrap(), ["two"]);
    let renamed = vfs.open(&path).err().unwrap();
    assert_eq!(renamed.kind(), io::ErrorKind::NotFound);
    vfs.remove(&other).unwrap();
    let byte = read_up_to(&*file, 3, 1).unwrap();
    assert_eq!(byte, b"h", "an open file outlives its name");
    let lock = vfs.lock(&directory.join("LOCK")).unwrap();
    let second = vfs.lock(&directory.join("LOCK"));
    assert_eq!(second.err().unwrap().kind(), io::ErrorKind::WouldBlock);
    drop(lock);
    drop(vfs.lock(&directory.join("LOCK")).unwrap());
    assert!(vfs.free_space(&directory).unwrap() > 0);
}

#[test]
fn real_and_memory_files_behave_alike() {
    let directory = tempfile::tempdir().unwrap();
    check_semantics(&RealFs, directory.path());
    check_semantics(&MemFs::new(), Path::new("/"));
    check_semantics(&FaultFs::new(Arc::new(MemFs::new())), Path::new("/"));
}

#[test]
fn rules_choose_by_operation_name_and_count() {
    let vfs = FaultFs::new(Arc::new(disk()));
    let wal = vfs.create(&path_of("000001.wal")).unwrap();
    let other = vfs.create(&path_of("other")).unwrap();
    vfs.add(FaultRule {
        operation: Some(FaultOperation::Write),
        name: Some("*.wal".to_owned()),
        skip: 1,
        count: 1,
        fault: Fault::ShortWrite {
            bytes: 2,
            errno: ENOSPC,
        },
    });
    other.write_at(b"abc", 0).unwrap();
    wal.write_at(b"abc", 0).unwrap();
    let error = wal.write_at(b"xyz", 0).unwrap_err();
    assert_eq!(error.raw_os_error(), Some(ENOSPC));
    assert_eq!(read_all(&vfs, &path_of("000001.wal")), b"xyc");
    wal.write_at(b"xyz", 0).unwrap();
}

#[test]
#[expect(clippy::disallowed_methods, reason = "looks at what the seam made")]
fn real_files_and_directories_are_for_their_user_alone() {
    use std::os::unix::fs::PermissionsExt;
    let root = tempfile::tempdir().unwrap();
    let directory = root.path().join("a/b");
    RealFs.create_dir_all(&directory).unwrap();
    RealFs.create(&directory.join("file")).unwrap();
    RealFs.lock(&directory.join("LOCK")).unwrap();
    let mode = |name: &str| {
        let found = std::fs::metadata(root.path().join(name)).unwrap();
        found.permissions().mode() & 0o777
    };
    let modes = ["a", "a/b", "a/b/file", "a/b/LOCK"].map(mode);
    assert_eq!(modes, [0o700, 0o700, 0o600, 0o600]);
}

#[test]
fn a_new_volume_is_empty_although_it_has_a_folder_for_lost_files() {
    let volume = tempfile::tempdir().unwrap();
    RealFs
        .create_dir_all(&volume.path().join("lost+found"))
        .unwrap();
    assert_eq!(RealFs.list(volume.path()).unwrap(), [] as [String; 0]);
    let inside = volume.path().join("below");
    RealFs.create_dir_all(&inside).unwrap();
    drop(RealFs.create(&inside.join("lost+found")).unwrap());
    let names = RealFs.list(&inside).unwrap();
    assert_eq!(names, ["lost+found"], "a file of that name is a user's");
}

#[test]
fn disk_space_is_reserved_by_writing_where_the_system_cannot_do_it() {
    let mut file = tempfile::tempfile().unwrap();
    io::Write::write_all(&mut file, b"kept").unwrap();
    let length = (1 << 20) + 5;
    real::fill(&file, length).unwrap();
    real::fill(&file, 3).unwrap();
    let found = file.metadata().unwrap();
    assert_eq!(found.len(), length);
    assert!(std::os::unix::fs::MetadataExt::blocks(&found) * 512 >= length);
    let mut begin = [1; 8];
    std::os::unix::fs::FileExt::read_exact_at(&file, &mut begin, 0).unwrap();
    assert_eq!(&begin, b"kept\0\0\0\0");
}

#[test]
#[cfg(target_os = "linux")]
fn a_file_system_without_a_length_is_not_a_full_one() {
    let free = RealFs.free_space(Path::new("/proc"));
    assert_eq!(free.unwrap_err().kind(), io::ErrorKind::Unsupported);
}

#[test]
fn preparing_for_syncs_keeps_the_data_and_the_length() {
    let directory = tempfile::tempdir().unwrap();
    let file = RealFs.create(&directory.path().join("log")).unwrap();
    file.allocate(10_000).unwrap();
    file.expect_small_writes(10_000);
    file.write_at(b"data", 4_092).unwrap();
    file.expect_syncs(4_096..1 << 20).unwrap();
    file.expect_syncs(20_000..30_000).unwrap();
    let mut read = [1; 5];
    file.read_at(&mut read, 4_092).unwrap();
    assert_eq!((&read, file.len().unwrap()), (b"data\0", 10_000));
}

#[test]
fn a_real_file_is_read_from_the_page_cache_where_the_system_can() {
    let named = tempfile::NamedTempFile::new().unwrap();
    let file = RealFs.open(named.path()).unwrap();
    file.write_at(b"hello", 0).unwrap();
    let mut out = [0; 3];
    let is_supported = system::can_read_without_waiting()
        && system::read_without_waiting(named.as_file(), &mut out, 0).is_ok();
    assert!(!file.read_cached(&mut out, 3), "the file ends before");
    assert_eq!(file.read_cached(&mut out, 1), is_supported);
    assert!(!is_supported || out == *b"ell");
}
