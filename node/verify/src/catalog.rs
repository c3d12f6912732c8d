//! The workloads that suit real servers, and the ports that each needs.
//!
//! `leases` and `uploads` stay with the simulator: only its log can check the first, and the second
//! is made for slow disks.

use kelp_workloads::{STEADY, Target};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Port {
    Any,
    Client,
    Redis,
}

const CATALOG: [(&str, Port); 23] = [
    ("register", Port::Any),
    ("counter", Port::Any),
    ("monotonic", Port::Any),
    ("append", Port::Redis),
    ("set", Port::Client),
    ("scans", Port::Client),
    ("batches", Port::Client),
    ("bank", Port::Client),
    ("chains", Port::Client),
    ("retries", Port::Client),
    ("pipeline", Port::Client),
    ("mirror", Port::Client),
    ("ttl", Port::Any),
    ("expiry", Port::Any),
    ("mutex", Port::Any),
    ("lock", Port::Redis),
    ("redis-lists", Port::Redis),
    ("redis-watch", Port::Redis),
    ("redis-queues", Port::Redis),
    ("redis-scripts", Port::Redis),
    ("redis-pubsub", Port::Redis),
    ("redis-pages", Port::Redis),
    ("redis-fresh", Port::Redis),
];

/// The names that Jepsen's users know.
const ALIASES: [(&str, &[&str]); 5] = [
    ("list-append", &["append", "redis-lists"]),
    ("lock", &["lock", "mutex"]),
    ("queue", &["redis-queues"]),
    ("ttl", &["ttl", "expiry"]),
    ("watch", &["mirror", "redis-watch"]),
];

/// All names that [`select`] takes.
pub fn workload_names() -> Vec<&'static str> {
    let aliases = ALIASES.iter().map(|(name, _)| *name);
    CATALOG
        .iter()
        .map(|(name, _)| *name)
        .chain(aliases.filter(|alias| CATALOG.iter().all(|(name, _)| name != alias)))
        .collect()
}

/// The workloads of a run.
#[derive(Debug, PartialEq, Eq)]
pub struct Selection {
    /// Those that run. The one that measures pauses is always among them.
    pub chosen: Vec<&'static str>,
    /// Those that were wanted, and need a port that the target lacks.
    pub lacking_port: Vec<&'static str>,
}

/// Chooses the workloads that `wanted` names, or all if it is empty.
///
/// # Errors
/// A name of which nothing can run on `target`.
pub fn select(wanted: &[String], target: &Target) -> Result<Selection, String> {
    let fits = |needs| match needs {
        Port::Any => true,
        Port::Client => target.client_port.is_some(),
        Port::Redis => target.redis_port.is_some(),
    };
    let covers = |wanted: &str, name| {
        let is_alias = |(alias, names): &(&str, &[&str])| *alias == wanted && names.contains(&name);
        wanted == name || ALIASES.iter().any(is_alias)
    };
    let runs = |wanted: &&String| {
        CATALOG
            .iter()
            .any(|(name, needs)| covers(wanted, name) && fits(*needs))
    };
    if let Some(name) = wanted.iter().find(|name| !runs(name)) {
        return Err(name.clone());
    }
    let (mut chosen, mut lacking_port) = (Vec::new(), Vec::new());
    for (name, needs) in CATALOG {
        if wanted.is_empty() || wanted.iter().any(|wanted| covers(wanted, name)) {
            if fits(needs) {
                &mut chosen
            } else {
                &mut lacking_port
            }
            .push(name);
        }
    }
    chosen.push(STEADY);
    Ok(Selection {
        chosen,
        lacking_port,
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn an_alias_runs_those_of_its_workloads_that_the_ports_allow() {
        let redis = Target {
            redis_port: Some(Arc::new(|_| String::new())),
            ..Target::default()
        };
        let select = |name: &str| select(&[name.to_owned()], &redis);
        let watch = select("watch").unwrap();
        assert_eq!(watch.chosen, ["redis-watch", "steady"]);
        assert_eq!(watch.lacking_port, ["mirror"]);
        assert_eq!(select("lock").unwrap().chosen, ["mutex", "lock", "steady"]);
        assert_eq!(select("ttl").unwrap().chosen, ["ttl", "expiry", "steady"]);
        assert_eq!(select("bank"), Err("bank".to_owned()));
        assert!(
            CATALOG
                .iter()
                .all(|(name, _)| kelp_workloads::named(name).is_some())
        );
    }
}
