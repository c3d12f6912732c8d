//! The metrics of the stored keys, and of their use through the Redis port.

use kelp_redis::DATABASE_COUNT;
use kelp_state::{AppliedTotals, DatabaseCounts, Estimate};

use crate::observe::Activity;
use crate::observe::metrics;
use crate::observe::samples::{Samples, number};

pub(super) fn samples(estimate: &Estimate, totals: AppliedTotals, resp: Activity) -> [Samples; 7] {
    // Database 0 is always there, so that a sum over an empty state is 0 and not absent.
    let by_database = |value: fn(&DatabaseCounts) -> u64| {
        let numbers = (0..=DATABASE_COUNT).filter(|_| estimate.is_complete);
        numbers.filter_map(move |database| {
            let counts = estimate.databases.iter().find(|it| it.database == database);
            let value = counts.map(value).or((database == 0).then_some(0))?;
            let label = match database {
                DATABASE_COUNT => "other".to_owned(),
                database => database.to_string(),
            };
            Some((label, number(value)))
        })
    };
    let bytes = estimate.is_complete.then(|| number(estimate.bytes));
    let lookups = [
        ("hit", number(resp.lookups.hits + totals.lookups.hits)),
        ("miss", number(resp.lookups.misses + totals.lookups.misses)),
    ];
    let network = [
        ("received", number(resp.input_bytes)),
        ("sent", number(resp.output_bytes)),
    ];
    [
        Samples::labelled(metrics::DATA_KEYS, by_database(|it| it.keys)),
        Samples::labelled(metrics::DATA_EXPIRING, by_database(|it| it.expiring_keys)),
        Samples::optional(metrics::DATA_BYTES, bytes),
        Samples::single(metrics::DATA_EXPIRED, number(totals.expired_keys)),
        Samples::single(metrics::DATA_EVICTED, number(totals.evicted_keys)),
        Samples::labelled(metrics::RESP_LOOKUPS, lookups),
        Samples::labelled(metrics::RESP_NETWORK, network),
    ]
}
