//! Decides whether a new backup may replace the one in its directory.
//!
//! It may if it continues the same history and still has data. A cluster that starts again on empty
//! disks keeps its id, and in time passes the old revision. But each backup holds the audit record
//! of its own start, and only a continuation of that history has the same record (ADR 41).

use kelp_raft::access::AuditRecord;
use kelp_raft::{ClusterId, ScanRange, StateError, StateView};
use kelp_redis::DATABASE_COUNT;
use kelp_storage::{Backup, BackupFile, BackupFolder};

/// The reason why the earlier backup is kept.
pub(super) type Objection = String;

const OTHER_HISTORY: &str =
    "the cluster does not continue its history: it has lost its data, or went back in time";

/// The checks that need no file, and so come before any is copied.
pub(super) fn check_lists(earlier: &Backup, new: &Backup) -> Result<(), Objection> {
    if earlier.owner != new.owner {
        let [earlier, new] = [earlier, new].map(|backup| ClusterId::new(backup.owner));
        return Err(format!(
            "it is of cluster {earlier}, and the node belongs to cluster {new}"
        ));
    }
    if new.revision < earlier.revision {
        return Err(format!(
            "it reaches revision {}, and the node only {}: it has lost data, or is behind",
            earlier.revision, new.revision
        ));
    }
    // A disk that went back gives its file numbers out again.
    let kept = earlier.files()?;
    let is_reused = |file: &BackupFile| kept.iter().any(|old| old.name == file.name && old != file);
    if new.files()?.iter().any(is_reused) {
        return Err(OTHER_HISTORY.to_owned());
    }
    Ok(())
}

/// Compares what both backups hold. The files of both are in `folder`.
pub(super) fn check_contents(
    folder: &BackupFolder,
    earlier: &Backup,
    new: &Backup,
) -> Result<(), Objection> {
    let open = |backup| Ok::<_, StateError>(StateView::new(folder.view(backup)?));
    let earlier = open(earlier).and_then(|state| Contents::of(&state));
    let earlier = match earlier {
        Ok(earlier) => earlier,
        // A damaged backup cannot be restored, and must not keep an intact one out.
        Err(_) if folder.verify().is_err() => return Ok(()),
        Err(error) => return Err(format!("it cannot be compared with the new one: {error}")),
    };
    let objection = open(new).and_then(|state| earlier.objection_to(&state));
    let objection = objection.map_err(|error| format!("the new one cannot be read: {error}"))?;
    objection.map_or(Ok(()), |objection| Err(objection.to_owned()))
}

/// What a later backup must continue.
struct Contents {
    has_keys: bool,
    newest_record: Option<AuditRecord>,
}

impl Contents {
    fn of(state: &StateView) -> Result<Self, StateError> {
        Ok(Self {
            has_keys: has_keys(state)?,
            newest_record: state.audit_records(0, usize::MAX)?.pop(),
        })
    }

    fn objection_to(&self, new: &StateView) -> Result<Option<&'static str>, StateError> {
        if let Some(record) = &self.newest_record {
            let found = new.audit_records(record.number, 1)?.pop();
            // A higher number means that later records have displaced this one.
            if !found.is_some_and(|found| found == *record || found.number > record.number) {
                return Ok(Some(OTHER_HISTORY));
            }
        }
        // All keys of one shard may have gone to its child.
        let is_whole = new.shard_state()?.is_none_or(|state| state.is_whole());
        let is_emptied = is_whole && self.has_keys && !has_keys(new)?;
        Ok(is_emptied.then_some("it has keys, and the cluster has none"))
    }
}

fn has_keys(state: &StateView) -> Result<bool, StateError> {
    for database in 0..DATABASE_COUNT {
        if state.count(ScanRange::all(database), 1)? > 0 {
            return Ok(true);
        }
    }
    Ok(false)
}
