//! Whether the cluster is open, and to whom. It has no effect on the cluster's health.

use std::collections::BTreeSet;

use super::{Answer, list_some};
use crate::status_report::{ReportedAccess, ReportedOpenClient};

/// The most clients that the line names; the JSON has all.
const CLIENTS_NAMED_MAX: usize = 3;

/// The open users of the node that has applied the most, with their clients on all nodes.
pub(super) fn combined(answers: &[Answer]) -> Option<ReportedAccess> {
    let reports = answers
        .iter()
        .filter_map(|answer| answer.report.as_ref())
        .map(|report| (report.applied, &report.access));
    let (_, newest) = reports.clone().max_by_key(|(applied, _)| *applied)?;
    let all = reports.map(|(_, access)| access);
    let mut clients: Vec<_> = all.clone().flat_map(|own| &own.open_clients).collect();
    clients.sort_by_key(|client| client.login_age_s);
    let mut seen = BTreeSet::new();
    clients
        .retain(|client| newest.open_users.contains(&client.user) && seen.insert(describe(client)));
    Some(ReportedAccess {
        open_users: newest.open_users.clone(),
        exposed: !newest.open_users.is_empty() && all.clone().any(|own| own.exposed),
        open_clients: clients.into_iter().cloned().collect(),
    })
}

/// One line, or nothing once authentication is on.
pub(super) fn note(access: &ReportedAccess) -> String {
    if access.open_users.is_empty() {
        return String::new();
    }
    let named = list_some(access.open_clients.iter().map(describe), CLIENTS_NAMED_MAX);
    let reach = if access.exposed {
        "other hosts"
    } else {
        "this host"
    };
    let clients = if named.is_empty() {
        String::new()
    } else {
        format!("; used by {named}")
    };
    format!("open to {reach} until `kelp auth enable`{clients}\n")
}

fn describe(client: &ReportedOpenClient) -> String {
    let ReportedOpenClient { user, address, .. } = client;
    match &client.certificate {
        Some(name) => format!("certificate {name} at {address} as {user}"),
        None => format!("{address} as {user}"),
    }
}

#[cfg(test)]
mod tests {
    use super::super::{ClusterView, Health};
    use super::*;
    use crate::testing::{up, up_with};

    /// A node with these clients, given as a host and a certificate name. Node 1 is the newest.
    fn open(id: u16, exposed: bool, clients: &[(u8, Option<&str>)]) -> Answer {
        let client = |(host, certificate): &(u8, Option<&str>)| ReportedOpenClient {
            user: certificate.map_or("default", |_| "legacy").to_owned(),
            address: [10, 0, 0, *host].into(),
            certificate: certificate.map(str::to_owned),
            login_age_s: id.into(),
        };
        let access = ReportedAccess {
            open_users: vec!["default".to_owned(), "legacy".to_owned()],
            exposed,
            open_clients: clients.iter().map(client).collect(),
        };
        up_with(id, Some(1), |report| report.access = access)
    }

    #[test]
    fn an_open_cluster_is_healthy_and_names_each_client_once() {
        let answers = [
            open(1, false, &[(1, None), (2, Some("app"))]),
            open(2, true, &[(1, None), (3, None), (4, None)]),
            up(3, Some(1)),
        ];
        let view = ClusterView::new("c".to_owned(), &answers);
        assert_eq!(view.health(), Health::Healthy);
        let line = "open to other hosts until `kelp auth enable`; used by 10.0.0.1 as default, \
                    certificate app at 10.0.0.2 as legacy, 10.0.0.3 as default, 1 more";
        assert_eq!(view.table().lines().nth(1), Some(line));
        let json = concat!(
            r#""access":{"open_users":["default","legacy"],"exposed":true,"open_clients":["#,
            r#"{"user":"default","address":"10.0.0.1","certificate":null,"login_age_s":1},"#,
        );
        assert!(view.json().contains(json), "{}", view.json());
    }

    #[test]
    fn a_node_that_lags_does_not_make_the_cluster_open() {
        let answers = [up(1, Some(1)), open(2, true, &[(1, None)])];
        let access = combined(&answers).unwrap();
        assert_eq!(access, ReportedAccess::default());
        assert_eq!(note(&access), "");
    }
}
