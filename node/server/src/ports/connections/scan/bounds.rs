//! The key range of a scan page, from the bounds and the cursor of its request.

use std::ops::Bound;

use bytes::Bytes;
use kelp_redis::acl::{Action, KeyAccess, MissingRight, Rights};
use kelp_state::NodeId;
use kelp_wire::{Scan, ScanBound, key_after_prefix};

use super::cursor::Cursor;

pub(super) struct Bounds {
    pub(super) start: Bound<Bytes>,
    pub(super) end: Bound<Bytes>,
    pub(super) prefix_bytes: u16,
    pub(super) snapshot_id: Option<(NodeId, u64)>,
}

impl Bounds {
    pub(super) fn of(scan: &Scan<'_>) -> Result<Self, &'static str> {
        let mut bounds = Self {
            start: Bound::Unbounded,
            end: Bound::Unbounded,
            prefix_bytes: 0,
            snapshot_id: None,
        };
        if !scan.start.is_empty() {
            bounds.start = Bound::Included(Bytes::copy_from_slice(scan.start));
        }
        match scan.bound {
            ScanBound::Unbounded => {}
            ScanBound::Before(end) => {
                if scan.cursor.is_none() && scan.start > end {
                    return Err("the end of the scan lies before its start");
                }
                bounds.end = Bound::Excluded(Bytes::copy_from_slice(end));
            }
            ScanBound::Prefix(prefix) => bounds.narrow_to_prefix(scan.start, prefix)?,
        }
        if let Some(cursor) = scan.cursor {
            let cursor = Cursor::decode(cursor)
                .ok_or("the cursor is not one of this cluster's; start the scan again")?;
            bounds.resume(scan, &cursor)?;
        }
        Ok(bounds)
    }

    fn narrow_to_prefix(&mut self, start: &[u8], prefix: &[u8]) -> Result<(), &'static str> {
        self.prefix_bytes = u16::try_from(prefix.len()).map_err(|_| "the prefix is too long")?;
        if start < prefix {
            self.start = Bound::Included(Bytes::copy_from_slice(prefix));
        }
        self.end = key_after_prefix(prefix).map_or(Bound::Unbounded, Bound::Excluded);
        Ok(())
    }

    fn resume(&mut self, scan: &Scan<'_>, cursor: &Cursor<'_>) -> Result<(), &'static str> {
        let last_key = Bytes::copy_from_slice(cursor.last_key);
        self.snapshot_id = cursor.snapshot_id;
        if scan.reverse {
            let prefix = &cursor.last_key[..usize::from(cursor.prefix_bytes)];
            self.narrow_to_prefix(scan.start, prefix)?;
            self.end = Bound::Excluded(last_key);
        } else {
            self.start = Bound::Excluded(last_key);
        }
        Ok(())
    }
}

/// Checks the range that the page covers, which a forged cursor cannot widen unnoticed. An invalid
/// scan passes, and is refused later.
pub(crate) fn check_scan(rights: &Rights, scan: &Scan<'_>) -> Result<(), MissingRight> {
    let root = rights.root();
    if root.allow(Action::Scan)
        && root.allow_all_keys(KeyAccess::Read)
        && root.allow_database(scan.database)
    {
        return Ok(());
    }
    Bounds::of(scan).map_or(Ok(()), |own| {
        check_range(rights, scan.database, &own.start, &own.end)
    })
}

pub(crate) fn check_range(
    rights: &Rights,
    database: u8,
    start: &Bound<Bytes>,
    end: &Bound<Bytes>,
) -> Result<(), MissingRight> {
    let (start, end) = half_open(start, end);
    rights.check_range(
        Action::Scan,
        database,
        (&start, end.as_deref()),
        KeyAccess::Read,
    )
}

/// The range of the page of a valid scan.
pub(crate) fn range_of(scan: &Scan<'_>) -> Option<(Vec<u8>, Option<Vec<u8>>)> {
    Bounds::of(scan)
        .ok()
        .map(|own| half_open(&own.start, &own.end))
}

/// The range of a valid scan that begins a snapshot.
pub(crate) fn snapshot_range(scan: &Scan<'_>) -> Option<(Vec<u8>, Option<Vec<u8>>)> {
    let bounds = scan.snapshot.then(|| Bounds::of(scan))?.ok()?;
    bounds
        .snapshot_id
        .is_none()
        .then(|| half_open(&bounds.start, &bounds.end))
}

pub(crate) fn half_open(start: &Bound<Bytes>, end: &Bound<Bytes>) -> (Vec<u8>, Option<Vec<u8>>) {
    let after = |key: &Bytes| [&key[..], &[0]].concat();
    let start = match start {
        Bound::Included(key) => key.to_vec(),
        Bound::Excluded(key) => after(key),
        Bound::Unbounded => Vec::new(),
    };
    let end = match end {
        Bound::Included(key) => Some(after(key)),
        Bound::Excluded(key) => Some(key.to_vec()),
        Bound::Unbounded => None,
    };
    (start, end)
}
