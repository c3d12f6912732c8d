//! `kelp shard split`: plans a split, says how to start its nodes, and waits for its decision.

use std::time::Duration;

use clap::Args;
use indicatif::{HumanBytes, HumanDuration};
use kelp_command::progress::{Measure, Progress};
use kelp_command::{Exit, Failure, block_on, terminal};
use kelp_server::ports::services::administration::{
    ReportedShard, ReportedSplit, ShardNode, ShardQuery, ShardsReport, SplitRequest,
};
use kelp_server::ports::services::members::RequestedMember;
use serde::Serialize;
use tokio::time::sleep;

use super::preview::Preview;
use super::routing::join_peers;
use super::{ORDER_ADVICE, POLL_INTERVAL, query, request};
use crate::base::connection::Target;
use crate::base::output::{print, printable};
use crate::base::{ClientArgs, Context};
use crate::cluster::member::{not_understood, parse_member};
use crate::cluster::new_node::{Steps, Template};
use crate::cluster::status::query_shard_for;

#[derive(Debug, Args)]
#[command(after_help = "\
The new nodes copy the whole shard, and then leave it with the upper half of its slots. The command
prints how to start them. It needs `kelp shard enable`. Shards cannot be merged.

Examples:
  kelp shard split 0 --dry-run
  kelp shard split 0 10.0.0.4:4801,10.0.0.5:4801,10.0.0.6:4801 --wait")]
pub(super) struct SplitArgs {
    /// The shard to split, as shown by `kelp shard list`
    shard: u32,
    /// The new nodes, as many as the shard has voters: `[NAME=]HOST:PORT,...` of their peer ports
    #[arg(required_unless_present = "dry_run")]
    peers: Option<String>,
    /// The first slot of the new shard [default: the middle of the shard's slots]
    #[arg(long, value_name = "SLOT")]
    at: Option<u16>,
    /// Wait until the split is committed; exit with 5 if it is aborted
    #[arg(long)]
    wait: bool,
    /// Only show what would move
    #[arg(long, conflicts_with = "wait")]
    dry_run: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// A planned split. It is the JSON of `kelp shard split`.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Plan {
    shard: u32,
    pub(crate) child: u32,
    first_slot: u16,
    last_slot: u16,
    pub(crate) nodes: Vec<ShardNode>,
    /// The value of `--join` for the new nodes.
    join: String,
    /// What each new node copies; null if the parent has not answered.
    copy_bytes: Option<u64>,
    copy_seconds: Option<u64>,
    /// What moves; null if the parent has not answered.
    preview: Option<Preview>,
    #[serde(flatten)]
    steps: Steps,
    /// The members of the parent.
    #[serde(skip)]
    parent_nodes: Vec<ShardNode>,
    /// The members of all shards.
    #[serde(skip)]
    members: Vec<ShardNode>,
    /// A version of the map that has the split.
    #[serde(skip)]
    version: u64,
}

pub(super) fn run(args: SplitArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let members = args.peers.iter().flat_map(|peers| peers.split(','));
    let members = members
        .map(str::trim)
        .map(parse_member)
        .collect::<Result<_, _>>()?;
    let target = args.client.resolve(context)?;
    if args.dry_run {
        return block_on(dry_run(&target, args.shard, args.at, members));
    }
    block_on(async {
        // Nodes that run already can complete a split within moments of its plan.
        let preview = Preview::request(&target, args.shard, args.at).await;
        let mut plan = Plan::request(&target, args.shard, args.at, members, None).await?;
        // The split is planned, so its next steps are printed also without an estimate.
        if let Ok(report) = request(&target, SplitRequest::List).await {
            plan.estimate(&report);
        }
        plan.add_steps(&target).await;
        let warning = match &preview {
            Ok(preview) => preview.warning.clone(),
            Err(failure) => Some(format!("it is not known what moves: {}", failure.message)),
        };
        plan.preview = preview.ok();
        print(target.output, &plan, || plan.text())?;
        warn(warning);
        if args.wait {
            plan.wait(&target).await?;
            let (child, first, last) = (plan.child, plan.first_slot, plan.last_slot);
            terminal::message(format!("shard {child} has slots {first}-{last}"));
        }
        Ok(Exit::Done)
    })
}

async fn dry_run(
    target: &Target,
    shard: u32,
    at: Option<u16>,
    members: Vec<RequestedMember>,
) -> Result<Exit, Failure> {
    let preview = Preview::request(target, shard, at).await?;
    print(target.output, &preview, || {
        format!(
            "{}{ORDER_ADVICE}\nthis is a dry run: nothing was changed\n",
            preview.text()
        )
    })?;
    warn(preview.warning);
    if !members.is_empty() {
        let tried = query::<()>(target, ShardQuery::TrySplit { shard, members }).await;
        warn(
            tried
                .err()
                .map(|failure| format!("the split would be refused: {}", failure.message)),
        );
    }
    Ok(Exit::Done)
}

fn warn(warning: Option<String>) {
    if let Some(warning) = warning {
        terminal::message(format!("warning: {warning}"));
    }
}

impl Plan {
    /// Asks the cluster to plan a split.
    pub(crate) async fn request(
        target: &Target,
        shard: u32,
        at: Option<u16>,
        members: Vec<RequestedMember>,
        numbers: Option<(u32, u16)>,
    ) -> Result<Self, Failure> {
        let report = request(
            target,
            SplitRequest::Split {
                shard,
                at,
                members,
                numbers,
            },
        )
        .await?;
        let parent =
            find(&report, shard).ok_or_else(|| not_understood("a map without the shard"))?;
        let split = parent.split.clone().ok_or_else(|| aborted(parent))?;
        Ok(Self {
            shard,
            child: split.child,
            first_slot: split.first_slot,
            last_slot: parent.last_slot,
            nodes: split.nodes,
            join: join_peers(&report.shards, shard),
            version: report.version,
            parent_nodes: parent.nodes.clone(),
            members: report
                .shards
                .iter()
                .flat_map(|own| own.nodes.clone())
                .collect(),
            ..Self::default()
        })
    }

    /// Waits until the split is committed, also while no node answers.
    ///
    /// # Errors
    /// `Refused` if it is aborted.
    pub(crate) async fn wait(&self, target: &Target) -> Result<(), Failure> {
        let label = format!("splitting shard {}", self.shard);
        let progress = Progress::start(&label, Measure::Time);
        loop {
            match request(target, SplitRequest::List).await {
                Ok(report) if self.is_committed(&report)? => return Ok(()),
                Ok(report) => {
                    if let Some(split) = self.pending(&report) {
                        let step = printable(super::list::step(split));
                        progress.stage(&format!("{label}: {step}"), Measure::Time, 0);
                    }
                }
                Err(failure) if failure.exit == Exit::Unavailable => {}
                Err(failure) => return Err(failure),
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    fn is_committed(&self, report: &ShardsReport) -> Result<bool, Failure> {
        if find(report, self.child).is_some() {
            return Ok(true);
        }
        // The map of a node may be older than the plan.
        let is_gone = report.version >= self.version && self.pending(report).is_none();
        match find(report, self.shard) {
            Some(parent) if is_gone => Err(aborted(parent)),
            _ => Ok(false),
        }
    }

    fn pending<'a>(&self, report: &'a ShardsReport) -> Option<&'a ReportedSplit> {
        let split = find(report, self.shard)?.split.as_ref();
        split.filter(|split| split.child == self.child)
    }

    fn estimate(&mut self, report: &ShardsReport) {
        if let Some(load) = find(report, self.shard).and_then(|parent| parent.load.as_ref()) {
            let sent = load.bytes.saturating_mul(self.nodes.len() as u64);
            self.copy_bytes = Some(load.bytes);
            self.copy_seconds = sent.checked_div(load.snapshot_rate).map(|time| time.max(1));
        }
    }

    async fn add_steps(&mut self, target: &Target) {
        let answers = async { Ok(query_shard_for(target, &self.parent_nodes, &[]).await?.1) };
        let (template, _) = Template::query(target, self.shard, answers).await;
        self.steps = template.steps(&self.nodes, &self.members, &self.join);
    }

    fn text(&self) -> String {
        let Self {
            shard,
            child,
            first_slot,
            last_slot,
            ..
        } = self;
        let mut parts = vec![format!(
            "shard {child} will take slots {first_slot}-{last_slot} from shard {shard}\n"
        )];
        parts.extend(self.preview.as_ref().map(Preview::text));
        parts.extend(self.copy_bytes.zip(self.copy_seconds).map(|(bytes, seconds)| {
            let (bytes, time) = (HumanBytes(bytes), HumanDuration(Duration::from_secs(seconds)));
            format!("each new node copies {bytes} of tables: about {time} at this snapshot_rate\n")
        }));
        parts.push(self.steps.text());
        parts.push(format!(
            "{ORDER_ADVICE}\n\
             `kelp shard list` shows the progress, and `kelp shard cancel {shard}` aborts the split\n\
             once it is committed, it cannot be undone\n"
        ));
        parts.concat()
    }
}

fn find(report: &ShardsReport, number: u32) -> Option<&ReportedShard> {
    report.shards.iter().find(|shard| shard.shard == number)
}

fn aborted(parent: &ReportedShard) -> Failure {
    let cause = printable(
        parent
            .aborted
            .as_deref()
            .unwrap_or("the cause is in the log of its leader"),
    );
    Failure::refused(format!(
        "the split of shard {} was aborted: {cause}",
        parent.shard
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_split_is_aborted_only_if_a_newer_map_lacks_it() {
        let plan = Plan {
            child: 1,
            version: 5,
            ..Plan::default()
        };
        let outcome = |version, shards: &[(u32, Option<u32>)]| {
            let shards = shards.iter().map(|&(shard, child)| ReportedShard {
                shard,
                split: child.map(|child| ReportedSplit {
                    child,
                    ..ReportedSplit::default()
                }),
                ..ReportedShard::default()
            });
            plan.is_committed(&ShardsReport {
                version,
                own: 0,
                shards: shards.collect(),
            })
            .ok()
        };
        assert_eq!(outcome(4, &[(0, None)]), Some(false));
        assert_eq!(outcome(6, &[(0, Some(1))]), Some(false));
        assert_eq!(outcome(6, &[(0, None), (1, None)]), Some(true));
        assert_eq!(outcome(6, &[(0, None)]), None);
        assert_eq!(outcome(7, &[(0, Some(2))]), None);
    }
}
