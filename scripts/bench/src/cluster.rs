//! What the benchmarks need beside [`kelp_test_kit::DevCluster`], which starts their clusters.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use kelp_client::Client;
use serde::Deserialize;

/// The leader that the node of `client` follows.
pub(crate) async fn leader(client: &Client) -> Result<Option<u16>> {
    #[derive(Deserialize)]
    struct Status {
        leader: Option<u16>,
    }
    Ok(serde_json::from_str::<Status>(&client.status().await?)?.leader)
}

/// Creates the folder, or empties it, so that no data of an earlier run changes a figure. Returns
/// its absolute path.
pub(crate) fn empty_directory(path: &Path) -> Result<PathBuf> {
    let path = std::path::absolute(path)?;
    if path.exists() {
        std::fs::remove_dir_all(&path).with_context(|| path.display().to_string())?;
    }
    std::fs::create_dir_all(&path).with_context(|| path.display().to_string())?;
    Ok(path)
}
