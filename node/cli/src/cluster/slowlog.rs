//! `kelp slowlog`: shows recent slow requests.

use std::fmt::Write;

use clap::Args;
use kelp_command::{Exit, Failure, block_on, terminal};
use kelp_server::observe::reports::{ReportKind, SlowRequest};

use super::member::not_understood;
use super::shard::routing::Routing;
use crate::base::output::print;
use crate::base::{ClientArgs, Context};

#[derive(Debug, Args)]
#[command(after_help = "\
Each node keeps its last 128 requests that took 100 ms or more, including Redis commands, and
the last 128 that changed the cluster or deleted many keys. Times run from reading the request
until the reply is ready, and exclude the network. A key is shown only if you may read it.

Examples:
  kelp slowlog
  kelp slowlog -o json | jq '.[] | select(.took_ms > 1000)'")]
pub(crate) struct SlowlogArgs {
    #[command(flatten)]
    client: ClientArgs,
}

pub(crate) fn run(args: SlowlogArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let target = args.client.resolve(context)?;
    let routing = block_on(Routing::find(&target))?;
    let shards = block_on(routing.query_all(&[ReportKind::SlowLog]))?;
    let mut requests = Vec::new();
    for answer in shards.iter().flat_map(|shard| &shard.answers) {
        let node = answer.member.id;
        match answer.reported(0) {
            Ok(log) => {
                requests.extend(SlowRequest::decode_all(node, log).map_err(not_understood)?);
            }
            Err(reason) => terminal::message(format!("node {node} unavailable: {reason}")),
        }
    }
    requests.sort_by_key(|request| request.ago_ms);
    print(target.output, &requests, || table(&requests))
}

fn table(requests: &[SlowRequest]) -> String {
    if requests.is_empty() {
        return "no request took 100 ms or more\n".to_owned();
    }
    let mut text = format!(
        "{:>9}  {:>4}  {:<9}  {:>9}  {:>10}  {:<15}  {:<21}  KEY\n",
        "AGO", "NODE", "OPERATION", "TOOK", "BYTES", "STATUS", "CLIENT"
    );
    for request in requests {
        let SlowRequest {
            node,
            ago_ms,
            took_ms,
            operation,
            status,
            request_bytes,
            key,
            client,
        } = request;
        writeln!(
            text,
            "{:>8}s  {node:>4}  {operation:<9}  {took_ms:>7}ms  {request_bytes:>10}  {status:<15}  {client:<21}  {key}",
            ago_ms / 1_000,
        )
        .expect("text takes all writes");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_requests_are_lines_and_none_is_said() {
        let request = SlowRequest {
            node: 2,
            ago_ms: 5_100,
            took_ms: 130,
            operation: "put".to_owned(),
            status: "ok".to_owned(),
            request_bytes: 40,
            key: "colour".to_owned(),
            client: "10.0.0.4:5000".to_owned(),
        };
        let text = table(&[request]);
        let line = text.lines().nth(1).unwrap();
        let cells = line.split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(cells, "5s 2 put 130ms 40 ok 10.0.0.4:5000 colour");
        assert_eq!(table(&[]), "no request took 100 ms or more\n");
    }
}
