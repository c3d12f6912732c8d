//! The report of `kelp usage`, from the answers of the nodes. Format: `docs/formats/shards.md`.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use kelp_command::json_bytes::JsonBytes;
use kelp_redis::cluster::slot_of;
use kelp_state::NodeId;
use serde::{Deserialize, Serialize};

use super::own::{NodeRequests, NodeSizes};
use super::selection::decode;

/// The names in one list. Three lists fit into a frame, even if JSON escapes each byte.
const NAME_BYTES_MAX: usize = 256 << 10;

/// The keys that are named for one slot.
const SLOT_KEY_COUNT: usize = 3;

/// With fewer sampled rows, the standard error of a figure exceeds an eighth.
const ROUGH_ROW_COUNT: u64 = 64;

/// The busiest keys, the largest keys and the bytes by prefix. Each list has the highest first.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Usage {
    /// By their requests through all nodes and ports.
    pub busiest: Vec<BusyKey>,
    /// By their bytes.
    pub largest: Vec<LargeKey>,
    /// By their bytes.
    pub prefixes: Vec<PrefixUsage>,
    /// All prefixes, also those that are not listed.
    pub total: Total,
    /// The time that the requests cover.
    pub window_seconds: u64,
    /// Whether nothing is missing.
    pub complete: bool,
    /// The nodes whose requests are missing.
    pub missing_nodes: Vec<u16>,
    /// The shards whose sizes are missing.
    pub missing_shards: Vec<u32>,
    /// What limits the figures, as sentences for the operator.
    pub notes: Vec<String>,
}

/// The name of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyName {
    /// As text, if it is UTF-8.
    pub key: JsonBytes,
    /// In base64url, for a parameter of the HTTP API.
    pub key64: String,
}

/// A key with its requests, which are estimated from a sample.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BusyKey {
    /// Its database.
    pub db: u8,
    /// Its name.
    #[serde(flatten)]
    pub name: KeyName,
    /// The shard that serves it.
    pub shard: u32,
    /// The requests within the window.
    pub requests: u64,
    /// Their mean rate.
    pub per_second: f64,
}

/// A key with its size.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LargeKey {
    /// Its database.
    pub db: u8,
    /// Its name.
    #[serde(flatten)]
    pub name: KeyName,
    /// The shard that has it.
    pub shard: u32,
    /// As TYPE returns it.
    pub r#type: String,
    /// The elements of a collection.
    pub items: Option<u64>,
    /// Its rows, before compression.
    pub bytes: u64,
    /// Whether the bytes are counted. Otherwise they are estimated.
    pub exact: bool,
}

/// The keys that are equal up to their first separator behind the prefix of the query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PrefixUsage {
    /// Their database.
    pub db: u8,
    /// Their start. For the keys without a further separator, it is that of the query.
    pub prefix: JsonBytes,
    /// The same in base64url.
    pub prefix64: String,
    /// Their sums.
    #[serde(flatten)]
    pub total: Total,
}

/// The sums of some keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Total {
    /// With those that have expired and are not removed yet.
    pub keys: u64,
    /// Their rows, before compression.
    pub bytes: u64,
    /// Whether both are counted. Otherwise they are estimated.
    pub exact: bool,
}

/// One of the busiest keys of a slot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SlotKey {
    /// The slot.
    pub slot: u16,
    /// Its name.
    #[serde(flatten)]
    pub name: KeyName,
    /// Its requests, estimated from a sample.
    pub requests: u64,
}

/// The answers of one shard.
pub(super) struct ShardUsage {
    pub(super) requests: Vec<(NodeId, Option<NodeRequests>)>,
    pub(super) sizes: Option<NodeSizes>,
}

impl KeyName {
    fn of(key: &[u8]) -> Self {
        Self {
            key: JsonBytes::of(key),
            key64: URL_SAFE_NO_PAD.encode(key),
        }
    }
}

impl SlotKey {
    pub(super) fn all_of(answers: impl Iterator<Item = NodeRequests>) -> Vec<Self> {
        let mut sums = BTreeMap::<Bytes, u64>::new();
        for (_, key, requests) in answers.flat_map(|answer| answer.keys) {
            *sums.entry(decode(&key).unwrap_or_default()).or_default() += requests;
        }
        let mut sums: Vec<_> = sums.into_iter().collect();
        sums.sort_by_key(|(_, requests)| Reverse(*requests));
        let mut keys: Vec<Self> = Vec::new();
        for (key, requests) in within_bytes(sums, |(key, _)| key.len()) {
            let slot = u16::try_from(slot_of(&key)).expect("a slot has 14 bits");
            if keys.iter().filter(|own| own.slot == slot).count() < SLOT_KEY_COUNT {
                let name = KeyName::of(&key);
                keys.push(Self {
                    slot,
                    name,
                    requests,
                });
            }
        }
        keys
    }
}

impl Usage {
    pub(super) fn of(shards: Vec<(u32, ShardUsage)>, limit: u8) -> Self {
        let (mut usage, mut requests, mut sizes) = (Self::default(), Vec::new(), Vec::new());
        for (shard, answers) in shards {
            for (node, answer) in answers.requests {
                match answer {
                    Some(answer) => requests.push((shard, answer)),
                    None => usage.missing_nodes.push(node.get()),
                }
            }
            match answers.sizes {
                Some(answer) => sizes.push((shard, answer)),
                None => usage.missing_shards.push(shard),
            }
        }
        let limit = usize::from(limit);
        usage.add_requests(&requests, limit);
        usage.add_largest(&sizes, limit);
        usage.add_prefixes(&sizes, limit);
        usage.add_notes(&sizes, limit);
        usage
    }

    fn add_requests(&mut self, answers: &[(u32, NodeRequests)], limit: usize) {
        let mut sums = BTreeMap::<_, (u64, u64)>::new();
        for (shard, answer) in answers {
            // A node that has just started has a shorter window.
            let millis = answer.millis.max(1_000);
            self.window_seconds = self.window_seconds.max(millis / 1_000);
            for (db, key, requests) in &answer.keys {
                let key = decode(key).unwrap_or_default();
                let (sum, per_hour) = sums.entry((*db, key, *shard)).or_default();
                *sum += requests;
                *per_hour += requests.saturating_mul(3_600_000) / millis;
            }
        }
        let mut sums: Vec<_> = sums.into_iter().collect();
        sums.sort_by_key(|(_, (requests, _))| Reverse(*requests));
        let sums = within_bytes(sums, |((_, key, _), _)| key.len()).take(limit);
        let busiest = sums.map(|((db, key, shard), (requests, per_hour))| BusyKey {
            db,
            name: KeyName::of(&key),
            shard,
            requests,
            per_second: f64::from(u32::try_from(per_hour / 360).unwrap_or(u32::MAX)) / 10.0,
        });
        self.busiest = busiest.collect();
    }

    fn add_largest(&mut self, answers: &[(u32, NodeSizes)], limit: usize) {
        let mut keys = Vec::new();
        for (shard, answer) in answers {
            let own = answer.largest.iter();
            keys.extend(own.map(|own| (*shard, decode(&own.key).unwrap_or_default(), own)));
        }
        keys.sort_by_key(|(_, _, own)| Reverse(own.bytes));
        let keys = within_bytes(keys, |(_, key, _)| key.len()).take(limit);
        let largest = keys.map(|(shard, key, own)| LargeKey {
            db: own.db,
            name: KeyName::of(&key),
            shard,
            r#type: own.r#type.clone(),
            items: own.items,
            bytes: own.bytes,
            exact: own.exact,
        });
        self.largest = largest.collect();
    }

    fn add_prefixes(&mut self, answers: &[(u32, NodeSizes)], limit: usize) {
        self.total.exact = self.missing_shards.is_empty();
        // Each sum has the number of the shards that it is from and that have left out prefixes.
        let (mut sums, mut cut_count) = (BTreeMap::<_, (Total, usize)>::new(), 0);
        for (_, answer) in answers {
            let listed = answer.prefixes.iter().map(|(.., bytes)| bytes);
            let is_cut = usize::from(listed.sum::<u64>() < answer.total.bytes);
            cut_count += is_cut;
            for (db, prefix, keys, bytes) in &answer.prefixes {
                let prefix = decode(prefix).unwrap_or_default();
                let (sum, count) = sums.entry((*db, prefix)).or_default();
                (sum.keys, sum.bytes, *count) =
                    (sum.keys + keys, sum.bytes + bytes, *count + is_cut);
            }
            self.total.keys += answer.total.keys;
            self.total.bytes += answer.total.bytes;
            self.total.exact &= answer.total.exact;
        }
        let mut sums: Vec<_> = sums.into_iter().collect();
        sums.sort_by_key(|(_, (sum, _))| Reverse(sum.bytes));
        let sums = within_bytes(sums, |((_, prefix), _)| prefix.len()).take(limit);
        let prefixes = sums.map(|((db, prefix), (sum, count))| PrefixUsage {
            db,
            prefix: JsonBytes::of(&prefix),
            prefix64: URL_SAFE_NO_PAD.encode(&prefix),
            total: Total {
                exact: self.total.exact && count == cut_count,
                ..sum
            },
        });
        self.prefixes = prefixes.collect();
    }

    fn add_notes(&mut self, answers: &[(u32, NodeSizes)], limit: usize) {
        let notes = &mut self.notes;
        for node in &self.missing_nodes {
            notes.push(format!(
                "node {node} does not answer, or runs an older release: its requests are missing"
            ));
        }
        for shard in &self.missing_shards {
            notes.push(format!(
                "no node of shard {shard} has measured its keys: their sizes are missing"
            ));
        }
        for (shard, answer) in answers {
            if !answer.is_complete {
                notes.push(format!(
                    "shard {shard} still reads its data after a start: its sizes are too low, and large keys can be missing"
                ));
            } else if answer.is_late {
                notes.push(format!(
                    "shard {shard} has not read all sampled collections in time: it counts too few keys; ask again"
                ));
            }
        }
        self.complete = notes.is_empty();
        let highest = |figure: fn(&NodeSizes) -> u64| {
            let figures = answers.iter().map(|(_, answer)| figure(answer));
            figures.max().unwrap_or(0)
        };
        let (resolution, floor) = (highest(|own| own.resolution), highest(|own| own.floor));
        if resolution > 1 {
            let rough = size(resolution.saturating_mul(ROUGH_ROW_COUNT));
            notes.push(format!(
                "sums are estimates from a sample, and those below {rough} are rough; a longer prefix can give exact ones"
            ));
        }
        if self.largest.get(limit - 1).map_or(0, |last| last.bytes) < floor {
            let floor = size(floor);
            notes.push(format!(
                "keys of up to {floor} can be missing from the largest"
            ));
        }
    }
}

/// The first of `rows` whose names fit into one list.
pub(super) fn within_bytes<T>(
    rows: Vec<T>,
    name_bytes: impl Fn(&T) -> usize,
) -> impl Iterator<Item = T> {
    let mut bytes = 0;
    rows.into_iter().take_while(move |row| {
        bytes += name_bytes(row);
        bytes <= NAME_BYTES_MAX
    })
}

/// Rounds up.
fn size(bytes: u64) -> String {
    match bytes {
        ..0x1000 => format!("{bytes} bytes"),
        0x1000..0x10_0000 => format!("{} KiB", bytes.div_ceil(1 << 10)),
        _ => format!("{} MiB", bytes.div_ceil(1 << 20)),
    }
}
