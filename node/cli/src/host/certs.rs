//! `kelp certs`: creates CAs and issues certificates. `cluster` has the commands that ask a cluster.

mod cluster;
mod listing;

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand, value_parser};
use kelp_admin::certs::{
    Authority, CertsError, Identity, NodeRequest, describe, is_internal_name, layout, pem,
    random_cluster, summarize_der,
};
use kelp_command::words::for_shell;
use kelp_command::{Exit, Failure, terminal};
use kelp_seams::{Rng, SystemClock};
use kelp_state::{ClusterId, NodeId};

use crate::base::Context;
use crate::cluster::node_name::NodeName;
use crate::dev::cluster::rng;

/// A day, the unit in which lifetimes are given.
const DAY: Duration = Duration::from_hours(24);

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct CertsArgs {
    #[command(subcommand)]
    command: CertsCommand,
}

const EXAMPLES: &str = "\
Create one certificate authority (CA) per cluster, and keep its key off the nodes. Each node
gets a bundle of three files: its certificate, its key and the CA certificate.

Examples:
  kelp certs init --ca-dir ca                      a new cluster: prints its id
  kelp certs issue --ca-dir ca --node 1 --out n1   the bundle of node 1: copy it to its host
  kelp certs issue --ca-dir ca --client app --out app   the bundle of a client
  kelp certs issue --ca-dir ca --like n1 --out new   a renewal with the names of the old bundle
  kelp certs list                                  the CAs and certificates of a running cluster
  kelp certs revoke app/client.crt                 refuse this certificate from now on
  kelp certs init --ca-dir ca2 --beside n1/ca.crt  a second CA, for `kelp certs trust ca2/ca.crt`";

#[derive(Debug, Subcommand)]
enum CertsCommand {
    /// Create a certificate authority (CA) and print the cluster id
    Init(InitArgs),
    /// Issue a certificate bundle for a node or a client
    Issue(IssueArgs),
    #[command(flatten)]
    Cluster(Box<cluster::ClusterCommand>),
}

#[derive(Debug, Args)]
struct InitArgs {
    /// Directory for the CA certificate and key
    #[arg(long, value_name = "DIR")]
    ca_dir: PathBuf,
    /// Create a second CA for the cluster of this ca.crt; its bundles trust both [default: a new
    /// cluster]
    #[arg(long, value_name = "FILE")]
    beside: Option<PathBuf>,
    /// The cluster id, if the CAs of --beside are not Kelp's own
    #[arg(long, value_name = "ID", requires = "beside")]
    cluster: Option<String>,
    /// Validity in days
    #[arg(
        long,
        value_name = "DAYS",
        default_value_t = 7300,
        value_parser = value_parser!(u32).range(1..=7300),
    )]
    days: u32,
}

#[derive(Debug, Args)]
struct IssueArgs {
    /// Directory of the CA
    #[arg(long, value_name = "DIR")]
    ca_dir: PathBuf,
    /// Where to write the bundle; nothing is overwritten
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// Issue for this node id, starting at 1
    #[arg(
        long,
        value_name = "N",
        value_parser = parse_node,
        conflicts_with = "client",
        required_unless_present_any = ["client", "like"],
    )]
    node: Option<u16>,
    /// Issue for this client name: lower-case letters, digits and dashes
    #[arg(long, value_name = "NAME")]
    client: Option<String>,
    /// A DNS name or IP address by which clients reach the node; may be repeated
    #[arg(long, value_name = "HOST", conflicts_with = "client")]
    host: Vec<String>,
    /// Keep the node id and host names, or the client name, of this bundle or certificate
    #[arg(long, value_name = "OLD", conflicts_with = "client")]
    like: Option<PathBuf>,
    /// Validity in days
    #[arg(
        long,
        value_name = "DAYS",
        default_value_t = 730,
        value_parser = value_parser!(u32).range(1..=7300),
    )]
    days: u32,
}

pub(crate) fn run(args: CertsArgs, context: Context<'_>) -> Result<Exit, Failure> {
    match args.command {
        CertsCommand::Init(args) => init(&args),
        CertsCommand::Cluster(command) => cluster::run(*command, context),
        CertsCommand::Issue(mut args) => {
            args.take_old_names()?;
            issue(&args, &rng()?).map_err(|error| refused(&error))?;
            terminal::message(format!("wrote the bundle to {}", args.out.display()));
            Ok(Exit::Done)
        }
    }
}

fn parse_node(text: &str) -> Result<u16, &'static str> {
    let id = Some(NodeName::parse_id(text)?).filter(|id| *id > 0);
    id.ok_or("node ids start at 1")
}

fn init(args: &InitArgs) -> Result<Exit, Failure> {
    let (rng, dir) = (rng()?, args.ca_dir.display());
    let (cluster, previous, next) = match &args.beside {
        None => {
            let next = format!(
                "keep {dir}/ca.key off the nodes; next: kelp certs issue --ca-dir {} --node 1 --out n1",
                for_shell(&dir)
            );
            (random_cluster(&rng), String::new(), next)
        }
        Some(path) => {
            let (cluster, previous) = read_previous(path, args.cluster.as_deref())?;
            let next = format!("next: kelp certs trust {}/ca.crt", for_shell(&dir));
            (cluster, previous, next)
        }
    };
    Authority::generate_for(cluster, DAY * args.days, &SystemClock::new(), &rng)
        .and_then(|authority| authority.beside(&previous).write(&args.ca_dir))
        .map_err(|error| refused(&error))?;
    terminal::line(cluster)?;
    terminal::message(format!("made the CA in {dir}: {next}"));
    Ok(Exit::Done)
}

/// The cluster and the PEM text of the CAs in a file.
fn read_previous(path: &Path, given: Option<&str>) -> Result<(ClusterId, String), Failure> {
    let unusable = |reason: &str| Failure::unusable(path, reason);
    let certificates = cluster::read_certificates(path)?;
    let cluster = given.map(str::parse::<ClusterId>).transpose();
    let mut cluster =
        cluster.map_err(|_| Failure::usage("--cluster: an id has 32 hexadecimal digits"))?;
    for certificate in &certificates {
        let summary = summarize_der(certificate).map_err(|reason| unusable(&reason))?;
        if !summary.is_ca {
            return Err(unusable("it is not a CA; give the ca.crt of a bundle"));
        }
        if let Identity::Authority(named) = summary.identity
            && *cluster.get_or_insert(named) != named
        {
            return Err(unusable(&format!(
                "it has a CA of another cluster, {named}"
            )));
        }
    }
    let unnamed = || unusable("it names no cluster; give --cluster, as `kelp status` shows it");
    Ok((cluster.ok_or_else(unnamed)?, pem::encode(&certificates)))
}

impl IssueArgs {
    /// Adds the names of `--like`. A node id that is given counts instead of the old one.
    fn take_old_names(&mut self) -> Result<(), Failure> {
        let Some(path) = &self.like else {
            return Ok(());
        };
        let unusable = |reason: &str| Failure::unusable(path, reason);
        let old = describe(&layout::certificate_in(path));
        let old = old.map_err(|error| Failure::caused(Exit::Usage, &error))?;
        match old.identity {
            _ if old.is_ca => return Err(unusable("it is a CA; give a bundle or its certificate")),
            Identity::Client(_, name) if self.node.is_none() && self.host.is_empty() => {
                self.client = Some(name);
            }
            Identity::Client(..) => {
                return Err(unusable("it is a client's, which has no node id or host"));
            }
            Identity::Node(_, node) => self.node = self.node.or(Some(node.get())),
            _ if self.node.is_none() => return Err(unusable("it names no node; give --node")),
            _ => {}
        }
        let hosts = old.names.into_iter().filter(|name| !is_internal_name(name));
        self.host.extend(hosts);
        Ok(())
    }
}

fn issue(args: &IssueArgs, rng: &dyn Rng) -> Result<(), CertsError> {
    let clock = SystemClock::new();
    let authority = Authority::open(&args.ca_dir)?;
    let lifetime = DAY * args.days;
    let bundle = match (args.node, &args.client) {
        (Some(node), _) => {
            let mut request = NodeRequest::local(NodeId::new(node));
            for host in &args.host {
                if !request.hosts.contains(host) {
                    request.hosts.push(host.clone());
                }
            }
            request.lifetime = lifetime;
            authority.issue_node(&request, &clock, rng)?
        }
        (None, client) => {
            let name = client.as_deref().unwrap_or_default();
            authority.issue_client(name, lifetime, &clock, rng)?
        }
    };
    bundle.write(&args.out)
}

fn refused(error: &CertsError) -> Failure {
    Failure::caused(Exit::Refused, error)
}
