//! `GET /api/v1/slow`: the slow requests of all shards, with only the keys the caller may read.

use std::collections::BTreeSet;

use axum::response::Response;
use futures_util::future::join_all;
use kelp_redis::acl::Rights;
use kelp_server::observe::reports::{ReportKind, ReportRequest, SlowRequest};
use kelp_server::ports::connections::VisibleKeys;
use serde::Serialize;

use super::{Api, Call};
use crate::{ApiError, json_response};

/// The answer.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct SlowRequests {
    requests: Vec<SlowRequest<Option<String>>>,
    missing: Vec<u16>,
}

pub(crate) async fn get(call: Call) -> Result<Response, ApiError> {
    call.request.query()?.finish()?;
    let (mut round, is_due) = call.api.slow.join().await;
    if is_due {
        round.state = collect(&call.api).await;
        round.end();
    }
    Ok(json_response(&round.state.shown_to(call.rights()?)))
}

async fn collect(api: &Api) -> SlowRequests {
    let own = api.parts.node.node.get();
    let members = api.parts.node.replica.raft.status().members;
    let shards = api.parts.node.shard_map().shards;
    let listed = shards
        .iter()
        .flat_map(|shard| &shard.nodes)
        .map(|node| node.id);
    let nodes: BTreeSet<_> = members.keys().map(|id| id.get()).chain(listed).collect();
    let others = nodes.into_iter().filter(|id| *id != own);
    let logs = join_all(others.map(|node| async move {
        let report = ReportKind::SlowLog;
        let log = api
            .request_report(node, ReportRequest { report, node }.encode())
            .await;
        (node, log.ok())
    }));
    let mut logs = logs.await;
    logs.push((
        own,
        Some(api.parts.node.reports.report(ReportKind::SlowLog)),
    ));
    SlowRequests::of(logs)
}

impl SlowRequests {
    /// Joins the reports of the members.
    fn of(logs: Vec<(u16, Option<String>)>) -> Self {
        let mut all = Self::default();
        for (node, log) in logs {
            match log.map(|log| SlowRequest::decode_all(node, &log)) {
                Some(Ok(log)) => all.requests.extend(log),
                _ => all.missing.push(node),
            }
        }
        all.requests.sort_by_key(|request| request.ago_ms);
        all
    }

    fn shown_to(&self, rights: &Rights) -> Self {
        let visible = VisibleKeys::of(rights);
        let mut shown = self.clone();
        for request in &mut shown.requests {
            request.key.take_if(|key| !visible.has_escaped(key));
        }
        shown
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::api::tests::{check_golden, rights};

    fn log(ago_ms: u64, key: &str) -> String {
        let entry = json!({
            "ago_ms": ago_ms, "took_ms": 130, "operation": "put", "status": "ok",
            "request_bytes": 40, "key": key, "client": "10.0.0.4:5000",
        });
        json!([entry]).to_string()
    }

    #[test]
    fn the_answer_is_golden() {
        let logs = vec![
            (1, None),
            (2, Some(log(5_100, r"a:\xff"))),
            (3, Some(log(20, "b:1"))),
            (4, Some("{}".to_owned())),
        ];
        let shown = SlowRequests::of(logs).shown_to(&rights("~a:* +@read"));
        check_golden("http_slow.json", &shown);
    }
}
