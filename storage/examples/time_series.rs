//! Measurements by sensor and time: written in order, read by window, and dropped when they are old.
//!
//! The key is the sensor and the time, so one sensor's measurements lie beside each other. Measurements are seldom read and
//! never changed, which is what size-tiered compaction is for: it writes each of them fewer times.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use std::error::Error;
use std::ops::Bound;

use kelp_storage::{
    CompactionStyle, Database, DatabaseOptions, Direction, Durability, KeyspaceOptions, Seams,
    WriteBatch, WriteOptions,
};

const HOUR: u64 = 3600;

fn key(sensor: u16, second: u64) -> Vec<u8> {
    [&sensor.to_be_bytes()[..], &second.to_be_bytes()].concat()
}

fn main() -> Result<(), Box<dyn Error>> {
    let directory = tempfile::tempdir()?;
    let database = Database::open(
        directory.path(),
        DatabaseOptions::default(),
        Seams::system()?,
    )?;
    let options = KeyspaceOptions {
        compaction: CompactionStyle::SizeTiered,
        ..KeyspaceOptions::default()
    };
    let measurements = database.keyspace_with("measurements", options)?;

    // A day, a batch a minute. What is lost in a power failure is measured again.
    let quick = WriteOptions::new(Durability::Os);
    for minute in 0..24 * 60 {
        let mut batch = WriteBatch::new();
        for sensor in 0..10 {
            let degrees = 20.0 + f64::from(sensor) / 10.0;
            batch.put(key(sensor, minute * 60), degrees.to_be_bytes().to_vec());
        }
        measurements.write_with(batch, quick)?;
    }

    // Read one sensor from 10:00 to 11:00. The view does not see later writes.
    let view = measurements.view();
    let window = (
        Bound::Included(key(7, 10 * HOUR).into()),
        Bound::Excluded(key(7, 11 * HOUR).into()),
    );
    let mut degrees = Vec::new();
    for entry in view.range(window, Direction::Forward) {
        let (_, value) = entry?;
        degrees.push(f64::from_be_bytes(value[..].try_into()?));
    }
    let warmest = degrees.iter().copied().fold(f64::MIN, f64::max);
    println!("{} measurements, up to {warmest} degrees", degrees.len());
    assert_eq!(degrees.len(), 60);

    // Delete the first twelve hours, with one range tombstone per sensor.
    let mut batch = WriteBatch::new();
    for sensor in 0..10 {
        batch.delete_range(key(sensor, 0), key(sensor, 12 * HOUR));
    }
    measurements.write_with(batch, quick)?;
    let left = measurements.view().prefix(b"", Direction::Forward).count();
    println!("{left} measurements are left");
    assert_eq!(left, 10 * 12 * 60);
    Ok(())
}

#[test]
fn old_measurements_are_deleted_and_windows_are_complete() {
    main().unwrap();
}
