use kelp_storage::testing::MemFs;

use super::*;
use crate::golden;

const DATABASE: DatabaseId = DatabaseId::from_bytes([7; 16]);

fn known(boot: u64) -> Known {
    let last = LogPosition {
        index: LogIndex::new(40),
        term: EntryTerm { term: 5, leader: 2 },
    };
    let position = |last| DiskPosition {
        boot: Boot::new(boot),
        last,
    };
    BTreeMap::from([
        (NodeId::new(2), position(Some(last))),
        (NodeId::new(3), position(None)),
    ])
}

fn open(disk: &MemFs) -> (PeersFile, Known) {
    PeersFile::open(Arc::new(disk.clone()), Path::new("/data"), DATABASE)
}

fn disk() -> MemFs {
    let disk = MemFs::new();
    disk.create_dir_all(Path::new("/data")).unwrap();
    disk
}

#[test]
fn a_slot_keeps_its_bytes_and_reads_back() {
    let slot = encode(6, DATABASE, &known(3));
    golden::check("peers_slot.bin", &slot);
    assert_eq!(decode(&slot, DATABASE), Some((6, known(3))));
    let other = DatabaseId::from_bytes([8; 16]);
    assert_eq!(decode(&slot, other), None, "of another directory");
}

#[test]
fn what_was_stored_is_there_after_a_power_cut() {
    let disk = disk();
    let (mut file, first) = open(&disk);
    assert_eq!(first, Known::new());
    for boot in 1..5 {
        file.store(&known(boot)).unwrap();
        let crashed = disk.crash_clone(&kelp_seams::SeededRng::new(boot));
        assert_eq!(open(&crashed).1, known(boot));
    }
    let (mut file, found) = open(&disk);
    assert_eq!(found, known(4));
    file.store(&known(5)).unwrap();
    assert_eq!(open(&disk).1, known(5), "it goes on behind what it found");
}

#[test]
fn a_damaged_slot_leaves_the_one_before() {
    let disk = disk();
    let (mut file, _) = open(&disk);
    file.store(&known(1)).unwrap();
    file.store(&known(2)).unwrap();
    let flip = |bytes: &mut Vec<u8>| bytes[100] ^= 1;
    disk.corrupt(Path::new("/data/PEERS"), flip).unwrap();
    assert_eq!(open(&disk).1, known(1), "sequence 2 is in the first slot");
}

#[test]
fn more_nodes_than_fit_are_not_remembered() {
    let nodes = (1..=100).map(|node| (NodeId::new(node), DiskPosition::default()));
    let slot = encode(1, DATABASE, &nodes.collect());
    let (_, found) = decode(&slot, DATABASE).unwrap();
    assert_eq!(found.len(), NODES_MAX);
}

proptest::proptest! {
    #[test]
    fn arbitrary_slots_never_panic(bytes: Vec<u8>) {
        read_any_slot(&bytes);
        // A valid header lets the decoder reach the entries.
        let mut slot = encode(3, DATABASE, &Known::new());
        slot.truncate(HEADER_BYTES);
        slot[6] = 9;
        slot.extend_from_slice(&bytes);
        read_any_slot(&slot);
    }
}
