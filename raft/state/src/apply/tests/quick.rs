//! Which entries may be applied on a thread that must not block.

use super::*;

#[test]
fn only_new_entries_with_bounded_work_are_quick() {
    let mut replica = Replica::new();
    replica.send(sub_batch(id(1, 1, 1), 1, &[put(b"key", b"1")]));
    let is_quick = |batch, commands: &[Command]| {
        let payload = entry(0, vec![sub_batch(id(1, 1, batch), 1, commands)]);
        replica.applier.is_quick(&payload, &replica.view())
    };
    assert!(is_quick(2, &[put(b"a", b"1"), delete(b"key")]));
    assert!(is_quick(2, &vec![put(b"a", b"1"); 100]));
    assert!(!is_quick(2, &vec![delete(b"key"); 100]));
    assert!(!is_quick(1, &[put(b"key", b"1")]), "its reply must be read");
    let sweep = sweep(Deadline::Date(0), 1);
    assert!(!is_quick(2, &[put(b"a", b"1"), sweep.command(0)]));
}
