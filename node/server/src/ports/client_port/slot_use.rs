//! Adds a request to the sample for `kelp shard slots`.

use kelp_redis::command::Command;
use kelp_wire::{ExtendedRequest, Operations, Request};

use super::needs::database_of;
use crate::replica::shard::{RequestSampler, SlotRequests};

#[cold]
pub(super) fn sample(
    sampler: &mut RequestSampler,
    requests: &SlotRequests,
    request: &ExtendedRequest<'_>,
) {
    if let ExtendedRequest::Redis {
        database, commands, ..
    } = request
    {
        let commands = commands.to_vec();
        let key = commands.iter().find_map(|words| {
            Command::resolve(words)
                .ok()?
                .keys_of(words)
                .into_iter()
                .next()
        });
        sampler.add(requests, key.map(|key| (*database, &key[..])));
    } else {
        let plain = request.plain();
        let key = plain
            .as_ref()
            .and_then(|plain| database_of(plain).zip(first_key(plain)));
        sampler.add(requests, key);
    }
}

fn first_key<'a>(request: &'a Request<'a>) -> Option<&'a [u8]> {
    let of_steps = |steps: Operations<'a>| steps.steps().next().map(|step| step.bytes().0);
    match *request {
        Request::Batch { operations, .. } => of_steps(operations),
        Request::Txn { transaction, .. } => {
            let compared = transaction
                .comparisons()
                .next()
                .map(|compared| compared.key);
            compared.or_else(|| of_steps(transaction.then))
        }
        Request::Scan(_) | Request::Watch(_) => None,
        _ => Some(request.key()),
    }
}
