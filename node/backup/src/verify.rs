//! Reads every object that a restore could read, and plans with what is intact.

use std::collections::BTreeSet;

use kelp_state::ClusterId;

use crate::error::{RepositoryError, Result};
use crate::generation::table_name;
use crate::inventory::{Faults, Inventory, Scope};
use crate::repository::Repository;

/// Each round after the first reads only what was added meanwhile.
const ROUNDS_MAX: usize = 8;

impl Repository {
    /// Checks all tables and segments. The inventory knows the damaged ones, so its plans are those
    /// that a restore would end with. `on_read` gets the size of each piece of a table.
    pub async fn verify(&self, on_read: &dyn Fn(u64)) -> Result<Inventory> {
        let (mut faults, mut checked) = (Faults::new(), BTreeSet::new());
        for _ in 0..ROUNDS_MAX {
            // An object that has vanished may have been pruned, which the next listing shows.
            let (inventory, known_count) = (
                self.inventory_with(Scope::All, &faults).await?,
                faults.len(),
            );
            let mut note = |read: Result<()>| match read {
                Err(RepositoryError::Damaged { object, fault }) => {
                    faults.insert(object, fault);
                    Ok(())
                }
                read => read,
            };
            for generation in inventory.whole().filter_map(|own| own.generation.as_ref()) {
                for file in generation.files()? {
                    if checked.insert(table_name(&file)) {
                        let count = |_, piece: bytes::Bytes| {
                            on_read(piece.len() as u64);
                            Ok(())
                        };
                        note(self.read_table(&file, count).await)?;
                    }
                }
            }
            if let Some(cluster) = cluster_of(&inventory) {
                for name in &inventory.segments {
                    if checked.insert(name.to_string()) {
                        note(self.segment_of(cluster, *name).await.map(drop))?;
                    }
                }
            }
            if faults.len() == known_count {
                return Ok(inventory);
            }
        }
        let text = format!("{} changes faster than it can be verified", self.target());
        Err(RepositoryError::Unavailable(text))
    }
}

/// That of the newest generation, which may be one of an ancestor.
fn cluster_of(inventory: &Inventory) -> Option<ClusterId> {
    let newest = inventory.generations().last();
    let own = newest.map(|newest| ClusterId::new(newest.backup.owner));
    own.or_else(|| cluster_of(inventory.parent.as_ref()?))
}
