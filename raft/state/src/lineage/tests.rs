use kelp_storage::DatabaseId;
use kelp_storage::raft::{EntryTerm, LogPosition};

use super::*;
use crate::model::{LogIndex, NodeId, ReplicatedTime};
use crate::shard::FIRST_SHARD;
use crate::state::AppliedRecord;
use crate::testing::golden;

const CLUSTER: ClusterId = ClusterId::new([1; 16]);

/// `directories` has node ids with the bytes of their directories, and `record` a number and a time.
fn position(revision: u64, directories: &[(u16, u8)], record: Option<(u64, u64)>) -> Position {
    let directory = |&(node, id): &(u16, u8)| (NodeId::new(node), DatabaseId::from_bytes([id; 16]));
    Position {
        directories: directories.iter().map(directory).collect(),
        newest_audit_record: record.map(|(number, time)| AuditRecord {
            number,
            time,
            node: NodeId::new(1),
            user: "admin".to_owned(),
            source: String::new(),
            command: "backup".to_owned(),
        }),
        ..Position::new(CLUSTER, FIRST_SHARD, Revision::new(revision))
    }
}

fn lineage() -> Lineage {
    let mut lineage = Lineage::from(position(50, &[(1, 1), (101, 2)], Some((7, 1_000))));
    lineage.add_chain(Revision::new(40), ChainHash::new(4));
    lineage
}

#[test]
fn only_shared_evidence_makes_a_past_likely() {
    let relate = |directories, record| lineage().relate(&position(30, directories, record));
    assert_eq!(relate(&[(101, 2)], None), Relation::Likely);
    assert_eq!(relate(&[(5, 9)], Some((7, 1_000))), Relation::Likely);
    assert_eq!(relate(&[(1, 1)], Some((3, 0))), Relation::Likely);

    let other = Relation::Other;
    assert_eq!(relate(&[], None), other(Divergence::NoEvidence));
    assert_eq!(relate(&[(5, 9)], None), other(Divergence::NoEvidence));
    assert_eq!(relate(&[], Some((3, 0))), other(Divergence::NoEvidence));
    assert_eq!(
        relate(&[(1, 1), (101, 9)], Some((7, 1_000))),
        other(Divergence::Directories)
    );
    for undone in [(7, 999), (8, 1_000)] {
        assert_eq!(relate(&[(1, 1)], Some(undone)), other(Divergence::Entries));
    }
}

#[test]
fn a_chain_hash_decides() {
    let relate = |revision, chain| {
        lineage().relate(&Position {
            chain: Some(ChainHash::new(chain)),
            ..position(revision, &[(1, 1)], Some((7, 1_000)))
        })
    };
    assert_eq!(relate(40, 4), Relation::Past);
    assert_eq!(relate(40, 5), Relation::Other(Divergence::Entries));
    assert_eq!(relate(39, 4), Relation::Likely);
    assert_eq!(relate(51, 4), Relation::Ahead(Revision::new(50)));
}

#[test]
fn another_cluster_or_shard_is_no_past() {
    let own = position(30, &[(1, 1)], None);
    let (cluster, shard) = (ClusterId::new([2; 16]), GroupId::new(1));
    assert_eq!(
        lineage().relate(&Position {
            cluster,
            ..own.clone()
        }),
        Relation::Other(Divergence::Cluster(CLUSTER))
    );
    assert_eq!(
        lineage().relate(&Position { shard, ..own }),
        Relation::Other(Divergence::Shard(FIRST_SHARD))
    );
}

fn epoch(id: u8, first: u64, last: u64) -> Epoch {
    Epoch {
        id: [id; 16],
        first: Revision::new(first),
        last: Revision::new(last),
    }
}

fn applied() -> AppliedRecord {
    let (index, term) = (LogIndex::new(3), EntryTerm { term: 2, leader: 1 });
    AppliedRecord {
        position: LogPosition { index, term },
        time: ReplicatedTime::default(),
    }
}

#[test]
fn an_epoch_proves_a_past_up_to_its_own_end() {
    let mut own = lineage();
    own.epochs = [epoch(1, 10, 20), epoch(2, 25, 50)]
        .map(|own| (own.first, own))
        .into();
    let relate = |own: &Lineage, revision, epoch| {
        own.relate(&Position {
            epoch,
            applied: Some(applied()),
            ..position(revision, &[(1, 1)], None)
        })
    };
    let forked = Relation::Other(Divergence::Entries);
    assert_eq!(relate(&own, 15, Some(epoch(1, 10, 15))), Relation::Past);
    assert_eq!(relate(&own, 22, Some(epoch(1, 10, 20))), Relation::Likely);
    assert_eq!(relate(&own, 22, Some(epoch(1, 10, 22))), forked);
    assert_eq!(relate(&own, 30, Some(epoch(3, 25, 30))), forked);
    assert_eq!(relate(&own, 30, None), forked, "it was not upgraded");
    assert_eq!(relate(&own, 5, None), Relation::Likely);
    assert_eq!(relate(&own, 5, Some(epoch(9, 1, 5))), Relation::Likely);
    own.has_all_epochs = true;
    assert_eq!(relate(&own, 5, Some(epoch(9, 1, 5))), forked);
}

#[test]
fn a_position_has_its_golden_bytes() {
    let full = Position {
        applied: Some(applied()),
        chain: Some(ChainHash::new(4)),
        epoch: Some(epoch(1, 10, 30)),
        ..position(30, &[(1, 1), (101, 2)], Some((7, 1_000)))
    };
    golden::check("position.bin", &full.encode());
    for position in [full, position(0, &[], None)] {
        let bytes = position.encode();
        assert!((0..bytes.len()).all(|end| Position::decode(&bytes[..end]).is_err()));
        assert_eq!(Position::decode(&bytes), Ok(position));
    }
}
