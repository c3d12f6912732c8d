use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use super::*;
use crate::sim::scenario;

fn root() -> &'static Path {
    let crate_folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    crate_folder
        .parent()
        .expect("the crate lies in the repository")
}

/// The files below `folder` that end in `ending`, excluding build output.
fn files(folder: &Path, ending: &str, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy();
        if path.is_dir() {
            if name != "target" && !name.starts_with('.') {
                files(&path, ending, found);
            }
        } else if name.ends_with(ending) {
            found.push(path);
        }
    }
}

/// The names of all mutants in the source, with their files.
fn plants() -> BTreeMap<String, BTreeSet<String>> {
    let mut paths = Vec::new();
    files(root(), ".rs", &mut paths);
    let mut plants: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for path in paths {
        let place = path.strip_prefix(root()).unwrap().display().to_string();
        if place.contains("tests.rs") || place.contains("/tests/") {
            continue;
        }
        let text = fs::read_to_string(&path).unwrap();
        for planted in text.split("mutant!(\"").skip(1) {
            let name = planted.split('"').next().unwrap().to_owned();
            plants.entry(name).or_default().insert(place.clone());
        }
    }
    plants
}

#[test]
fn list_and_plants_agree() {
    let row = |mutant: &Mutant| {
        (
            mutant.name.to_owned(),
            mutant.place.split(' ').map(str::to_owned).collect(),
        )
    };
    let listed: BTreeMap<String, BTreeSet<String>> = MUTANTS.iter().map(row).collect();
    assert_eq!(plants(), listed);
}

#[test]
fn list_names_mutants_that_can_be_enabled() {
    let listed: Vec<&str> = MUTANTS.iter().map(|mutant| mutant.name).collect();
    assert_eq!(listed, kelp_seams::MUTANT_NAMES);
}

#[test]
fn the_scenario_of_a_bug_exists_and_many_seeds_have_its_workload() {
    let plans: Vec<Plan> = (1..=SEEDS_MAX).map(Plan::of).collect();
    for Mutant { name, needs, .. } in MUTANTS.iter() {
        let suitable = plans.iter().filter(|plan| needs.is_met_by(plan));
        match needs {
            Needs::Scenario(script) => assert!(scenario::named(script).is_some(), "{name}"),
            Needs::Workload(_) => assert!(suitable.count() >= 10, "{name}"),
            Needs::Traffic | Needs::Faults(_) | Needs::Shards(_) | Needs::Backups => {}
        }
    }
}

#[test]
fn no_feature_of_a_crate_plants_a_bug() {
    let mut manifests = Vec::new();
    files(root(), "Cargo.toml", &mut manifests);
    assert!(manifests.len() > 5, "{manifests:?}");
    for path in manifests {
        let text = fs::read_to_string(&path).unwrap();
        let features = text.split("[features]").nth(1).unwrap_or_default();
        let features = features.split("\n[").next().unwrap_or_default();
        let words = MUTANTS.iter().map(|mutant| mutant.name).chain(["mutant"]);
        for word in words {
            let dashed = word.replace('_', "-");
            let named = features.contains(word) || features.contains(&dashed);
            assert!(!named, "{} has a feature {word}", path.display());
        }
    }
}
