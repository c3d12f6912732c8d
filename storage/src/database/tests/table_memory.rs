//! The limit on the filters and indexes of tables.

use super::*;
use crate::tables::catalog::KeyspaceOptions;

#[test]
fn filters_and_indexes_stay_within_their_limit_also_after_a_restart() {
    const BYTES_MAX: usize = 24 << 10;
    let peak = |bytes_max| {
        let (stage, mut peak) = (Stage::on(&MemFs::new()), 0);
        for start in [0, 18_000_u32] {
            let options = DatabaseOptions {
                memtable_bytes: 4 << 20,
                table_bytes: 4 << 20,
                level_base_bytes: 16 << 20,
                ..DatabaseOptions::for_tests()
            };
            let seams = stage.seams.clone();
            let database =
                Database::open_with_table_memory(directory(), options, seams, bytes_max).unwrap();
            let keyspace = database
                .keyspace_with("test", KeyspaceOptions::unlogged())
                .unwrap();
            for number in start..start + 18_000 {
                keyspace.insert(number.to_be_bytes(), [7; 400]).unwrap();
                if number % 3_000 == 2_999 {
                    stage.flush(&keyspace);
                    peak = peak.max(database.metrics().table_memory_bytes);
                }
            }
            for number in (0..40_000_u32).step_by(97) {
                let found = keyspace.get(number.to_be_bytes()).unwrap();
                assert_eq!(found.is_some(), number < start + 18_000);
            }
            peak = peak.max(database.metrics().table_memory_bytes);
            database.close().unwrap();
        }
        peak
    };
    let [limited, unlimited] = [BYTES_MAX, usize::MAX].map(peak);
    assert!(limited <= BYTES_MAX, "{limited}");
    assert!(unlimited > 2 * BYTES_MAX, "{unlimited}");
}
