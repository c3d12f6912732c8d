//! Reports that the cluster is open, and which clients `kelp auth enable` would lock out.

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_admin::status_report::{ReportedAccess, ReportedOpenClient};
use kelp_seams::Monotonic;
use kelp_state::access::{AccessTable, Credential, UserId};

use super::{Access, Peer};
use crate::observe::OpenUser;
use crate::security::tls::PortTls;

/// The most clients that a node lists. Each status report carries them.
const CLIENTS_MAX: usize = 32;

/// The pause before each try to confirm the table at the start: about one election.
const CONFIRM_PAUSE: Duration = Duration::from_secs(1);

/// Which of the open users a client on another host could get.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Exposure {
    default: bool,
    legacy: bool,
}

impl Exposure {
    /// The exposure of a node with these ports for clients.
    pub(crate) fn of<'a>(ports: impl IntoIterator<Item = (SocketAddr, &'a PortTls)>) -> Self {
        let mut exposure = Self::default();
        for (address, tls) in ports {
            if !address.ip().to_canonical().is_loopback() {
                exposure.default |= tls.allows_anonymous();
                exposure.legacy = true;
            }
        }
        exposure
    }

    fn has(self, user: OpenUser) -> bool {
        match user {
            OpenUser::Default => self.default,
            OpenUser::Legacy => self.legacy,
        }
    }
}

/// The clients of the open users with their last login, newest first.
#[derive(Default)]
pub(super) struct OpenClients(VecDeque<(OpenClient, Monotonic)>);

#[derive(PartialEq, Eq)]
struct OpenClient {
    user: OpenUser,
    address: IpAddr,
    certificate: Option<String>,
}

impl OpenClients {
    /// Returns whether the client was not listed.
    fn note(&mut self, client: OpenClient, now: Monotonic) -> bool {
        let known = self.0.iter().position(|(other, _)| *other == client);
        self.0.remove(known.unwrap_or(CLIENTS_MAX - 1));
        self.0.push_front((client, now));
        known.is_none()
    }
}

impl Access {
    /// The part of the status report about access.
    pub(crate) fn report(&self) -> ReportedAccess {
        let (table, now) = (self.table(), self.parts.clock.monotonic());
        let open = self.open_users(&table);
        let is_named = |name: &String| {
            table.user_with_certificate(name).is_some() || table.is_removed_certificate(name)
        };
        let clients = lock(&self.open_clients);
        let clients = clients.0.iter().filter(|(client, _)| {
            open.contains(&client.user) && !client.certificate.as_ref().is_some_and(is_named)
        });
        let clients = clients.map(|(client, last)| ReportedOpenClient {
            user: client.user.name().to_owned(),
            address: client.address,
            certificate: client.certificate.clone(),
            login_age_s: now.saturating_duration_since(*last).as_secs(),
        });
        ReportedAccess {
            open_users: open.iter().map(|user| user.name().to_owned()).collect(),
            exposed: open.iter().any(|user| self.parts.exposure.has(*user)),
            open_clients: clients.collect(),
        }
    }

    /// Lists a client that has logged in, if its user is an open one.
    pub(super) fn note_open_client(&self, peer: &Peer, table: &AccessTable, with: &Credential) {
        let (user, certificate) = match (with, table.user_of(with).map(|user| user.id)) {
            (Credential::Anonymous, _) => (OpenUser::Default, None),
            (_, Some(UserId::LEGACY)) => (OpenUser::Legacy, peer.certificate_name()),
            _ => return,
        };
        let address = peer.address.ip().to_canonical();
        let client = OpenClient {
            user,
            address,
            certificate: certificate.map(str::to_owned),
        };
        if lock(&self.open_clients).note(client, self.parts.clock.monotonic()) {
            let user = user.name();
            tracing::info!(user, %address, certificate, "a client has no user of its own");
        }
    }

    fn open_users(&self, table: &AccessTable) -> Vec<OpenUser> {
        let is_open = |user: &OpenUser| {
            let mut open = table.open_users();
            open.any(|open| open.name() == user.name() && !self.is_closed_early(table, open))
        };
        OpenUser::ALL.into_iter().filter(is_open).collect()
    }

    fn log_openness(&self, open: &[OpenUser]) {
        let users: Vec<_> = open.iter().map(|user| user.name()).collect();
        let users = users.join(",");
        if open.is_empty() {
            tracing::info!("authentication is on");
        } else if open.iter().any(|user| self.parts.exposure.has(*user)) {
            tracing::warn!(
                users,
                "the cluster is open to other hosts; see `kelp auth enable`"
            );
        } else {
            tracing::info!(users, "the cluster is open to this host");
        }
    }
}

/// Keeps the gauges current, and logs at the start and after each change whether the cluster is open.
pub(crate) async fn report_openness(access: Arc<Access>) {
    let gauges = each_change(&access, |open| {
        for user in OpenUser::ALL {
            let (metrics, exposure) = (&access.parts.metrics, access.parts.exposure);
            metrics.set_open(user, open.contains(&user), exposure.has(user));
        }
    });
    let lines = async {
        // The empty table of a new member says nothing about its cluster.
        while access.table().revision() == 0 {
            tokio::time::sleep(CONFIRM_PAUSE).await;
            if access.confirm_briefly().await {
                break;
            }
        }
        each_change(&access, |open| access.log_openness(open)).await;
    };
    tokio::join!(biased; gauges, lines);
}

/// Reports the open users now and whenever they change. It never returns.
async fn each_change(access: &Access, report: impl Fn(&[OpenUser])) {
    let (mut tables, mut last) = (access.tables.clone(), None);
    loop {
        let open = access.open_users(&tables.borrow_and_update());
        if last.as_ref() != Some(&open) {
            report(&open);
            last = Some(open);
        }
        if tables.changed().await.is_err() {
            // Raft has stopped, and the node reports that as its reason.
            std::future::pending::<()>().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_keeps_the_newest_clients_once_each() {
        let mut clients = OpenClients::default();
        let mut note = |host: u8| {
            let client = OpenClient {
                user: OpenUser::Default,
                address: [10, 0, 0, host].into(),
                certificate: None,
            };
            clients.note(client, Monotonic::default())
        };
        assert!(note(0));
        assert!((1..100).all(|host| note(host) && !note(0)));
        assert!(!note(99) && note(1));
        assert_eq!(clients.0.len(), CLIENTS_MAX);
    }

    #[test]
    fn only_ports_beyond_loopback_reach_other_hosts() {
        let plaintext = PortTls::plaintext();
        for (address, is_reached) in [
            ("127.0.0.2:1", false),
            ("[::1]:1", false),
            ("0.0.0.0:1", true),
            ("10.0.0.1:1", true),
        ] {
            let exposure = Exposure::of([(address.parse().unwrap(), &plaintext)]);
            assert_eq!(
                OpenUser::ALL.map(|user| exposure.has(user)),
                [is_reached; 2]
            );
        }
    }
}
