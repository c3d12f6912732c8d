use std::collections::BTreeSet;

#[test]
fn names_of_scenarios_are_taken_once() {
    let names: BTreeSet<_> = super::all().iter().map(|all| all.name).collect();
    assert_eq!(names.len(), super::all().len());
}
