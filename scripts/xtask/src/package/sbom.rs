//! The software bill of materials of the program, in the JSON format of `CycloneDX` 1.5.

use std::fs;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use super::crates::Crate;
use super::{Release, VERSION};

const NAME: &str = "sbom.cdx.json";

/// Writes the file and returns its name.
pub(super) fn write(release: &Release, crates: &[Crate]) -> Result<String> {
    let id = format!("kelp@{VERSION}");
    let (programs, libraries): (Vec<_>, Vec<_>) = crates.iter().partition(|found| found.id == id);
    let mut program = component(programs.first().context("cargo tree lacks kelp")?);
    program["type"] = "application".into();
    let dependencies = crates
        .iter()
        .map(|found| json!({ "ref": found.id, "dependsOn": found.dependencies }));
    let document = json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": { "timestamp": release.date("+%FT%TZ")?, "component": program },
        "components": libraries.into_iter().map(component).collect::<Value>(),
        "dependencies": dependencies.collect::<Value>(),
    });
    fs::write(release.out.join(NAME), format!("{document:#}\n"))?;
    Ok(NAME.to_owned())
}

fn component(found: &Crate) -> Value {
    let (name, version) = found.id.split_once('@').expect("an id has a version");
    let mut component = json!({
        "type": "library",
        "bom-ref": found.id,
        "name": name,
        "version": version,
        "licenses": [{ "expression": found.license }],
    });
    // A package URL names a crate of the registry, which those of this repository are not.
    if let Some(checksum) = &found.checksum {
        component["purl"] = format!("pkg:cargo/{}", found.id.replace('+', "%2B")).into();
        component["hashes"] = json!([{ "alg": "SHA-256", "content": checksum }]);
    }
    component
}
