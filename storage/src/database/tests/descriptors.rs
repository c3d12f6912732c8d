//! File descriptors are few, and may run out for a moment.

use super::*;

const EMFILE: i32 = 24;

#[test]
fn writes_go_on_after_a_moment_without_descriptors() {
    let kinds = [KeyspaceKind::Lsm, KeyspaceKind::Tree, KeyspaceKind::Hash];
    // A sync of a directory opens it.
    let opening = [
        (FaultOperation::Create, None),
        (FaultOperation::Open, None),
        (FaultOperation::Sync, Some("data".to_owned())),
    ];
    let mut refusals = 0;
    for (kind, start) in kinds
        .into_iter()
        .flat_map(|kind| (0..40).map(move |at| (kind, at)))
    {
        let fixture = Site::new().with_keyspace("test", kind.into());
        let durable = fixture.with_durability(Durability::Always);
        for number in 0..60_u32 {
            for (operation, name) in opening.iter().filter(|_| number == start) {
                fixture.faults.add(FaultRule {
                    name: name.clone(),
                    count: 2,
                    ..FaultRule::once(Some(*operation), 0, Fault::Errno(EMFILE))
                });
            }
            let keyspace = [&durable, &fixture.keyspace][usize::from(start % 2 == 0)];
            while let Err(error) = keyspace.insert(number.to_be_bytes(), [7; 700]) {
                assert!(matches!(error, StorageError::Io(_)), "{error}");
                refusals += 1;
            }
            fixture.run();
            while !fixture.has_room() {
                fixture.stage.pass(Duration::from_secs(5));
            }
        }
        fixture.faults.clear();
        assert_eq!(fixture.reopened().len().unwrap(), 60);
    }
    assert!(refusals > 0);
}

#[test]
#[cfg(target_os = "linux")]
#[expect(clippy::disallowed_methods, reason = "it counts the descriptors")]
fn a_log_in_many_files_is_read_with_few_descriptors() {
    let folder = tempfile::tempdir().unwrap();
    let options = DatabaseOptions::for_tests();
    let open = || Database::open(folder.path(), options.clone(), stage::real_seams()).unwrap();
    for index in 0..100 {
        open().log_of(0).append_one(index, "payload");
    }
    let database = open();
    assert_eq!(entries(&database.log_of(0)).len(), 100);
    let descriptors = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
    let targets = descriptors.filter_map(|link| std::fs::read_link(link.path()).ok());
    let count = targets
        .filter(|path| path.starts_with(folder.path()))
        .count();
    assert!((1..70).contains(&count), "{count}");
}
