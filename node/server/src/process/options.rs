//! Builds the options of a node from its settings and its certificate.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use kelp_admin::certs::Identity;
use kelp_admin::config::members::MemberSettings;
use kelp_command::{Exit, Failure, files};
use kelp_raft::Timing;
use kelp_seams::Clock;
use kelp_state::{ClusterId, Member, NodeId};
use kelp_storage::DatabaseOptions;

use super::IDENTITY_FILE;
use super::ports::port_tls;
use crate::base::descriptors;
use crate::config::NodeSettings;
use crate::node::{NodeAddresses, NodeLimits, NodeOptions, database_options, resident_memory};
use crate::security::tls::{CertificateFiles, TlsMaterial};

/// The ALPN protocols of the client port.
const CLIENT_ALPN: &[&[u8]] = &[b"kelp/1"];
/// The ALPN protocols of the HTTP port.
const HTTP_ALPN: &[&[u8]] = &[b"http/1.1"];

/// Loads the certificates in a directory, with the node and cluster ids that they name.
pub fn identity(
    certs: &Path,
    clock: Arc<dyn Clock>,
) -> Result<(TlsMaterial, NodeId, ClusterId), Failure> {
    open_certificates(&CertificateFiles::new(certs), clock)
}

fn open_certificates(
    files: &CertificateFiles,
    clock: Arc<dyn Clock>,
) -> Result<(TlsMaterial, NodeId, ClusterId), Failure> {
    let material = TlsMaterial::open(files.clone(), clock).map_err(|error| {
        Failure::caused(Exit::Usage, &error).hint(
            "give the bundle of this node with --certs; `kelp certs issue --node N` makes one",
        )
    })?;
    let Identity::Node(cluster, node) = material.summary().identity else {
        return Err(Failure::usage(format!(
            "{}: not the certificate of a node: `kelp certs issue --node N` makes one",
            files.certs.display()
        )));
    };
    Ok((material, node, cluster))
}

/// Builds the node's options from the settings and the identity in its certificate.
pub(super) fn node_options(
    settings: &NodeSettings,
    clock: Arc<dyn Clock>,
) -> Result<NodeOptions, Failure> {
    let (material, node, cluster) = open_certificates(&settings.certificates, clock)?;
    let initial_peers = initial_peers(settings, node, cluster)?;
    let port = |listener, alpn| port_tls(settings, &material, listener, alpn);
    let addresses = NodeAddresses {
        client: settings.client,
        peer: settings.peer,
        http: settings.http,
        resp: settings.resp,
    };
    let directory = settings.directory.clone();
    Ok(NodeOptions {
        members: initial_peers.members,
        advertised: initial_peers.own,
        seeds: initial_peers.seeds,
        timing: Timing {
            heartbeat: settings.heartbeat,
            election_min: settings.election_min,
            election_max: settings.election_max,
        },
        telemetry: settings.telemetry,
        client_tls: port(settings.client, CLIENT_ALPN)?,
        http_tls: port(settings.http, HTTP_ALPN)?.with_tls12(),
        // Redis clients do not use ALPN. Without a Redis listener this value is unused.
        resp_tls: port(settings.resp.unwrap_or(settings.client), &[])?.with_tls12(),
        limits: NodeLimits {
            connection_count_max: descriptors::prepare(settings.max_clients),
            ..NodeLimits::default()
        },
        database: DatabaseOptions {
            scrub_interval: settings.scrub_interval,
            scrub_bytes_per_second: settings.scrub_rate,
            ..database_options()
        },
        disk_free_min: settings.disk_free,
        snapshot_bytes_per_second: settings.snapshot_rate,
        features: settings.features,
        memory: resident_memory,
        resp_announce: settings.redis.announce.clone(),
        sentinel_names: settings.redis.sentinel_names.clone(),
        resp_outage: settings.resp_outage,
        resp_order: settings.resp_order,
        is_auth_required: settings.auth,
        holds_upgrade: settings.holds_upgrade,
        http_names: settings.http_names.clone(),
        inherited: settings.inherited.clone(),
        ..NodeOptions::new(node, cluster, directory, addresses, material)
    })
}

/// The members and seeds that a node is configured with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct InitialPeers {
    /// The initial members, including this node.
    pub(super) members: BTreeMap<NodeId, Member>,
    /// The name and addresses that this node advertises.
    pub(super) own: Option<Member>,
    /// Peer addresses for finding other members.
    pub(super) seeds: Vec<String>,
}

/// Derives members and seeds from the options. They may be omitted only if the node has data: empty
/// nodes that guessed the membership could bootstrap two histories of one cluster.
pub(super) fn initial_peers(
    settings: &NodeSettings,
    node: NodeId,
    cluster: ClusterId,
) -> Result<InitialPeers, Failure> {
    let has_data = files::exists(&settings.directory.join(IDENTITY_FILE));
    if settings.members.is_empty() {
        if has_data {
            return Ok(InitialPeers::default());
        }
        return Err(Failure::usage(format!(
            "{} holds no data yet, and nothing says who the members are: name all first ones on \
             each of them, as in --join A:4801,B:4801,C:4801; --join {} founds a cluster of this \
             node alone; a node that `kelp member add` let in joins any member with --join",
            settings.directory.display(),
            settings.peer
        )));
    }
    let own_address = settings.peer.to_string();
    let others = settings.seeds.iter().filter(|seed| **seed != own_address);
    let seeds: Vec<String> = others.cloned().collect();
    let own = settings.members.iter().find(|own| own.id == node.get());
    let differences = own.map(|own| settings.differences(own));
    if differences.as_ref().is_some_and(Vec::is_empty) {
        let members = settings.members.iter();
        let members = members.map(|member| (NodeId::new(member.id), member_of(member)));
        return Ok(InitialPeers {
            members: members.collect(),
            own: own.map(member_of),
            seeds,
        });
    }
    // A node that joins or rejoins does not use the list of initial members.
    if !seeds.is_empty() && (own.is_none() || has_data) {
        let mut listed = settings.members.iter();
        let own = listed.find(|listed| settings.listens_as(listed));
        return Ok(InitialPeers {
            members: BTreeMap::new(),
            own: own.map(|own| Member {
                name: settings.name.clone().unwrap_or_default(),
                ..member_of(own)
            }),
            seeds,
        });
    }
    Err(match differences {
        None => {
            let count = settings.members.len();
            Failure::usage(format!(
                "the certificate is that of node {node} of cluster {cluster}, and --join or --member \
                 names {count} members without it: name all first members on each of them, or join a \
                 running cluster with --join and the peer address of another node"
            ))
        }
        Some(differences) => Failure::usage(format!(
            "--join or --member describes node {node} otherwise than its own options: {}; make them \
             agree (0.0.0.0 listens on every address of this host)",
            differences.join(", ")
        )),
    })
}

fn member_of(settings: &MemberSettings) -> Member {
    Member {
        name: settings.name.clone(),
        peer: settings.peer.clone(),
        client: settings.client.clone(),
        http: settings.http.clone(),
        voter: true,
        ..Member::default()
    }
}
