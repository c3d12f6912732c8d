//! Salvages the stores of tree and hash keyspaces.

use std::path::Path;
use std::sync::Arc;

use crate::base::error::StorageError;
use crate::database::checkpoint::link;
use crate::database::inspect::Inspection;
use crate::disk::vfs::Vfs;
use crate::tables::manifest::{Edit, Loaded, Record};
use crate::tables::sstable::BlockCache;
use crate::tables::stores::{FileParts, Salvaged, StoreFile, StoreMeta, StoreWriter};

/// Copies the intact stores into `new`, and the readable entries of the others. Returns one edit
/// for each.
pub(super) fn save_stores(
    inspection: &Inspection,
    loaded: &Loaded,
    new: &Path,
    vfs: &Arc<dyn Vfs>,
    faults: &mut Vec<String>,
) -> Result<Vec<Edit>, StorageError> {
    let mut edits = Vec::new();
    for (id, mut meta) in Inspection::stores(loaded) {
        let name = meta.name();
        if let Some(fault) = inspection.store_fault(&meta) {
            faults.push(fault);
            let parts = FileParts {
                vfs: Arc::clone(vfs),
                directory: new.to_owned(),
                cache: Arc::new(BlockCache::new(0)),
                damage: None,
                dead_files: Arc::default(),
            };
            let saved = save_entries(inspection, &meta, parts)?;
            let (left, all) = (saved.root.entries, meta.root.entries);
            faults.push(format!("{name}: {left} of {all} entries are saved"));
            meta = saved;
        } else {
            // A copy, because updates would also change a linked file in `lost/`.
            let bytes = Some(meta.root.file_bytes);
            link(&**vfs, &inspection.path(&name), &new.join(&name), bytes)?;
        }
        edits.push(vec![Record::SetStore(id, meta)]);
    }
    Ok(edits)
}

fn save_entries(
    inspection: &Inspection,
    meta: &StoreMeta,
    parts: FileParts,
) -> Result<StoreMeta, StorageError> {
    let mut writer = StoreWriter::create(StoreFile::new(parts, meta.kind, meta.birth))?;
    inspection.salvage(meta, |found| match found {
        Salvaged::Entry(key, change) => {
            let (kind, value) = change.into_stored();
            writer.apply(&key, kind, &value)
        }
        Salvaged::Lost(_) => Ok(()),
    })?;
    Ok(writer.finish()?.meta().clone())
}
