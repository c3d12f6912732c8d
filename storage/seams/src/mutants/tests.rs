use super::*;

#[test]
fn names_are_sorted_and_unique() {
    let mut sorted = MUTANT_NAMES.to_vec();
    sorted.sort_unstable();
    sorted.dedup();
    assert_eq!(sorted, MUTANT_NAMES);
}

#[test]
fn names_must_match_exactly() {
    assert!(is_mutant("ack_before_fsync"));
    assert!(!is_mutant("ack_before"));
    assert!(!is_mutant("ack_before_fsync_"));
    assert!(!is_mutant(""));
}

#[cfg(not(kelp_mutants))]
#[test]
fn normal_builds_have_no_mutant() {
    assert_eq!(chosen_mutant(), None);
    assert!(!crate::mutant!("ack_before_fsync"));
}
