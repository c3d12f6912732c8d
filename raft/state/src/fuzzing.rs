//! The fuzzing entry point for private decoders, which must not panic.

use kelp_redis::Rules;

use crate::access::{ACCESS, AccessCommand, AccessTable, AuditRecord};
use crate::lineage::Position;
use crate::shard::{Codec, PublishCount, ShardCommand, ShardState, SlotRule};
use crate::state::{EpochRow, StateKey, decode_directory, decode_machine, decode_revision_base};

/// Decodes the records of the state that only this crate reads.
pub fn state_records(bytes: &[u8]) {
    let _ = decode_directory(bytes);
    let _ = decode_revision_base(bytes);
    let _ = decode_machine(bytes);
    let _ = AuditRecord::decode(bytes);
    let _ = EpochRow::decode(&StateKey::Epoch { number: 0 }.encode(), bytes);
    if let Ok(position) = Position::decode(bytes) {
        assert_eq!(Position::decode(&position.encode()), Ok(position));
    }
    if let Ok(rule) = SlotRule::decode(bytes) {
        assert_eq!(rule.encode(), bytes);
    }
    if let Ok(count) = PublishCount::decode(bytes) {
        assert_eq!(count.encode(), bytes);
    }
    if let Ok(state) = ShardState::decode(bytes) {
        let served = state.served();
        assert!(served.first <= served.end && served.end <= served.paused_end);
    }
    if let Ok(command) = ShardCommand::decode(bytes) {
        assert_eq!(ShardCommand::decode(&command.encode()), Ok(command));
    }
    let _ = AccessTable::default().read_row(&[&[ACCESS, 0], bytes].concat(), &[1]);
    for kind in 0..4 {
        let _ = AccessTable::default().read_row(&[ACCESS, kind], bytes);
    }
    if let Ok(command) = AccessCommand::decode(bytes) {
        assert_eq!(
            AccessCommand::decode(&command.encode()).as_ref(),
            Ok(&command)
        );
        let mut table = AccessTable::default();
        if table.check(&command.change, 0, Rules::NEWEST).is_ok() {
            table.change(command.change, 0, Rules::NEWEST);
        }
    }
}
