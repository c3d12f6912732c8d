//! `GET /api/v1/cluster`: the status, samples and events of all members of one shard.

mod collected;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use axum::http::header::HOST;
use axum::response::Response;
pub(super) use collected::Collected;
use collected::MemberAnswer;
pub(crate) use collected::read_any_report;
use futures_util::future::join_all;
use kelp_admin::cluster_view::{ClusterView, Health};
use kelp_admin::status_report::ReportedMember;
use kelp_server::observe::history::{
    DiskFigures, Event, RecentRequest, SERIES, SampleRing, Samples,
};
use kelp_server::ports::http::hosts::{host_of, is_loopback};
use kelp_server::ports::services::administration::ReportedShard;
use serde::Serialize;

use super::login::Caller;
use super::{Api, Call};
use crate::{ApiError, Query, json_response};

/// The answer.
#[derive(Serialize)]
struct Cluster<'a> {
    node: u16,
    #[serde(skip_serializing_if = "Option::is_none")]
    shard: Option<u32>,
    version: &'static str,
    now_ms: u64,
    next: u64,
    health: Health,
    headline: String,
    warnings: Vec<String>,
    status: ClusterView,
    members: Vec<Member<'a>>,
    events: Vec<&'a Event>,
    caller: Caller,
}

#[derive(Serialize)]
struct Member<'a> {
    id: u16,
    name: &'a str,
    voter: bool,
    console: Option<String>,
    disk: Option<DiskFigures>,
    samples: Samples,
}

/// The parameters.
struct ClusterQuery {
    after: u64,
    series: Vec<&'static str>,
}

/// How the client has reached this node, from which follows how it reaches the others.
pub(super) struct ClientRoute<'a> {
    node: u16,
    /// The `Host` header.
    authority: &'a str,
    is_tls: bool,
    /// Plaintext is allowed although the port is not on loopback.
    is_insecure: bool,
}

pub(crate) async fn get(call: Call) -> Result<Response, ApiError> {
    let mut query = call.request.query()?;
    let other = other_shard(&call, query.parsed("shard")?)?;
    let (wanted, number) = (
        ClusterQuery::of(query)?,
        other.as_ref().map(|other| other.shard),
    );
    let rounds = Arc::clone(call.api.cluster.lock().await.entry(number).or_default());
    let (mut round, is_due) = rounds.join().await;
    if is_due {
        match other {
            Some(shard) => renew_other(&call.api, shard, &mut round.state).await,
            None => renew(&call.api, &mut round.state).await,
        }
        round.end();
    }
    let reached = ClientRoute::of(&call);
    let caller = Caller::new(call.rights()?, call.has_session);
    let now_ms = call.node.clock.wall().get();
    let mut answer = Cluster::new(&round.state, &wanted, &reached, caller, now_ms);
    answer.shard = number.or(call.node.own_shard());
    Ok(json_response(&answer))
}

/// The shard with this number, unless it is that of this node.
fn other_shard(call: &Call, number: Option<u32>) -> Result<Option<ReportedShard>, ApiError> {
    let map = call.node.shard_map();
    let Some(number) = number.filter(|number| *number != map.own) else {
        return Ok(None);
    };
    let found = map.shards.into_iter().find(|shard| shard.shard == number);
    found
        .map(Some)
        .ok_or_else(|| ApiError::bad_request(format!("there is no shard {number}")))
}

/// Like `renew`, for another shard.
async fn renew_other(api: &Api, shard: ReportedShard, collected: &mut Collected) {
    let clock = &api.parts.node.clock;
    let began_ms = clock.wall().get();
    let asked = shard.nodes.into_iter().map(|node| {
        let seconds = collected.seconds_missing(node.id, began_ms);
        let member = ReportedMember {
            id: node.id,
            name: node.name,
            voter: true,
            client: node.client,
            peer: node.peer,
            http: node.http,
        };
        async move {
            let heard = query_member(api, &member, seconds).await;
            (member, heard, clock.wall().get())
        }
    });
    let heard = join_all(asked).await;
    collected.renew(api.parts.node.cluster.to_string(), began_ms, heard);
    // The map does not say which nodes vote.
    let reports = collected
        .answers
        .iter()
        .filter_map(|answer| answer.report.as_ref());
    if let Some(newest) = reports.max_by_key(|report| report.applied).cloned() {
        for answer in &mut collected.answers {
            answer.member.voter = newest
                .members
                .iter()
                .any(|own| own.id == answer.member.id && own.voter);
        }
    }
}

/// Asks all members for what is new since their last answer.
async fn renew(api: &Api, collected: &mut Collected) {
    let (own, clock) = (api.parts.node.node.get(), &api.parts.node.clock);
    let (began_ms, history) = (clock.wall().get(), &api.parts.history);
    let status = api.parts.node.view.status();
    let (cluster_id, mut members) = (status.cluster_id.clone(), status.members.clone());
    if !members.iter().any(|member| member.id == own) {
        members.push(ReportedMember {
            id: own,
            name: format!("n{own}"),
            // It has not joined yet, or was removed.
            voter: members.is_empty(),
            client: String::new(),
            peer: String::new(),
            http: String::new(),
        });
    }
    let mut own_status = Some(status);
    let asked = members.into_iter().map(|member| {
        let seconds = collected.seconds_missing(member.id, began_ms);
        let own_status = own_status.take_if(|_| member.id == own);
        let own_report = own_status.map(|status| Box::new(history.report(seconds, status)));
        async move {
            let heard = match own_report {
                Some(report) => Ok(report),
                None => query_member(api, &member, seconds).await,
            };
            (member, heard, clock.wall().get())
        }
    });
    let heard = join_all(asked).await;
    collected.renew(cluster_id, began_ms, heard);
}

async fn query_member(api: &Api, member: &ReportedMember, recent_seconds: u32) -> MemberAnswer {
    let request = RecentRequest { recent_seconds }.encode();
    let json = api.request_report(member.id, request).await?;
    serde_json::from_str(&json).map_err(|error| format!("its report is not understood: {error}"))
}

impl<'a> Cluster<'a> {
    fn new(
        collected: &'a Collected,
        wanted: &ClusterQuery,
        reached: &ClientRoute<'_>,
        caller: Caller,
        now_ms: u64,
    ) -> Self {
        let status = ClusterView::new(collected.cluster_id.clone(), &collected.answers);
        let after = collected.resume_after(wanted.after);
        let samples_after = after.max(SampleRing::horizon(now_ms / 1_000));
        let has_metrics = caller.may.metrics;
        let series = if has_metrics { &wanted.series[..] } else { &[] };
        let members = collected.answers.iter().map(|answer| {
            let (member, mirror) = (&answer.member, &collected.mirrors[&answer.member.id]);
            Member {
                id: member.id,
                name: &member.name,
                voter: member.voter,
                console: reached.console_of(member),
                disk: mirror.disk.filter(|_| has_metrics),
                samples: mirror.samples.after(samples_after, series),
            }
        });
        let events = collected.events.iter();
        Self {
            node: reached.node,
            shard: None,
            version: env!("CARGO_PKG_VERSION"),
            now_ms,
            next: collected.next(),
            health: status.health(),
            headline: status.headline(),
            warnings: status.notes().lines().map(str::to_owned).collect(),
            status,
            members: members.collect(),
            events: events.filter(|event| event.at_ms / 1_000 > after).collect(),
            caller,
        }
    }
}

impl ClusterQuery {
    fn of(mut query: Query) -> Result<Self, ApiError> {
        let after = query.parsed("after")?.unwrap_or(0);
        let known = |name: &str| {
            SERIES.into_iter().find(|own| *own == name).ok_or_else(|| {
                ApiError::bad_request(format!(
                    "no series {name:?}; there are {}",
                    SERIES.join(", ")
                ))
            })
        };
        let series = match query.parsed::<String>("series")? {
            Some(names) => names
                .split_terminator(',')
                .map(known)
                .collect::<Result<_, _>>()?,
            None => SERIES.to_vec(),
        };
        query.finish()?;
        Ok(Self { after, series })
    }
}

impl<'a> ClientRoute<'a> {
    pub(super) fn of(call: &'a Call) -> Self {
        let host = call.request.head.headers.get(HOST);
        Self {
            node: call.node.node.get(),
            authority: host.and_then(|host| host.to_str().ok()).unwrap_or_default(),
            is_tls: call.is_tls,
            is_insecure: !call.is_tls && !call.api.parts.address.ip().is_loopback(),
        }
    }

    fn console_of(&self, member: &ReportedMember) -> Option<String> {
        self.console_at(member.id, &member.http, &member.peer)
    }

    /// The URL of a node's console, unless it is on a loopback address of another machine.
    pub(super) fn console_at(&self, node: u16, http: &str, peer: &str) -> Option<String> {
        let is_local = |address: &str| host_of(address).is_some_and(is_loopback);
        let (authority, is_tls) = if node == self.node {
            (self.authority, self.is_tls)
        } else if is_loopback(host_of(http)?) {
            let is_here = is_local(self.authority) && is_local(peer);
            is_here.then_some((http, self.is_tls))?
        } else {
            (http, !self.is_insecure)
        };
        let scheme = if is_tls { "https" } else { "http" };
        Some(format!("{scheme}://{authority}/"))
    }
}
