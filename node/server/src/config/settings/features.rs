//! Reads the highest feature version that a node offers to its cluster.

use kelp_state::KnownFeatures;

use super::ValueReader;
use crate::replica::features::{KNOWN_FEATURES, SERVING_FEATURES};

const OPTION: &str = "feature-version-max";

pub(super) fn read(values: &mut ValueReader<'_>) -> Option<KnownFeatures> {
    let text = values.text(OPTION)?;
    if text == "newest" {
        return Some(KNOWN_FEATURES);
    }
    let (lowest, highest) = (SERVING_FEATURES, KNOWN_FEATURES.newest);
    let version = text.parse().ok();
    let Some(newest) = version.filter(|version| (lowest..=highest).contains(version)) else {
        let message = format!("'{text}' is neither newest nor a number from {lowest} to {highest}");
        values.problem(OPTION, message);
        return None;
    };
    Some(KnownFeatures {
        newest,
        ..KNOWN_FEATURES
    })
}
