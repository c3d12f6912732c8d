//! Effects and replies of single commands.

use super::*;

#[test]
fn first_announced_directory_of_a_node_is_its_own_for_ever() {
    let announce = |byte| announce(byte).command(0);
    let mut replica = Replica::new();
    let known = |replica: &Replica, node| {
        let node = NodeId::new(node);
        replica.view().directory_of(node).unwrap()
    };
    let refused = status(ReplyStatus::Forbidden);
    let commands = [announce(7), announce(7), announce(8)];
    let expected = [done(0, 0), done(0, 1), refused.clone()];
    assert_eq!(replica.execute(&commands), expected);
    assert_eq!(replica.execute(&[announce(8)]), [refused]);
    assert_eq!(known(&replica, 1), Some(DatabaseId::from_bytes([7; 16])));
    assert_eq!(known(&replica, 2), None, "each node has its own");

    let mut short = announce(7);
    short.body.truncate(15);
    assert_eq!(replica.execute(&[short]), [status(ReplyStatus::Malformed)]);
}

#[test]
fn delete_of_an_absent_key_writes_nothing() {
    let mut replica = Replica::new();
    replica.execute(&[put(b"a", b"1")]);
    let before = replica.keyspace.view().sequence();
    replica.execute(&[delete(b"b"), delete(b"c")]);
    let after = replica.keyspace.view().sequence();
    let bookkeeping = 4; // applied, result, progress, chain
    assert_eq!(after.get() - before.get(), bookkeeping);
}

#[test]
fn largest_key_and_value_are_kept_and_larger_ones_refused() {
    let mut replica = Replica::new();
    let key = vec![0xFF; KEY_BYTES_MAX];
    let large = vec![1; VALUE_BYTES_MAX];
    assert_eq!(replica.execute(&[put(&key, &large)]), [done(0, 0)]);
    assert_eq!(replica.record(&key).value.len(), VALUE_BYTES_MAX);

    let too_large = vec![1; VALUE_BYTES_MAX + 1];
    let refused = replica.execute(&[put(b"a", &too_large)]);
    assert_eq!(refused, [status(ReplyStatus::ValueTooLarge)]);
    let too_long = vec![1; KEY_BYTES_MAX + 1];
    let mut long_put = put(b"a", b"");
    let key_bytes = u16::try_from(too_long.len()).unwrap().to_be_bytes();
    long_put.body = Bytes::from([&key_bytes[..], &too_long].concat());
    let commands = [long_put, delete(&too_long), put(b"", b"x"), delete(b"")];
    let expected = [
        status(ReplyStatus::KeyTooLong),
        status(ReplyStatus::KeyTooLong),
        status(ReplyStatus::KeyEmpty),
        status(ReplyStatus::KeyEmpty),
    ];
    assert_eq!(replica.execute(&commands), expected);
    assert_eq!(replica.value(b"a"), None);
}

#[test]
fn limits_of_the_state_replace_the_defaults() {
    let mut replica = Replica::new();
    let limits = Limits {
        key_bytes_max: 2,
        value_bytes_max: 3,
    };
    replica.write(&StateKey::Meta(MetaKey::Limits), limits.encode());
    let commands = [
        put(b"ab", b"123"),
        put(b"abc", b""),
        put(b"a", b"1234"),
        delete(b"abc"),
    ];
    let expected = [
        done(0, 0),
        status(ReplyStatus::KeyTooLong),
        status(ReplyStatus::ValueTooLarge),
        status(ReplyStatus::KeyTooLong),
    ];
    assert_eq!(replica.execute(&commands), expected);
}

#[test]
fn bad_opcodes_flags_and_bodies_are_refused_and_other_commands_run() {
    let mut replica = Replica::new();
    let changed = |change: fn(&mut Command)| {
        let mut command = put(b"a", b"1");
        change(&mut command);
        command
    };
    let reserved = changed(|command| command.opcode = CommandOpcode::RENAME);
    let unknown = changed(|command| command.opcode = CommandOpcode::new(0xFF));
    let flagged = changed(|command| command.flags = 0x40);
    let bad = changed(|command| command.body = Bytes::from_static(&[0xFF]));
    let expected = [
        status(ReplyStatus::UnknownOpcode),
        status(ReplyStatus::UnknownOpcode),
        status(ReplyStatus::UnknownFlags),
        status(ReplyStatus::Malformed),
        done(0, 4),
    ];
    let commands = [reserved, unknown, flagged, bad, put(b"b", b"1")];
    assert_eq!(replica.execute(&commands), expected);
    assert_eq!(replica.value(b"a"), None);
}

#[test]
fn commands_that_cannot_be_read_are_refused_up_to_the_promised_count() {
    let mut replica = Replica::new();
    let mut broken = sub_batch(id(1, 1, 1), 0, &[put(b"a", b"1"), put(b"b", b"2")]);
    let mut bytes = broken.commands.to_vec();
    bytes.extend_from_slice(&[0xFF; 20]);
    broken.commands = Bytes::from(bytes);
    broken.command_count = 4;
    let malformed = status(ReplyStatus::Malformed);
    let expected = vec![done(0, 0), done(0, 1), malformed.clone(), malformed];
    assert_eq!(replica.send(broken), SubBatchOutcome::Executed(expected));
}

#[test]
fn deadline_hides_a_record_from_delete_once_the_stamp_reaches_it() {
    for (stamp, expected) in [(99, done(0, 0)), (100, status(ReplyStatus::NotFound))] {
        let mut replica = Replica::new();
        replica.write_expiring("a", "", 100);
        let replies = replica.run_at(stamp, &[remove("a")]);
        assert_eq!(replies, [expected], "at {stamp}");
    }
}

#[test]
fn a_command_of_a_newer_feature_version_is_refused_until_the_group_has_it() {
    let mut replica = Replica::new();
    let (bytes_max, from) = (100, "k".into());
    let hash = Operation::HashAt { bytes_max, from };
    let refused = status(ReplyStatus::UnknownOpcode);
    assert_eq!(replica.run(std::slice::from_ref(&hash)), [refused]);
    assert_eq!(replica.view().features().unwrap(), 1);
    assert_eq!(replica.view().hash_pass().unwrap(), None);

    let operations = [raise(2), hash, raise(1)];
    let expected = [done(1, 0), done(1, 1), done(1, 2)];
    assert_eq!(replica.run(&operations), expected);
    assert_eq!(replica.view().features().unwrap(), 2, "it never goes back");
    let pass = replica.view().hash_pass().unwrap();
    assert_eq!(pass.map(|pass| pass.from), Some(Bytes::from_static(b"k")));
    replica.restart();
}
