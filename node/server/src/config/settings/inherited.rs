//! The options that a node passes on to the new nodes of a split.

use super::ValueReader;

/// None is a secret. Those that name a node or size its machine are left out.
const NAMES: &str = "resp resp-cluster resp-sentinel resp-socket health \
    resp-announce resp-cluster-announce resp-sentinel-announce sentinel-names resp-outage \
    resp-order client-certs renew-certs renewal-ca insecure auth max-clients heartbeat \
    election-min election-max telemetry stop-grace feature-version-max hold-upgrade backup-to \
    backup-every backup-keep snapshot-rate log-format";

/// The name and the text of each that is given.
pub(super) fn read(values: &ValueReader<'_>) -> Vec<(String, String)> {
    let given = NAMES.split(' ').filter(|name| values.is_given(name));
    given
        .filter_map(|name| Some((name.to_owned(), values.text(name)?.to_owned())))
        .collect()
}
