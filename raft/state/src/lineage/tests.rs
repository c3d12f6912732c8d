use super::*;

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
