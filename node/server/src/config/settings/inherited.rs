//! The options that a node passes on to new nodes, and by which `kelp status` compares it.

use super::ValueReader;

/// None is a secret. Those that name a node, or concern only its own log and threads, are left out.
const NAMES: &str = "resp resp-cluster resp-sentinel resp-socket health http-name \
    resp-announce resp-cluster-announce resp-sentinel-announce sentinel-names resp-outage \
    resp-order client-certs renew-certs renewal-ca insecure auth max-clients memory heartbeat \
    election-min election-max telemetry stop-grace feature-version-max hold-upgrade backup-to \
    backup-every backup-keep disk-free scrub-interval scrub-rate snapshot-rate log-format";

/// The name and the text of each that is given.
pub(super) fn read(values: &ValueReader<'_>) -> Vec<(String, String)> {
    let given = NAMES.split(' ').filter(|name| values.is_given(name));
    given
        .filter_map(|name| Some((name.to_owned(), portable(name, values.text(name)?))))
        .collect()
}

/// The shared directory of backups must be the same for a node that starts in another folder.
fn portable(name: &str, text: &str) -> String {
    let is_directory = name == "backup-to" && !text.contains("://");
    match is_directory.then(|| std::path::absolute(text)) {
        Some(Ok(path)) => path.display().to_string(),
        _ => text.to_owned(),
    }
}
