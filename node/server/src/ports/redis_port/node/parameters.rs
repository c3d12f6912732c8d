//! CONFIG GET and CONFIG SET.
//!
//! A parameter is replicated (`kelp_redis::Settings`), local to this node until it restarts, or
//! fixed. Setting a fixed one succeeds only with the value that it has. `requirepass` changes the user
//! `default`, and cannot be read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicI64, Ordering};

use bytes::Bytes;
use kelp_admin::lock::lock;
use kelp_admin::logs::AUDIT_TARGET;
use kelp_raft::{SyncMode, SyncModeError};
use kelp_redis::acl::Action;
use kelp_redis::arguments::{integer, is, keyword, shown};
use kelp_redis::settings::{memory_value, refusal};
use kelp_redis::{DATABASE_COUNT, Glob, Reply, Request, Settings};
use kelp_state::LARGE_VALUE_BYTES_MAX;
use kelp_wire::RespVersion;

use super::acl::{authorize, set_user};
use crate::access::Actor;
use crate::ports::failure::{Effect, Failure, Result};
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::execute::Call;
use crate::ports::redis_port::proposal::Purpose;

/// More than there are parameters.
const PATTERN_COUNT_MAX: usize = 128;

/// The default of `slowlog-log-slower-than`, which is also the threshold of `kelp slowlog`.
pub(crate) const SLOW_MICROS: i64 = 100_000;

/// An index into `NUMBERS`.
#[derive(Clone, Copy)]
pub(crate) enum Local {
    SlowMicros,
    SlowCountMax,
    SpikeMillis,
    TrackedKeysMax,
}

/// Name, default, lowest and highest value. A slow log entry has up to 6 KiB.
const NUMBERS: [(&str, i64, i64, i64); 4] = [
    ("slowlog-log-slower-than", SLOW_MICROS, -1, i64::MAX),
    ("slowlog-max-len", 128, 0, 10_000),
    ("latency-monitor-threshold", 0, 0, i64::MAX),
    ("tracking-table-max-keys", 1_000_000, 0, i64::MAX),
];

/// Parameters that only tune Redis' memory layout or scheduling, with their defaults. They promise
/// a client nothing, and setup scripts set them, so they are checked and remembered. `ziplist` is an
/// old name of `listpack`.
const TUNING: [(&str, &str); 23] = [
    ("activerehashing", "yes"),
    ("hash-max-listpack-entries", "512"),
    ("hash-max-listpack-value", "64"),
    ("hll-sparse-max-bytes", "3000"),
    ("hz", "10"),
    ("lazyfree-lazy-eviction", "no"),
    ("lazyfree-lazy-expire", "no"),
    ("lazyfree-lazy-server-del", "no"),
    ("lazyfree-lazy-user-del", "no"),
    ("lazyfree-lazy-user-flush", "no"),
    ("list-compress-depth", "0"),
    ("list-max-listpack-size", "-2"),
    ("maxmemory-samples", "5"),
    ("rdbcompression", "yes"),
    ("dynamic-hz", "yes"),
    ("sanitize-dump-payload", "yes"),
    ("set-max-intset-entries", "512"),
    ("set-max-listpack-entries", "128"),
    ("set-max-listpack-value", "64"),
    ("stream-node-max-bytes", "4096"),
    ("stream-node-max-entries", "100"),
    ("zset-max-listpack-entries", "128"),
    ("zset-max-listpack-value", "64"),
];

/// The local parameters.
pub(crate) struct Parameters {
    numbers: [AtomicI64; NUMBERS.len()],
    tuning: Mutex<BTreeMap<String, String>>,
}

/// A checked CONFIG SET.
#[derive(Default)]
struct Update {
    replicated: Vec<Bytes>,
    sync_mode: Option<SyncMode>,
    numbers: Vec<(usize, i64)>,
    tuning: Vec<(String, String)>,
    password: Option<Bytes>,
}

impl Default for Parameters {
    fn default() -> Self {
        Self {
            numbers: NUMBERS.map(|(_, default, ..)| AtomicI64::new(default)),
            tuning: Mutex::new(
                TUNING
                    .map(|(name, value)| (name.to_owned(), value.to_owned()))
                    .into(),
            ),
        }
    }
}

impl Parameters {
    /// -1, which turns a threshold off, becomes the largest number.
    pub(crate) fn get(&self, parameter: Local) -> u64 {
        self.numbers[parameter as usize]
            .load(Ordering::Relaxed)
            .cast_unsigned()
    }
}

pub(crate) async fn config_get(context: &RedisContext, patterns: &[Bytes]) -> Result<Reply> {
    if patterns.len() > PATTERN_COUNT_MAX {
        return Err(Failure::new(format!(
            "ERR CONFIG GET takes at most {PATTERN_COUNT_MAX} patterns"
        )));
    }
    let patterns: Vec<_> = patterns
        .iter()
        .map(|pattern| Glob::new(&keyword(pattern)))
        .collect();
    let matches = |name: &str| {
        patterns
            .iter()
            .any(|pattern| pattern.matches(name.as_bytes()))
    };
    // Clients ask when they connect, so without a leader they get what this node knows.
    if Settings::default()
        .parameters()
        .iter()
        .any(|(name, _)| matches(name))
        && context.replica().leadership.route().is_some()
    {
        context.catch_up().await?;
    }
    let found = all_parameters(context)
        .into_iter()
        .filter(|(name, _)| matches(name));
    Ok(Reply::Map(
        found
            .flat_map(|(name, value)| [name, value].map(Reply::bulk))
            .collect(),
    ))
}

/// Checks all pairs before it applies the first.
pub(crate) async fn config_set(
    context: &RedisContext,
    by: &str,
    actor: Actor,
    pairs: &[Bytes],
) -> Result<Reply> {
    let Update {
        mut replicated,
        sync_mode,
        numbers,
        tuning,
        password,
    } = check_parameters(context, pairs)?;
    if password.is_some() {
        // Otherwise the right to tune a node would lead to all rights.
        authorize(context, actor, Action::SetUser).await?;
    }
    let names: Vec<_> = pairs.iter().step_by(2).map(|name| shown(name)).collect();
    let description = format!("config set {}", names.join(" ").to_lowercase());
    context.port.access.note(actor, &description);
    if let Some(mode) = sync_mode {
        context
            .replica()
            .raft
            .set_sync_mode(mode)
            .await
            .map_err(|error| sync_refusal(&error))?;
        tracing::info!(target: AUDIT_TARGET, %by, %mode, "a client set the sync mode");
    }
    let mut confirmed = Ok(Reply::ok());
    if !replicated.is_empty() {
        let values: Vec<_> = replicated.iter().map(|text| shown(text)).collect();
        tracing::info!(target: AUDIT_TARGET, %by, ?values, "a client sets Redis parameters");
        replicated.insert(0, "kelp.configure".into());
        let call = Call {
            database: 0,
            request: Request::command(replicated, RespVersion::V2),
            credential: actor.credential,
            number: None,
        };
        match context.propose(&call, Purpose::Command).await {
            Err(error) if error.effect == Effect::Executed => confirmed = Err(error),
            executed => executed?.into_result()?,
        }
        // It is executed; this only lets the connection's next command see it.
        let _applied_or_late = context.catch_up().await;
    }
    for (at, number) in numbers {
        context.parameters.numbers[at].store(number, Ordering::Relaxed);
    }
    lock(&context.parameters.tuning).extend(tuning);
    lock(&context.registry().tracking).trim(context.parameters.get(Local::TrackedKeysMax));
    // Last, because the client may lose its user by it.
    let rules = match password {
        None => return confirmed,
        Some(password) if password.is_empty() => vec!["nopass".into()],
        Some(password) => {
            let rule = [&b">"[..], &password].concat();
            vec!["on".into(), "resetpass".into(), rule.into()]
        }
    };
    set_user(context, actor, b"default", &rules)
        .await
        .and(confirmed)
}

fn check_parameters(context: &RedisContext, pairs: &[Bytes]) -> Result<Update> {
    if !pairs.len().is_multiple_of(2) {
        return Err(Failure::SYNTAX);
    }
    let (current, mut update, mut seen) =
        (all_parameters(context), Update::default(), BTreeSet::new());
    for pair in pairs.as_chunks::<2>().0 {
        let (name, value) = (
            shown(&pair[0])
                .to_lowercase()
                .replace("ziplist", "listpack"),
            &pair[1],
        );
        let refuse = |reason: &str| Err(refusal(&pair[0], reason).into());
        if name == "requirepass" {
            if update.password.replace(value.clone()).is_some() {
                return refuse("duplicate parameter");
            }
            continue;
        }
        let Some(now) = current.get(&name) else {
            return Err(Failure::new(format!(
                "ERR Unknown option or number of arguments for CONFIG SET - '{}'",
                shown(&pair[0])
            )));
        };
        if !seen.insert(name.clone()) {
            return refuse("duplicate parameter");
        } else if Settings::default().set(name.as_bytes(), value)? {
            if name == "notify-keyspace-events" && value.contains(&b'm') {
                return refuse("the class 'm' is not supported: reads send no keymiss events");
            }
            update.replicated.extend_from_slice(pair);
        } else if name == "appendfsync" {
            update.sync_mode = Some(shown(value).parse().map_err(|error| sync_refusal(&error))?);
        } else if let Some(at) = NUMBERS.iter().position(|number| number.0 == name) {
            let (.., lowest, highest) = NUMBERS[at];
            match integer(value) {
                Ok(number) if (lowest..=highest).contains(&number) => {
                    update.numbers.push((at, number));
                }
                Ok(_) => {
                    return refuse(&format!(
                        "argument must be between {lowest} and {highest} inclusive"
                    ));
                }
                Err(_) => return refuse("argument couldn't be parsed into an integer"),
            }
        } else if let Some((_, default)) = TUNING.iter().find(|(known, _)| *known == name) {
            if let Some(reason) = tuning_refusal(&name, default, value) {
                return refuse(reason);
            }
            update.tuning.push((name, shown(value).into_owned()));
        } else if !is(value, now) {
            return refuse("can't set immutable config");
        }
    }
    Ok(update)
}

/// Why `value` is not of the type of a tuning parameter.
fn tuning_refusal(name: &str, default: &str, value: &[u8]) -> Option<&'static str> {
    if !matches!(default, "yes" | "no") {
        let is_number = integer(value).is_ok() || memory_value(value).is_some();
        return (!is_number).then_some("argument couldn't be parsed into an integer");
    }
    let is_known = is(value, "yes")
        || is(value, "no")
        || (name == "sanitize-dump-payload" && is(value, "clients"));
    (!is_known).then_some("argument must be 'yes' or 'no'")
}

fn all_parameters(context: &RedisContext) -> BTreeMap<String, String> {
    let raft = &context.replica().raft;
    let fixed = [
        ("acl-pubsub-default", "resetchannels"),
        ("appendonly", "yes"),
        ("busy-reply-threshold", "5000"),
        ("latency-tracking", "yes"),
        ("lua-time-limit", "5000"),
        ("min-replicas-to-write", "0"),
        ("replica-read-only", "no"),
        ("save", ""),
        ("stream-idmp-duration", "100"),
        ("stream-idmp-maxsize", "100"),
        ("timeout", "0"),
    ];
    let own = [
        ("appendfsync", raft.sync_mode().to_string()),
        ("bind", context.address.ip().to_string()),
        ("databases", DATABASE_COUNT.to_string()),
        (
            "maxclients",
            context.port.slots.client_count_max().to_string(),
        ),
        ("port", context.address.port().to_string()),
        ("proto-max-bulk-len", LARGE_VALUE_BYTES_MAX.to_string()),
    ];
    let numbers = NUMBERS
        .iter()
        .zip(&context.parameters.numbers)
        .map(|((name, ..), number)| (*name, number.load(Ordering::Relaxed).to_string()));
    let named = numbers
        .chain(own)
        .chain(fixed.map(|(name, value)| (name, value.to_owned())))
        .chain(context.settings().parameters());
    let tuning = lock(&context.parameters.tuning).clone();
    let old_names = tuning
        .clone()
        .into_iter()
        .filter(|(name, _)| !name.starts_with("set-"))
        .map(|(name, value)| (name.replace("listpack", "ziplist"), value));
    named
        .map(|(name, value)| (name.to_owned(), value))
        .chain(tuning)
        .chain(old_names)
        .collect()
}

fn sync_refusal(error: &SyncModeError) -> Failure {
    refusal(b"appendfsync", &error.to_string()).into()
}
