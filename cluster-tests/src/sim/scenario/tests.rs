use std::collections::BTreeSet;

/// The guide for people who run the simulator.
const GUIDE: &str = include_str!("../../../../docs/develop/simulator.md");

#[test]
fn each_scenario_has_a_row_in_the_guide() {
    for scenario in super::all() {
        let row = format!("\n| `{}` | ", scenario.name);
        assert_eq!(GUIDE.matches(&row).count(), 1, "{}", scenario.name);
    }
}

#[test]
fn names_of_scenarios_are_taken_once() {
    let names: BTreeSet<_> = super::all().iter().map(|all| all.name).collect();
    assert_eq!(names.len(), super::all().len());
}
