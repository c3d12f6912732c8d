//! The memory, descriptors and files of a node, which must stay bounded over many rounds.

use std::io;
use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use axum::http::header::HOST;
use kelp_client::{TokioTransport, Transport as _};
use kelp_command::files;
use kelp_command::words::counted;

use crate::base::http::exchange;
use crate::dev::cluster_file::ClusterNode;

/// Long enough that only a hang reaches it.
const TIMEOUT: Duration = Duration::from_secs(30);

pub(super) async fn line(node: &ClusterNode) -> io::Result<String> {
    let request = Request::get("/metrics").header(HOST, &node.http);
    let request = request.body(Body::empty()).map_err(io::Error::other)?;
    let page = exchange(TokioTransport.connect(&node.http).await?, request);
    let page = tokio::time::timeout(TIMEOUT, page)
        .await?
        .map_err(io::Error::other)?;
    let page = String::from_utf8_lossy(page.body());
    let metric = |name: &str| {
        let value = |line: &str| line.strip_prefix(name)?.trim().parse::<u64>().ok();
        page.lines()
            .find_map(value)
            .ok_or_else(|| io::Error::other(format!("no metric {name}")))
    };
    let names = files::list(&node.data_dir)?;
    let count = |ending: &str| names.iter().filter(|name| name.ends_with(ending)).count();
    // A file may have been deleted since it was listed.
    let lengths = names
        .iter()
        .flat_map(|name| files::length(&node.data_dir.join(name)));
    Ok(format!(
        "         n{}: {} MiB of memory, {} descriptors, {} MiB on disk in {} and {}",
        node.id,
        metric("process_resident_memory_bytes")? >> 20,
        metric("process_open_fds")?,
        lengths.sum::<u64>() >> 20,
        counted(count(".wal"), "log file"),
        counted(count(".sst"), "table"),
    ))
}
