//! Measurements by sensor and time: written in order, read by window, and kept for twelve hours.
//!
//! The key is the sensor and the time, so the measurements of a sensor are adjacent. Retention is
//! one range removal per sensor, however many measurements it removes. Measurements are rarely read
//! and never changed, which suits size-tiered compaction: it rewrites each of them less often.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use std::error::Error;
use std::ops::Range;
use std::time::Duration;

use kelp_storage::{CompactionStyle, Database, Durability, Keyspace, KeyspaceOptions, WriteBatch};

const SENSORS: Range<u16> = 0..10;
const MINUTE: u64 = 60;
const HOUR: u64 = 60 * MINUTE;
const RETENTION: u64 = 12 * HOUR;

/// Both numbers are big-endian, so that the keys sort by sensor and then by time.
fn key(sensor: u16, second: u64) -> Vec<u8> {
    [&sensor.to_be_bytes()[..], &second.to_be_bytes()].concat()
}

fn measure(measurements: &Keyspace, now: u64) -> kelp_storage::Result<()> {
    let mut batch = WriteBatch::new();
    for sensor in SENSORS {
        let degrees = 20.0 + f64::from(sensor) / 10.0;
        batch.insert(key(sensor, now), degrees.to_be_bytes());
    }
    measurements.write(batch).map(drop)
}

fn remove_old(measurements: &Keyspace, now: u64) -> kelp_storage::Result<()> {
    let mut batch = WriteBatch::new();
    for sensor in SENSORS {
        batch.remove_range(key(sensor, 0)..key(sensor, now.saturating_sub(RETENTION)));
    }
    measurements.write(batch).map(drop)
}

fn main() -> Result<(), Box<dyn Error>> {
    let directory = tempfile::tempdir()?;
    let options = KeyspaceOptions {
        compaction: CompactionStyle::SizeTiered,
        ..KeyspaceOptions::default()
    };
    // A power failure may lose the measurements of the last second.
    let soon = Durability::Interval(Duration::from_secs(1));
    let database = Database::builder(&directory).durability(soon).open()?;
    let measurements = database.keyspace_with("measurements", options)?;

    for hour in 0..24 {
        for minute in 0..60 {
            measure(&measurements, hour * HOUR + minute * MINUTE)?;
        }
        remove_old(&measurements, (hour + 1) * HOUR)?;
    }
    assert_eq!(measurements.len()?, SENSORS.len() * 12 * 60);

    // Sensor 7 from 20:00 to 21:00.
    let window = measurements.range(key(7, 20 * HOUR)..key(7, 21 * HOUR));
    let mut degrees = Vec::new();
    for value in window.values() {
        degrees.push(f64::from_be_bytes(value?[..].try_into()?));
    }
    let warmest = degrees.iter().copied().fold(f64::MIN, f64::max);
    println!("{} measurements, up to {warmest} degrees", degrees.len());
    assert_eq!(degrees.len(), 60);

    // Its oldest and its newest measurement. Nothing between them is read.
    let mut keys = measurements.prefix(7_u16.to_be_bytes()).keys();
    assert_eq!(keys.next().transpose()?, Some(key(7, 12 * HOUR).into()));
    let newest = key(7, 24 * HOUR - MINUTE);
    assert_eq!(keys.next_back().transpose()?, Some(newest.into()));
    Ok(())
}

#[test]
fn old_measurements_are_deleted_and_windows_are_complete() {
    main().unwrap();
}
