//! Reads the highest feature version that a node offers to its cluster.

use kelp_raft::{ACCESS_FEATURES, KnownFeatures};

use super::Reader;
use crate::replica::features::{FIRST_RELEASE_FEATURES, KNOWN_FEATURES};

const OPTION: &str = "feature-version-max";

impl Reader<'_> {
    pub(super) fn features(&mut self, is_auth_required: bool) -> Option<KnownFeatures> {
        let text = self.text(OPTION)?;
        if text == "newest" {
            return Some(KNOWN_FEATURES);
        }
        let (lowest, highest) = (FIRST_RELEASE_FEATURES.newest, KNOWN_FEATURES.newest);
        let version = text.parse().ok();
        let Some(newest) = version.filter(|version| (lowest..=highest).contains(version)) else {
            let message =
                format!("'{text}' is neither newest nor a number from {lowest} to {highest}");
            self.problem(OPTION, message);
            return None;
        };
        if is_auth_required && newest < ACCESS_FEATURES {
            self.problem(OPTION, format!("auth needs at least {ACCESS_FEATURES}"));
        }
        Some(KnownFeatures {
            newest,
            ..KNOWN_FEATURES
        })
    }
}
