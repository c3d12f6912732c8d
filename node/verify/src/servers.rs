//! The servers under test: finding them, looking at them, and removing a run's keys from them.

mod redis;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kelp_admin::status_report::StatusReport;
use kelp_client::{
    Client, ClientError, ConnectionOptions, Operation, RequestOptions, ScanOptions, ScanRange,
};
use kelp_redis::Reply;
use kelp_server::ports::services::members::{ChangeRequest, RequestedChange};
use kelp_wire::NodeId;
use kelp_workloads::{Addresses, Target};
use tokio::time::{Instant, sleep};

use crate::fault::NewShard;
use crate::routes::Ports;

/// A node that takes longer counts as silent during a fault.
const LOOK_TIME: Duration = Duration::from_millis(700);

/// Keys that are deleted at once.
const REMOVAL_PAGE: u32 = 200;

/// The key that shows whether a server takes writes, and whether two ports lead to the same data.
const PROBE_KEY: &str = "probe";

/// One server.
#[derive(Clone, Debug)]
pub struct Node {
    /// Its node id; for Redis, its place in the list, from 1.
    pub id: u16,
    /// The host that clients use.
    pub host: String,
    /// The host that the other nodes use.
    pub peer_host: String,
    client: Option<Client>,
}

/// The servers of a run.
#[derive(Clone)]
pub struct Servers {
    /// In the order of their ids.
    pub nodes: Vec<Node>,
    /// How the workloads reach them.
    pub target: Target,
    /// What the survey has found impossible to test, as sentences.
    pub(crate) untested: Vec<String>,
    /// The time for a request outside faults.
    timeout: Duration,
}

/// Why a run cannot begin.
#[derive(Debug, PartialEq, Eq)]
pub enum SurveyError {
    /// A server does not answer, or takes no write.
    Unavailable(String),
    /// The addresses do not fit together.
    Mismatch(String),
}

/// What one server shows at one moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sight {
    /// Of a Kelp node.
    pub(crate) status: Option<StatusReport>,
    /// Its wall clock in seconds, from an origin of its own.
    pub(crate) clock: Option<i64>,
    /// Of another server: whether it has just taken a write.
    pub(crate) takes_writes: bool,
}

/// The servers that have answered, by id.
pub(crate) type View = BTreeMap<u16, Sight>;

impl Servers {
    /// Asks each server who it is, and writes one key. `target` needs no ports. Without `redis`, the
    /// Redis ports are those that the nodes report.
    pub async fn survey(
        endpoints: &[String],
        redis: &[String],
        target: Target,
        timeout: Duration,
    ) -> Result<Self, SurveyError> {
        let mut servers = Self {
            nodes: Vec::new(),
            target,
            untested: Vec::new(),
            timeout,
        };
        if endpoints.is_empty() {
            servers.find_redis(redis).await?;
        } else {
            servers.find_kelp(endpoints, redis).await?;
        }
        servers.nodes.sort_by_key(|node| node.id);
        Ok(servers)
    }

    async fn find_kelp(
        &mut self,
        endpoints: &[String],
        redis: &[String],
    ) -> Result<(), SurveyError> {
        let (mut statuses, mut client_ports, mut redis_ports) =
            (Vec::new(), BTreeMap::new(), BTreeMap::new());
        for (place, endpoint) in endpoints.iter().enumerate() {
            let client = self
                .client_of([endpoint])
                .map_err(|error| SurveyError::Mismatch(error.to_string()))?;
            let status = status(&client)
                .await
                .map_err(|error| SurveyError::Unavailable(format!("{endpoint}: {error}")))?;
            let (id, host) = (status.node, host_of(endpoint));
            let address = endpoint
                .rsplit("://")
                .next()
                .unwrap_or_default()
                .trim_end_matches('/');
            if client_ports.insert(id, address.to_owned()).is_some() {
                return Err(SurveyError::Mismatch(format!(
                    "{endpoint} names node {id} again"
                )));
            }
            let reported = status.redis_port.zip(address.rsplit_once(':'));
            let reported = reported.map(|(port, (host, _))| format!("{host}:{port}"));
            redis_ports.extend(
                redis
                    .get(place)
                    .cloned()
                    .or(reported)
                    .map(|address| (id, address)),
            );
            let own = status.members.iter().find(|member| member.id == id);
            let peer_host = own.map_or_else(|| host.clone(), |member| host_of(&member.peer));
            self.nodes.push(Node {
                id,
                host,
                peer_host,
                client: Some(client),
            });
            statuses.push(status);
        }
        if statuses
            .iter()
            .any(|status| status.cluster_id != statuses[0].cluster_id)
        {
            return Err(SurveyError::Mismatch(
                "the endpoints belong to different clusters".to_owned(),
            ));
        }
        let absent = statuses[0].members.iter().map(|member| member.id);
        let absent: Vec<_> = absent.filter(|id| !client_ports.contains_key(id)).collect();
        if !absent.is_empty() {
            self.untested.push(format!(
                "The members {}, which are not among the endpoints.",
                crate::names(&absent)
            ));
        }
        self.target.client_port = Some(addresses(client_ports));
        let written = async {
            self.client()?
                .put_with(self.key(PROBE_KEY), &self.target.prefix, &self.options())
                .await
        };
        written
            .await
            .map_err(|error| SurveyError::Unavailable(format!("a write has failed: {error}")))?;
        match self.check_redis_ports(&redis_ports).await {
            Ok(()) => self.target.redis_port = Some(addresses(redis_ports)),
            Err(problem) if redis.is_empty() => {
                self.untested.push(format!("The Redis port: {problem}."));
            }
            Err(problem) => {
                // The key is small and harmless, and the error matters more.
                drop(self.remove_keys().await);
                return Err(SurveyError::Unavailable(problem));
            }
        }
        Ok(())
    }

    /// Each must show the probe. That keeps the load away from an unrelated server on a forwarded port.
    async fn check_redis_ports(&self, ports: &BTreeMap<u16, String>) -> Result<(), String> {
        for Node { id, .. } in &self.nodes {
            let address = ports.get(id).ok_or(format!("node {id} reports none"))?;
            let found = self
                .ask(address, &["GET", &self.key(PROBE_KEY)], self.timeout)
                .await?;
            if found != Reply::Bulk(self.target.prefix.clone().into()) {
                return Err(format!("{address} does not have the data of this cluster"));
            }
        }
        Ok(())
    }

    /// Surveys the shard to which the keys have moved. Its nodes learn of that one by one.
    pub(crate) async fn survey_shard(&self, new: &NewShard) -> Result<Self, String> {
        let end = Instant::now() + self.timeout;
        loop {
            // Without named Redis ports, a survey that fails removes no keys.
            let target = Target {
                redis_port: None,
                ..self.target.clone()
            };
            let problem = match Self::survey(&new.endpoints, &[], target, self.timeout).await {
                Ok(child) if child.target.redis_port.is_some() => return Ok(child),
                Ok(child) => child.untested.join(" "),
                Err(SurveyError::Unavailable(problem) | SurveyError::Mismatch(problem)) => problem,
            };
            if Instant::now() > end {
                return Err(problem);
            }
            sleep(LOOK_TIME).await;
        }
    }

    pub(crate) fn ports(&self) -> Ports {
        let kinds = self
            .target
            .client_port
            .iter()
            .chain(&self.target.redis_port);
        kinds
            .flat_map(|port| self.nodes.iter().map(|node| port(NodeId::new(node.id))))
            .collect()
    }

    pub(crate) fn ids(&self) -> Vec<u16> {
        self.nodes.iter().map(|node| node.id).collect()
    }

    pub(crate) fn is_kelp(&self) -> bool {
        self.target.client_port.is_some()
    }

    /// Looks at all servers at once.
    pub(crate) async fn look(&self) -> View {
        let look = async |node: &Node| {
            let Some(client) = &node.client else {
                return Some((node.id, self.look_at_redis(node.id).await?));
            };
            let status = tokio::time::timeout(LOOK_TIME, status(client))
                .await
                .ok()?
                .ok()?;
            let sight = Sight {
                // A node computes the time that its certificate has left from its wall clock.
                clock: status.certificate_left_s.map(i64::saturating_neg),
                status: Some(status),
                takes_writes: false,
            };
            Some((node.id, sight))
        };
        join_all(self.nodes.iter().map(look))
            .await
            .into_iter()
            .flatten()
            .collect()
    }

    /// Asks the cluster to change its members or its leader.
    pub(crate) async fn change(&self, change: RequestedChange) -> Result<(), ClientError> {
        let request = ChangeRequest {
            expected: None,
            change,
        }
        .encode();
        self.client()?
            .change_members(&request, &RequestOptions::default())
            .await
            .map(drop)
    }

    /// Deletes all keys below the prefix.
    pub async fn remove_keys(&self) -> Result<(), String> {
        if !self.is_kelp() {
            return self.remove_redis_keys().await;
        }
        let removed = async {
            let client = self.client()?;
            let mut scan = client.scan(ScanOptions {
                range: ScanRange::Prefix(self.key("").into()),
                page_records_max: Some(REMOVAL_PAGE),
                keys_only: true,
                request: self.options(),
                ..ScanOptions::default()
            });
            while let Some(page) = scan.next_entries().await? {
                let deletes: Vec<_> = page
                    .iter()
                    .map(|entry| Operation::delete(&entry.key))
                    .collect();
                if !deletes.is_empty() {
                    client.batch_with(&deletes, &self.options()).await?;
                }
            }
            Ok(())
        };
        removed
            .await
            .map_err(|error: ClientError| error.to_string())
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.target.prefix)
    }

    fn options(&self) -> RequestOptions {
        RequestOptions {
            database: self.target.database,
            ..RequestOptions::default()
        }
    }

    /// A client of all nodes.
    fn client(&self) -> Result<Client, ClientError> {
        let ports = self.target.client_port.iter();
        self.client_of(
            ports.flat_map(|port| self.nodes.iter().map(|node| port(NodeId::new(node.id)))),
        )
    }

    fn client_of(
        &self,
        endpoints: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<Client, ClientError> {
        let options = ConnectionOptions {
            tls: self.target.tls.clone(),
            login: self.target.login.clone(),
            ..ConnectionOptions::default()
        };
        Client::builder()
            .endpoints(endpoints)
            .timeout(self.timeout)
            .connection_options(options)
            .build()
    }
}

async fn status(client: &Client) -> Result<StatusReport, String> {
    let json = client.status().await.map_err(|error| error.to_string())?;
    serde_json::from_str(&json).map_err(|error| format!("its status cannot be read: {error}"))
}

/// The leader of the highest term that any node reports; of Redis, a server that takes writes.
pub(crate) fn leader(view: &View) -> Option<u16> {
    let reports = view.values().filter_map(|sight| sight.status.as_ref());
    let known = reports
        .filter_map(|report| Some((report.term, report.leader?)))
        .max();
    let primary = || {
        view.iter()
            .find(|(_, sight)| sight.takes_writes)
            .map(|(id, _)| *id)
    };
    known.map(|(_, leader)| leader).or_else(primary)
}

fn addresses(by_id: BTreeMap<u16, String>) -> Addresses {
    Arc::new(move |node: NodeId| by_id[&node.get()].clone())
}

fn host_of(address: &str) -> String {
    let address = address.rsplit("://").next().unwrap_or_default();
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_matches(['[', ']']).to_owned()
}
