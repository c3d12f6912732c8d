//! Adds a request to the sample for `kelp shard slots` and `kelp usage`.

use kelp_redis::command::Command;
use kelp_redis::table::Flag;
use kelp_wire::{Operations, Request};

use super::needs::database_of;
use crate::replica::shard::{RequestSampler, SlotRequests};

#[cold]
pub(super) fn sample(sampler: &mut RequestSampler, requests: &SlotRequests, request: &Request<'_>) {
    if let Request::Redis {
        database, commands, ..
    } = request
    {
        let commands = commands.to_vec();
        let keys = commands.iter().filter_map(|words| {
            let command = Command::resolve(words).ok()?;
            (!command.has(Flag::PubSub)).then(|| command.keys_of(words))
        });
        let keys: Vec<_> = keys.flatten().map(|key| &key[..]).collect();
        sampler.add(requests, *database, &keys);
    } else if let Some(database) = database_of(request) {
        sampler.add(requests, database, &keys_of(request));
    } else {
        sampler.add(requests, 0, &[]);
    }
}

fn keys_of<'a>(request: &'a Request<'a>) -> Vec<&'a [u8]> {
    let of_steps = |steps: Operations<'a>| steps.steps().map(|step| step.bytes().0);
    match *request {
        Request::Batch { operations, .. } => of_steps(operations).collect(),
        Request::Txn { transaction, .. } => {
            let compared = transaction.comparisons().map(|compared| compared.key);
            let mut keys: Vec<_> = compared.chain(of_steps(transaction.then)).collect();
            // Most compare the key that they write.
            keys.dedup();
            keys
        }
        Request::Scan(_) | Request::Watch(_) => Vec::new(),
        _ => vec![request.key()],
    }
}
