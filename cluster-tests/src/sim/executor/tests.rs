use std::path::Path;

use kelp_seams::blocking;
use kelp_state::NodeId;
use kelp_storage::seams::Vfs;

use super::*;
use crate::sim::Trace;
use crate::sim::clock::WorldClock;
use crate::sim::disk::DiskSpeed;
use crate::sim::machine::Machine;

/// A sync always takes this long.
const SYNC: Duration = Duration::from_millis(30);

#[test]
fn blocking_work_completes_only_once_its_syncs_are_durable() {
    let world = WorldClock::new();
    let disk = SimDisk::new(
        NodeId::new(1),
        SimRng::new(1),
        Trace::hashed(),
        Arc::new(world.clone()),
    );
    let directory = Path::new("/data");
    disk.create_dir_all(directory).unwrap();
    let path = directory.join("file");
    let file = disk.create(&path).unwrap();
    disk.sync_dir(directory).unwrap();
    disk.set_speed(DiskSpeed {
        sync: (SYNC, SYNC),
        ..DiskSpeed::INSTANT
    });
    let mut machine = Machine::new(&world, 0);
    let clock = Arc::clone(machine.clock());
    let executor = SimExecutor::new(
        machine.handle().clone(),
        clock,
        disk.clone(),
        SimRng::new(1),
    );
    let (sender, completed) = std::sync::mpsc::channel();
    let work = blocking(&executor, move || {
        file.write_at(b"promised", 0).unwrap();
        file.sync_all().unwrap();
    });
    machine.spawn(async move { sender.send(work.await).unwrap() });
    let step = Duration::from_millis(1);
    let mut millis = 0;
    while completed.try_recv().is_err() {
        millis += 1;
        assert!(millis < 100, "it never ends");
        world.advance(step);
        machine.advance(step);
    }
    assert!(millis >= 30, "notified after {millis} ms");
    let left = disk.power_cut();
    let file = left.open(&path).unwrap();
    assert_eq!(file.len().unwrap(), 8);
}
