//! Queries the status of every member within the command's timeout.
//!
//! A member that this host cannot reach is queried through another node.

use std::time::Duration;

use futures_util::future::{Either, join_all, select};
use futures_util::stream::{FuturesUnordered, StreamExt};
use kelp_admin::cluster_view::Answer;
use kelp_admin::status_report::{ReportedMember, StatusReport};
use kelp_client::{ClientError, RequestOptions};
use kelp_command::failure::unreached_hint;
use kelp_command::refusal::is_denial;
use kelp_command::{Exit, Failure};
use kelp_server::observe::reports::{ReportKind, ReportRequest};
use kelp_server::ports::services::administration::ShardNode;
use tokio::time::{Instant, sleep, timeout_at};

use crate::base::connection::Target;

/// A node that needs longer to answer counts as down, unless `--timeout` says otherwise.
const NODE_TIME_MAX: Duration = Duration::from_secs(2);

/// The wait for other endpoints after the first reply; they may know a newer membership.
const OTHERS_TIME_MAX: Duration = Duration::from_millis(200);

/// The delay before a member is also queried through another node.
const HEAD_START: Duration = Duration::from_millis(100);

/// The command's deadline and the per-node timeout.
#[derive(Clone, Copy)]
struct Timeouts {
    end: Instant,
    node: Duration,
}

impl Timeouts {
    fn of(target: &Target) -> Self {
        let node = if target.is_timeout_given {
            target.timeout
        } else {
            NODE_TIME_MAX.min(target.timeout)
        };
        Self {
            end: Instant::now() + target.timeout,
            node,
        }
    }

    /// The deadline of a request that starts now.
    fn deadline(self) -> Instant {
        self.end.min(Instant::now() + self.node)
    }
}

/// An endpoint that answered, and its report.
struct Contact {
    endpoint: String,
    status: StatusReport,
}

/// Queries every member. Also returns the report of the most up-to-date endpoint.
pub(crate) async fn query_members(target: &Target) -> Result<(StatusReport, Vec<Answer>), Failure> {
    query_members_for(target, &[]).await
}

/// Like `query_members`, and also fetches `reports` from the members that answer.
pub(crate) async fn query_members_for(
    target: &Target,
    reports: &[ReportKind],
) -> Result<(StatusReport, Vec<Answer>), Failure> {
    let timeouts = Timeouts::of(target);
    let contacts = query_endpoints(target, timeouts).await?;
    let best = contacts.iter().max_by_key(|contact| contact.status.applied);
    let Some(best) = best else {
        return Err(no_answer(Vec::new(), &target.endpoints));
    };
    let report = best.status.clone();
    let answers = query_each(target, timeouts, &contacts, &report, reports).await?;
    // An endpoint that is cut off has missed the changes of the members since.
    let voters = answers.iter().filter(|answer| answer.member.voter);
    let newest = voters
        .filter_map(|answer| answer.report.as_ref())
        .max_by_key(|newer| newer.members_since)
        .filter(|newer| newer.members_since > report.members_since)
        .filter(|_| !report.hears_leader);
    let Some(newest) = newest else {
        return Ok((report, answers));
    };
    let answers = query_each(target, Timeouts::of(target), &contacts, newest, reports).await?;
    Ok((newest.clone(), answers))
}

/// Like `query_members_for`, for the shard of `nodes`. Endpoints of other shards pass queries on.
pub(crate) async fn query_shard_for(
    target: &Target,
    nodes: &[ShardNode],
    reports: &[ReportKind],
) -> Result<(StatusReport, Vec<Answer>), Failure> {
    let timeouts = Timeouts::of(target);
    let contacts = query_endpoints(target, timeouts).await?;
    let own = contacts.iter().map(|contact| &contact.status);
    let own = own.filter(|report| nodes.iter().any(|node| node.id == report.node));
    let mut report = own.max_by_key(|report| report.applied).cloned();
    let queries = nodes
        .iter()
        .map(|node| query_through(target, &contacts, node.id, timeouts.deadline()));
    let mut queries: FuturesUnordered<_> = queries.collect();
    // A node without data knows no members.
    while report
        .as_ref()
        .is_none_or(|report| report.members.is_empty())
        && let Some(answer) = queries.next().await
    {
        report = answer.ok().map(|(status, _)| status);
    }
    let report = report.ok_or_else(|| Failure::unavailable("none of its nodes answers"))?;
    let answers = query_each(target, timeouts, &contacts, &report, reports).await?;
    Ok((report, answers))
}

/// Queries the members that `report` lists.
async fn query_each(
    target: &Target,
    timeouts: Timeouts,
    contacts: &[Contact],
    report: &StatusReport,
    reports: &[ReportKind],
) -> Result<Vec<Answer>, Failure> {
    let (cluster, mut members) = (&report.cluster_id, report.members.clone());
    if members.is_empty() {
        members.push(lone_member(report, target));
    }
    // Each member proceeds independently, so silent ones do not use up the others' time.
    let answers = join_all(members.into_iter().map(|member| async move {
        let answer = query_member(target, timeouts, contacts, cluster, &member).await;
        let (status, route) = match answer {
            Ok(answer) => answer,
            Err(failure) => return Answer::silent(member, failure.message),
        };
        let reported = reports.iter().map(|kind| {
            let reported = route.report(target, *kind, timeouts.deadline());
            async move { reported.await.map_err(|failure| failure.message) }
        });
        Answer {
            reported: join_all(reported).await,
            ..Answer::heard(member, status)
        }
    }));
    let answers = answers.await;
    // A missing right is no fault of a node.
    let mut reported = answers.iter().flat_map(|answer| &answer.reported);
    match reported.find_map(|result| result.as_ref().err().filter(|text| is_denial(text))) {
        Some(denial) => Err(Failure::refused(denial)),
        None => Ok(answers),
    }
}

/// Queries the given endpoints. Fails if none answers.
async fn query_endpoints(target: &Target, timeouts: Timeouts) -> Result<Vec<Contact>, Failure> {
    let queries = target.endpoints.iter().map(|endpoint| async move {
        let status = query_status(target, endpoint, timeouts.deadline()).await?;
        Ok::<_, Failure>(Contact {
            endpoint: endpoint.clone(),
            status,
        })
    });
    let mut queries: FuturesUnordered<_> = queries.collect();
    let (mut contacts, mut failures) = (Vec::new(), Vec::new());
    let mut until = timeouts.end;
    while let Ok(Some(answer)) = timeout_at(until, queries.next()).await {
        match answer {
            Ok(answer) => {
                contacts.push(answer);
                until = until.min(Instant::now() + OTHERS_TIME_MAX);
            }
            Err(failure) => failures.push(failure),
        }
    }
    if contacts.is_empty() {
        let failure = no_answer(failures, &target.endpoints);
        let hint = unreached_hint(&failure.message);
        return Err(match failure.exit {
            Exit::Unavailable => failure.hint(hint),
            _ => failure,
        });
    }
    Ok(contacts)
}

/// Queries one member, both directly and through the `contacts`.
async fn query_member(
    target: &Target,
    timeouts: Timeouts,
    contacts: &[Contact],
    cluster: &str,
    member: &ReportedMember,
) -> Result<(StatusReport, Route), Failure> {
    let is_member =
        |report: &StatusReport| report.node == member.id && report.cluster_id == *cluster;
    let mut known = contacts.iter();
    if let Some(contact) = known.find(|contact| is_member(&contact.status)) {
        let route = Route::Direct(contact.endpoint.clone());
        return Ok((contact.status.clone(), route));
    }
    let deadline = timeouts.deadline();
    let direct = Box::pin(async {
        let status = query_status(target, &member.client, deadline).await?;
        if !is_member(&status) {
            let text = format!("another node answers at {}", member.client);
            return Err(Failure::refused(text));
        }
        Ok((status, Route::Direct(member.client.clone())))
    });
    let through = Box::pin(async {
        sleep(HEAD_START).await;
        query_through(target, contacts, member.id, deadline).await
    });
    match select(direct, through).await {
        Either::Left((Err(failure), through)) => through.await.map_err(|_| failure),
        Either::Right((Err(_), direct)) => direct.await,
        Either::Left((answer, _)) | Either::Right((answer, _)) => answer,
    }
}

/// Queries a member through one of the `contacts`.
async fn query_through(
    target: &Target,
    contacts: &[Contact],
    node: u16,
    deadline: Instant,
) -> Result<(StatusReport, Route), Failure> {
    let mut failure = no_answer(Vec::new(), &target.endpoints);
    for contact in contacts {
        let route = Route::Through {
            endpoint: contact.endpoint.clone(),
            node,
        };
        let report = route.report(target, ReportKind::Status, deadline).await;
        match report.and_then(|json| decode(&json, &contact.endpoint)) {
            Ok(status) if status.cluster_id == contact.status.cluster_id => {
                return Ok((status, route));
            }
            Ok(_) => {}
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

/// The route to a member.
#[derive(Clone, Debug)]
enum Route {
    /// At this endpoint.
    Direct(String),
    /// Through the node at `endpoint`.
    Through { endpoint: String, node: u16 },
}

impl Route {
    /// Asks the node for a report.
    async fn report(
        &self,
        target: &Target,
        kind: ReportKind,
        deadline: Instant,
    ) -> Result<String, Failure> {
        let endpoint = match self {
            Self::Direct(endpoint) | Self::Through { endpoint, .. } => endpoint,
        };
        let late = || Failure::unavailable(format!("{endpoint} does not answer in time"));
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(late());
        }
        let client = target.within(left).client_if_up(endpoint)?;
        let query = async {
            match self {
                Self::Direct(_) => match kind {
                    ReportKind::Status => client.status().await,
                    ReportKind::Metrics => client.metrics().await,
                    ReportKind::SlowLog => client.slow_log().await,
                },
                Self::Through { node, .. } => {
                    let question = ReportRequest {
                        report: kind,
                        node: *node,
                    };
                    let options = RequestOptions::default();
                    client.change_members(&question.encode(), &options).await
                }
            }
        };
        match timeout_at(deadline, query).await {
            Ok(answer) => answer.map_err(|error| match error {
                // No hint here: the right advice depends on the caller.
                ClientError::Unavailable { .. } => Failure::unavailable(error.to_string()),
                _ => Failure::from(&error),
            }),
            Err(_) => Err(late()),
        }
    }
}

/// Asks one node how it sees itself and the cluster.
pub(crate) async fn query_status(
    target: &Target,
    endpoint: &str,
    deadline: Instant,
) -> Result<StatusReport, Failure> {
    let route = Route::Direct(endpoint.to_owned());
    let json = route.report(target, ReportKind::Status, deadline).await?;
    decode(&json, endpoint)
}

fn decode(json: &str, endpoint: &str) -> Result<StatusReport, Failure> {
    serde_json::from_str(json).map_err(|error| {
        Failure::refused(format!(
            "{endpoint} sent a status that is not understood: {error}"
        ))
    })
}

/// Picks the error to report when no node answered, preferring a refusal to a connection error.
fn no_answer(mut failures: Vec<Failure>, endpoints: &[String]) -> Failure {
    let is_refusal = |failure: &Failure| failure.exit != Exit::Unavailable;
    let chosen = match failures.iter().position(is_refusal) {
        Some(position) => Some(failures.swap_remove(position)),
        None => failures.pop(),
    };
    let silence = || Failure::unavailable(format!("no node answers at {}", endpoints.join(", ")));
    chosen.unwrap_or_else(silence)
}

/// The member entry for a node that does not know the membership yet.
fn lone_member(report: &StatusReport, target: &Target) -> ReportedMember {
    ReportedMember {
        id: report.node,
        name: format!("n{}", report.node),
        voter: true,
        client: target.endpoints.first().cloned().unwrap_or_default(),
        peer: String::new(),
        http: String::new(),
    }
}

#[cfg(test)]
mod tests;
