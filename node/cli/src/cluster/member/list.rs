//! `kelp member list`.

use comfy_table::{Table, presets};
use futures_util::future::join_all;
use kelp_admin::cluster_view::{Answer, ClusterView, states};
use kelp_admin::status_report::StatusReport;
use kelp_command::{Exit, Failure, terminal};
use serde::Serialize;
use serde_json::json;

use crate::base::connection::Target;
use crate::base::output::print;
use crate::cluster::shard::routing::{Routing, ShardChoice};
use crate::cluster::status::query_members;

/// The JSON of `kelp member list`: its shape is fixed.
#[derive(Debug, Serialize)]
struct MemberList {
    members: Vec<ListedMember>,
    since: Option<u64>,
    changing: bool,
    /// The nodes whose view this is, if the others may have a newer one.
    #[serde(skip)]
    viewers: Option<String>,
}

#[derive(Debug, Serialize)]
struct ListedMember {
    id: u16,
    name: String,
    role: &'static str,
    state: &'static str,
    peer: String,
    client: String,
}

#[derive(Debug, Serialize)]
struct ListedShard {
    shard: u32,
    #[serde(flatten)]
    list: MemberList,
}

pub(super) async fn run(target: &Target, choice: ShardChoice) -> Result<Exit, Failure> {
    let mut list = MemberList::new(query_members(target).await?);
    let routing = Routing::find(target).await?;
    if routing.is_ambiguous(choice) {
        return list_shards(target, &routing).await;
    }
    let shard = routing.choose(choice, None)?;
    if !routing.shards().is_empty() {
        list = MemberList::of_shard(&routing, shard).await?;
    }
    print(target.output, &list, || list.table())
}

/// Lists the shards that answer, and names the others.
async fn list_shards(target: &Target, routing: &Routing) -> Result<Exit, Failure> {
    let numbers = routing.shards().iter().map(|shard| shard.shard);
    let lists = join_all(
        numbers
            .clone()
            .map(|shard| MemberList::of_shard(routing, shard)),
    )
    .await;
    let (mut shards, mut exit) = (Vec::new(), Exit::Done);
    for (shard, list) in numbers.zip(lists) {
        match list {
            Ok(list) => shards.push(ListedShard { shard, list }),
            Err(failure) => {
                terminal::message(format!("shard {shard}: {failure}"));
                exit = failure.exit;
            }
        }
    }
    print(target.output, &json!({ "shards": shards }), || {
        let section = |own: &ListedShard| format!("shard {}\n{}", own.shard, own.list.table());
        shards.iter().map(section).collect::<Vec<_>>().join("\n")
    })?;
    Ok(exit)
}

impl MemberList {
    async fn of_shard(routing: &Routing, shard: u32) -> Result<Self, Failure> {
        let members = routing.members(&routing.target(shard), shard).await;
        members.map(Self::new)
    }

    fn new((report, answers): (StatusReport, Vec<Answer>)) -> Self {
        let states = states(&answers).into_iter();
        let members = answers
            .iter()
            .zip(states)
            .map(|(answer, state)| ListedMember {
                id: answer.member.id,
                name: answer.member.name.clone(),
                role: if answer.member.voter {
                    "voter"
                } else {
                    "learner"
                },
                state,
                peer: answer.member.peer.clone(),
                client: answer.member.client.clone(),
            });
        Self {
            members: members.collect(),
            since: report.members_since,
            changing: report.members_changing,
            viewers: ClusterView::new(report.cluster_id, &answers).viewers(),
        }
    }

    fn table(&self) -> String {
        let note = self.viewers.as_ref().map_or_default(|viewers| {
            format!("as seen from {viewers}; the others are down, or cut off from here\n")
        });
        self.rows() + &note
    }

    fn rows(&self) -> String {
        let mut table = Table::new();
        let header = ["NODE", "NAME", "ROLE", "STATE", "PEER", "CLIENT"];
        table.load_style(presets::NOTHING).set_header(header);
        for member in &self.members {
            table.add_row([
                &member.id.to_string(),
                &member.name,
                member.role,
                member.state,
                &member.peer,
                &member.client,
            ]);
        }
        let since = self
            .since
            .map_or_else(|| "-".to_owned(), |since| since.to_string());
        let changing = if self.changing {
            "; a change of the voters is in progress"
        } else {
            ""
        };
        format!("{}\nSINCE {since}{changing}\n", table.trim_fmt())
    }
}
