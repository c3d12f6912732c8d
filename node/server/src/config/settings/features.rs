//! Reads the highest feature version that a node offers to its cluster.

use kelp_state::{ACCESS_FEATURES, KnownFeatures};

use super::ValueReader;
use crate::replica::features::{FIRST_RELEASE_FEATURES, KNOWN_FEATURES};

const OPTION: &str = "feature-version-max";

pub(super) fn read(values: &mut ValueReader<'_>, is_auth_required: bool) -> Option<KnownFeatures> {
    let text = values.text(OPTION)?;
    if text == "newest" {
        return Some(KNOWN_FEATURES);
    }
    let (lowest, highest) = (FIRST_RELEASE_FEATURES.newest, KNOWN_FEATURES.newest);
    let version = text.parse().ok();
    let Some(newest) = version.filter(|version| (lowest..=highest).contains(version)) else {
        let message = format!("'{text}' is neither newest nor a number from {lowest} to {highest}");
        values.problem(OPTION, message);
        return None;
    };
    if is_auth_required && newest < ACCESS_FEATURES {
        values.problem(OPTION, format!("auth needs at least {ACCESS_FEATURES}"));
    }
    Some(KnownFeatures {
        newest,
        ..KNOWN_FEATURES
    })
}
