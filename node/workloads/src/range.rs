//! Ranges of keys, and what a page of a scan says about them.

use bytes::Bytes;

use kelp_history::{Call, Operation, Page, Record, Seen};

/// All keys that begin with `prefix`, in order.
///
/// # Panics
/// When the prefix does not end with a character below `~`.
pub(crate) fn prefixed(prefix: &str) -> Page {
    let mut end = prefix.as_bytes().to_vec();
    let last = end.last_mut().expect("a prefix is not empty");
    assert!(*last < b'~', "the prefix {prefix} has no simple end");
    *last += 1;
    Page {
        start: prefix.to_owned().into(),
        end: Some(end.into()),
        limit: None,
        reverse: false,
    }
}

/// The range that a page covers, from `first` up to `end`, and all records in it.
pub(crate) struct Shown<'a> {
    pub(crate) first: Bytes,
    pub(crate) end: Option<Bytes>,
    pub(crate) records: &'a [Record],
}

/// The range and records of a successful scan.
pub(crate) fn shown(call: &Call) -> Option<Shown<'_>> {
    let Operation::Scan(page) = &call.operation else {
        return None;
    };
    let Seen::Records { records, more } = &call.reply()?.seen else {
        return None;
    };
    let mut shown = Shown {
        first: page.start.clone(),
        end: page.end.clone(),
        records,
    };
    if let Some(last) = records.last().filter(|_| *more) {
        if page.reverse {
            shown.first = last.key.clone();
        } else {
            shown.end = Some(after(&last.key));
        }
    }
    Some(shown)
}

/// The key that follows `key` in the order of keys.
pub(crate) fn after(key: &Bytes) -> Bytes {
    let mut next = key.to_vec();
    next.push(0);
    next.into()
}
