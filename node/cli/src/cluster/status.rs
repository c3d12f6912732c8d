//! `kelp status`: queries every node and shows the combined view of the cluster.

use std::io::{self, IsTerminal};
use std::time::Duration;

use clap::Args;
use kelp_admin::cluster_view::{Answer, ClusterView, Health};
use kelp_admin::status_report::StatusReport;
use kelp_command::{Exit, Failure, block_on, terminal};
use tokio::time::{Instant, sleep};

use super::shard::routing::{Routing, ShardChoice};
use super::shard::summary::Summary;
use crate::base::connection::Target;
use crate::base::output::print;
use crate::base::{ClientArgs, Context};

mod histories;
mod members;

pub(crate) use members::{query_members, query_members_for, query_shard_for, query_status};

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct StatusArgs {
    #[command(flatten)]
    choice: ShardChoice,
    #[command(flatten)]
    client: ClientArgs,
}

const EXAMPLES: &str = "\
Discovers all nodes from any endpoint and queries each, directly or through another node. LAG is
the number of log entries not yet applied. SERVES shows which requests the node can serve.
VERSION is the release that it runs. A narrow terminal gets fewer columns.
`can lose N more` is the number of nodes that can fail without stopping writes. A voter whose
options differ in a way that matters at a failover is named, and the cluster is then degraded.
Exit codes: 0 healthy; 1 degraded but serving; 2 no quorum, writes are refused; 3 no node
answered; 5 two endpoints are on different histories. With several shards it shows one row
for each, and the worst gives the exit code.

Examples:
  kelp status
  kelp status -o json | jq '.nodes[] | select(.state != \"up\")'";

/// Far more than most elections take.
const ELECTION_TIME: Duration = Duration::from_secs(1);

pub(crate) fn run(args: StatusArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let target = args.client.resolve(context)?;
    let ((mut view, _), one_history) = block_on(async {
        let (view, compared) = tokio::join!(
            query_view(&target, query_members),
            histories::compare(&target)
        );
        Ok((view?, compared))
    })?;
    one_history?;
    let routing = block_on(Routing::find(&target))?;
    if routing.is_ambiguous(args.choice) {
        let summary = block_on(async { Ok(Summary::query(&routing).await) })?;
        print(target.output, &summary, || summary.text())?;
        return Ok(exit(summary.health));
    }
    let shard = routing.choose(args.choice, None)?;
    if !routing.shards().is_empty() {
        let members = async |target: &Target| routing.members(target, shard).await;
        (view, _) = block_on(query_view(&routing.nodes_of(shard)?, members))?;
    }
    let width = if io::stdout().is_terminal() {
        terminal::columns()
    } else {
        usize::MAX
    };
    print(target.output, &view, || view.table_within(width))?;
    Ok(exit(view.health()))
}

/// The exit codes 1 and 2 have a meaning of their own here.
fn exit(health: Health) -> Exit {
    match health {
        Health::Healthy => Exit::Done,
        Health::Degraded => Exit::Negative,
        Health::NoQuorum => Exit::Usage,
    }
}

/// Queries one group. Retries once without a quorum: elections are short, and writes wait.
pub(super) async fn query_view(
    target: &Target,
    members: impl AsyncFn(&Target) -> Result<(StatusReport, Vec<Answer>), Failure>,
) -> Result<(ClusterView, Vec<Answer>), Failure> {
    let query_once = async |target: &Target| {
        let (first, answers) = members(target).await?;
        Ok::<_, Failure>((ClusterView::new(first.cluster_id, &answers), answers))
    };
    let end = Instant::now() + target.timeout;
    let (view, answers) = query_once(target).await?;
    let left = end.saturating_duration_since(Instant::now());
    let left = left.checked_sub(ELECTION_TIME);
    let Some(left) =
        left.filter(|left| view.health() == Health::NoQuorum && *left >= ELECTION_TIME)
    else {
        return Ok((view, answers));
    };
    sleep(ELECTION_TIME).await;
    let again = query_once(&target.within(left)).await;
    Ok(again.unwrap_or((view, answers)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exit_code_tells_the_health() {
        let healths = [Health::Healthy, Health::Degraded, Health::NoQuorum];
        assert_eq!(healths.map(|health| exit(health).code()), [0, 1, 2]);
    }
}
