use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::base::codec::with_checksum;
use crate::log::wal::record::tests::vote;

prop_compose! {
    fn slot()(
        (sequence, boot) in (0..=slot::COUNT_MAX, 0..=slot::COUNT_MAX),
        database in any::<[u8; 16]>().prop_map(DatabaseId::from_bytes),
        wal_file in any::<u64>().prop_map(FileNumber::new),
        wal_synced in any::<u64>(),
        votes in vec((any::<u32>().prop_map(LogNumber::new), vote()), 0..=VOTES_MAX),
    ) -> Slot {
        Slot { sequence, boot, database, wal_file, wal_synced, votes }
    }
}

proptest! {
    #[test]
    fn slots_survive_encoding(slot in slot()) {
        let bytes = slot.encode();
        prop_assert_eq!(bytes.len(), SLOT_BYTES);
        prop_assert_eq!(Slot::decode(&bytes), Ok(slot));
    }

    #[test]
    fn arbitrary_slots_never_panic(bytes in vec(any::<u8>(), 0..200)) {
        let _ = Slot::decode(&bytes);
        // A valid checksum lets the decoder reach the fields.
        let mut whole = b"KHRD\x01\x00".to_vec();
        whole.extend_from_slice(&bytes);
        whole.resize(SLOT_BYTES - 4, 7);
        let _ = Slot::decode(&with_checksum(whole));
    }
}

#[test]
fn a_count_near_overflow_is_damage() {
    for counts in [(slot::COUNT_MAX + 1, 0), (0, slot::COUNT_MAX + 1)] {
        let mut slot = Slot::empty(DatabaseId::from_bytes([7; 16]));
        (slot.sequence, slot.boot) = counts;
        assert_eq!(Slot::decode(&slot.encode()), Err(FormatFault::Damaged));
    }
}
