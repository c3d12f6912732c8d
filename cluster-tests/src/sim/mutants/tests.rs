use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use super::*;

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
    let listed: BTreeMap<String, BTreeSet<String>> = MUTANTS
        .iter()
        .map(|mutant| {
            (
                mutant.name.to_owned(),
                BTreeSet::from([mutant.place.to_owned()]),
            )
        })
        .collect();
    assert_eq!(plants(), listed);
}

#[test]
fn list_names_mutants_that_can_be_enabled() {
    let listed: Vec<&str> = MUTANTS.iter().map(|mutant| mutant.name).collect();
    assert_eq!(listed, kelp_seams::MUTANT_NAMES);
}

/// A scenario has no random faults, so a mutant that requires one would never be run.
#[test]
fn scripted_bugs_need_no_fault() {
    for (name, scenario) in SCRIPTED {
        let mutant = named(name).unwrap_or_else(|| panic!("no mutant {name}"));
        assert!(mutant.shows_under.is_empty(), "{name}");
        assert!(
            crate::sim::scenario::named(scenario).is_some(),
            "{scenario}"
        );
    }
}

#[test]
fn many_seeds_have_the_workload_that_a_bug_needs() {
    for (name, workload) in BY_WORKLOAD {
        assert!(named(name).is_some(), "{name}");
        let drawn = (1..=SEEDS_MAX).flat_map(|seed| crate::sim::plan::Plan::of(seed).workloads);
        assert!(
            drawn.filter(|drawn| drawn == workload).count() >= 10,
            "{workload}"
        );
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
