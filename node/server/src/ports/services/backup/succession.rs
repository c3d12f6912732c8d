//! Decides whether a new backup may replace the one in its directory.
//!
//! It may if it continues the same history and still has data (ADR 41).

use kelp_redis::DATABASE_COUNT;
use kelp_state::{ClusterId, Lineage, Position, Relation, ScanRange, StateError, StateView};
use kelp_storage::{Backup, BackupFile, BackupFolder};

/// The reason why the earlier backup is kept.
pub(super) type Objection = String;

const OTHER_HISTORY: &str = "the cluster does not continue its history";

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
        return Err(format!("{OTHER_HISTORY}: its disks went back in time"));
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
    let cluster = ClusterId::new(new.owner);
    let earlier = open(earlier).and_then(|state| Contents::of(cluster, &state));
    let earlier = match earlier {
        Ok(earlier) => earlier,
        // A damaged backup cannot be restored, and must not keep an intact one out.
        Err(_) if folder.verify().is_err() => return Ok(()),
        Err(error) => return Err(format!("it cannot be compared with the new one: {error}")),
    };
    let objection = open(new).and_then(|state| earlier.objection_to(&state));
    let objection = objection.map_err(|error| format!("the new one cannot be read: {error}"))?;
    objection.map_or(Ok(()), Err)
}

/// What a later backup must continue.
struct Contents {
    has_keys: bool,
    position: Position,
}

impl Contents {
    fn of(cluster: ClusterId, state: &StateView) -> Result<Self, StateError> {
        Ok(Self {
            has_keys: has_keys(state)?,
            position: Position::of(cluster, state)?,
        })
    }

    fn objection_to(&self, new: &StateView) -> Result<Option<Objection>, StateError> {
        match Lineage::of(self.position.cluster, new)?.relate(&self.position) {
            Relation::Past | Relation::Likely => {}
            Relation::Ahead(_) => return Ok(Some(OTHER_HISTORY.to_owned())),
            Relation::Other(cause) => return Ok(Some(format!("{OTHER_HISTORY}: {cause}"))),
        }
        // All keys of one shard may have gone to its child.
        let is_whole = new.shard_state()?.is_none_or(|state| state.is_whole());
        let is_emptied = is_whole && self.has_keys && !has_keys(new)?;
        Ok(is_emptied.then(|| "it has keys, and the cluster has none".to_owned()))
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
