//! Raises the file descriptor limit and divides it among the parts of a node.
//!
//! A node without free descriptors can neither rotate its log nor reach its peers, so clients get
//! only the remainder. The usual soft limit of 1,024 exists for `select`, which Kelp does not use.

use kelp_command::system;

/// The fewest places for connections before their login. A connection stays in this state for a few
/// round trips.
const UNAUTHENTICATED_MIN: usize = 256;

/// Clients for each such place. When all reconnect at once, they pass in this many groups.
const CLIENTS_PER_UNAUTHENTICATED: usize = 8;

/// Descriptors withheld from clients, 64 each for: HTTP; logs and tables; links to six peers in
/// both directions; connections being rejected; the health port and libraries.
const RESERVED_COUNT: usize = 320;

/// Client connections that are allowed however low the limit is.
const CLIENT_COUNT_MIN: usize = 16;

/// How many connections may wait for their login, besides the clients.
pub(crate) fn unauthenticated_max(client_count_max: usize) -> usize {
    UNAUTHENTICATED_MIN.max(client_count_max / CLIENTS_PER_UNAUTHENTICATED)
}

/// Raises the open file limit. Returns how many of the `wanted` client connections fit.
pub(crate) fn prepare(wanted: usize) -> usize {
    if let Err(error) = system::raise_descriptor_limit() {
        tracing::warn!(%error, "cannot raise the limit of open files");
    }
    let limit = system::descriptor_limit();
    let client_count_max = client_count_max(limit, wanted);
    if client_count_max == wanted {
        tracing::info!(open_files = limit, client_count_max, "limit of open files");
    } else {
        tracing::warn!(
            open_files = limit,
            client_count_max,
            wanted,
            "limit of open files allows fewer client connections than wanted; raise its hard limit"
        );
    }
    client_count_max
}

/// How many of the wanted client connections leave enough descriptors to the rest of the node.
fn client_count_max(limit: Option<u64>, wanted: usize) -> usize {
    let limit = limit.map_or(usize::MAX, |limit| {
        usize::try_from(limit).unwrap_or(usize::MAX)
    });
    let shared = limit.saturating_sub(RESERVED_COUNT);
    let unauthenticated = UNAUTHENTICATED_MIN.max(shared / (CLIENTS_PER_UNAUTHENTICATED + 1));
    let left = shared.saturating_sub(unauthenticated);
    wanted.min(left.max(CLIENT_COUNT_MIN))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_get_what_the_rest_of_the_node_leaves() {
        for (limit, expected) in [
            (None, 1_024),
            (Some(1 << 20), 1_024),
            (Some(1_600), 1_024),
            (Some(1_024), 448),
            (Some(600), 24),
            (Some(256), CLIENT_COUNT_MIN),
        ] {
            assert_eq!(client_count_max(limit, 1_024), expected, "{limit:?}");
        }
        assert_eq!(client_count_max(None, 10), 10);
    }

    #[test]
    fn connections_before_their_login_fit_into_the_limit_too() {
        assert_eq!(unauthenticated_max(10_000), 1_250);
        assert_eq!(client_count_max(Some(11_570), 10_000), 10_000);
        for limit in [1_024_u16, 2_700, 4_096, 10_240] {
            let clients = client_count_max(Some(limit.into()), 10_000);
            let used = clients + unauthenticated_max(clients) + RESERVED_COUNT;
            assert!(used.abs_diff(limit.into()) <= 1, "{used} of {limit}");
        }
    }
}
