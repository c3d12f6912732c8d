//! Finds the keys that complete a prefix. It reads only names, only in the prefix's range, and
//! within fixed bounds of requests and time.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::select_ok;
use kelp_client::{Client, RequestOptions, ScanOptions, ScanRange};
use kelp_command::{Failure, block_on};
use kelp_wire::key_after_prefix;
use tokio::time::timeout;

use crate::base::connection::Target;

/// The editor takes no input meanwhile.
const TIME_MAX: Duration = Duration::from_secs(1);

/// The keys of one request, and the names of one list: about a screen.
const KEYS_MAX: usize = 60;

/// Each further page skips a group of keys.
const PAGES_MAX: usize = 12;

/// Keys that are equal up to one of these are listed as one group.
const SEPARATORS: &[u8] = b":/";

#[derive(Debug, PartialEq, Eq)]
pub(super) enum KeyMatches {
    Nothing,
    /// The only key.
    One(Bytes),
    /// What all keys start with; longer than the prefix.
    Longer(Bytes),
    /// At least two keys or groups, or `has_more`.
    Several {
        names: Vec<Bytes>,
        has_more: bool,
    },
}

/// Asks all endpoints at once and takes the first answer, so that a hung node costs no time.
pub(super) fn find(target: &Target, prefix: &[u8]) -> Result<KeyMatches, Failure> {
    let asked = target.endpoints.iter().map(|endpoint| {
        Box::pin(async move {
            let client = target.client_if_up(endpoint)?;
            let request = target.request_options();
            search(prefix, async |range, reverse| {
                read(&client, request, range, reverse).await
            })
            .await
        })
    });
    block_on(async {
        let Ok(answer) = timeout(TIME_MAX, select_ok(asked)).await else {
            let text = format!("no answer within {TIME_MAX:?}");
            return Err(Failure::unavailable(text));
        };
        answer.map(|(found, _)| found)
    })
}

/// The first `KEYS_MAX` keys of a range, or in reverse its last key.
async fn read(
    client: &Client,
    request: RequestOptions,
    range: ScanRange,
    reverse: bool,
) -> Result<Vec<Bytes>, Failure> {
    let mut scan = client.scan(ScanOptions {
        range,
        limit: Some(if reverse { 1 } else { KEYS_MAX as u64 }),
        reverse,
        keys_only: true,
        request,
        ..ScanOptions::default()
    });
    let mut keys = Vec::new();
    while let Some(page) = scan.next_entries().await.map_err(|error| {
        // Without the advice, which is about command lines.
        Failure::unavailable(error.to_string())
    })? {
        keys.extend(page.into_iter().map(|entry| entry.key));
    }
    Ok(keys)
}

async fn search(
    prefix: &[u8],
    read: impl AsyncFn(ScanRange, bool) -> Result<Vec<Bytes>, Failure>,
) -> Result<KeyMatches, Failure> {
    let all = || ScanRange::Prefix(Bytes::copy_from_slice(prefix));
    let mut page = read(all(), false).await?;
    let (Some(first), Some(mut last)) = (page.first().cloned(), page.last().cloned()) else {
        return Ok(KeyMatches::Nothing);
    };
    if page.len() == 1 {
        return Ok(KeyMatches::One(first));
    }
    if page.len() == KEYS_MAX {
        last = read(all(), true).await?.pop().unwrap_or(last);
    }
    let common = common_bytes(&first, &last);
    if common > prefix.len() {
        return Ok(KeyMatches::Longer(first.slice(..common)));
    }
    let mut names: Vec<Bytes> = Vec::new();
    for _ in 0..PAGES_MAX {
        names.extend(page.iter().map(|key| group(key, prefix.len())));
        names.dedup();
        let next = names.last().and_then(|name| after(name, prefix.len()));
        let Some(start) = next.filter(|start| *start <= last) else {
            let has_more = names.len() > KEYS_MAX;
            names.truncate(KEYS_MAX);
            return Ok(KeyMatches::Several { names, has_more });
        };
        if names.len() >= KEYS_MAX {
            break;
        }
        let end = key_after_prefix(prefix);
        page = read(ScanRange::Between { start, end }, false).await?;
    }
    names.truncate(KEYS_MAX);
    let has_more = true;
    Ok(KeyMatches::Several { names, has_more })
}

/// The length of the common start, which does not end within a character.
fn common_bytes(first: &[u8], last: &[u8]) -> usize {
    let pairs = first.iter().zip(last);
    let common = pairs.take_while(|(own, other)| own == other).count();
    let tail = first[..common].utf8_chunks().last();
    let is_text = str::from_utf8(first).is_ok();
    common
        - tail
            .filter(|_| is_text)
            .map_or(0, |tail| tail.invalid().len())
}

/// The key up to the first separator after the prefix.
fn group(key: &Bytes, prefix_bytes: usize) -> Bytes {
    let mut rest = key.iter().skip(prefix_bytes);
    match rest.position(|byte| SEPARATORS.contains(byte)) {
        Some(at) => key.slice(..=prefix_bytes + at),
        None => key.clone(),
    }
}

/// The first possible key after a key or a group.
fn after(name: &Bytes, prefix_bytes: usize) -> Option<Bytes> {
    let has_separator = name.last().is_some_and(|last| SEPARATORS.contains(last));
    if has_separator && name.len() > prefix_bytes {
        key_after_prefix(name)
    } else {
        Some([name, &[0][..]].concat().into())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::collections::BTreeSet;

    use futures_util::FutureExt;

    use super::*;

    /// Searches a set of keys. Fails on a read outside the prefix, or on too many reads.
    fn search_in(keys: impl IntoIterator<Item = String>, prefix: &str) -> KeyMatches {
        let keys: BTreeSet<Bytes> = keys.into_iter().map(Bytes::from).collect();
        let reads = Cell::new(0);
        let read = async |range, reverse| {
            reads.set(reads.get() + 1);
            let (start, end) = match range {
                ScanRange::Prefix(start) => (start.clone(), key_after_prefix(&start)),
                ScanRange::Between { start, end } => (start, end),
                ScanRange::All => (Bytes::new(), None),
            };
            assert!(start.starts_with(prefix.as_bytes()));
            assert_eq!(end, key_after_prefix(prefix.as_bytes()));
            let within = keys.range(start..).cloned();
            let mut within = within.filter(|key| end.as_ref().is_none_or(|end| key < end));
            Ok(if reverse {
                within.next_back().into_iter().collect()
            } else {
                within.take(KEYS_MAX).collect()
            })
        };
        let found = search(prefix.as_bytes(), read).now_or_never().unwrap();
        assert!(reads.get() <= PAGES_MAX + 2);
        found.unwrap()
    }

    fn numbered(prefix: &str, count: usize) -> impl Iterator<Item = String> {
        (0..count).map(move |number| format!("{prefix}{number:04}"))
    }

    #[test]
    fn the_common_start_is_that_of_all_keys_not_of_the_first_page() {
        let found = search_in(numbered("user:", 500), "u");
        assert_eq!(found, KeyMatches::Longer("user:0".into()));
        let found = search_in(["café".into(), "cafè".into()], "c");
        assert_eq!(found, KeyMatches::Longer("caf".into()));
        assert_eq!(
            search_in(numbered("a", 1), ""),
            KeyMatches::One("a0000".into())
        );
        assert_eq!(search_in(numbered("a", 1), "b"), KeyMatches::Nothing);
    }

    #[test]
    fn large_groups_are_skipped_and_listed_once() {
        let keys = numbered("k:a:", 500).chain(numbered("k:b/", 500));
        let keys = keys.chain(["k:", "k:c", "l"].map(String::from));
        let names = ["k:", "k:a:", "k:b/", "k:c"].map(Bytes::from).to_vec();
        let has_more = false;
        assert_eq!(
            search_in(keys, "k:"),
            KeyMatches::Several { names, has_more }
        );
    }

    #[test]
    fn a_list_is_bounded_in_names_and_in_requests() {
        let count = |found| match found {
            KeyMatches::Several { names, has_more } => (names.len(), has_more),
            other => panic!("{other:?}"),
        };
        assert_eq!(count(search_in(numbered("", 2_000), "")), (KEYS_MAX, true));
        let groups = (10..40).flat_map(|group| (0..70).map(move |key| format!("{group}:{key}")));
        assert_eq!(count(search_in(groups, "")), (PAGES_MAX, true));
    }
}
