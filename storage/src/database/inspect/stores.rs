//! Lists and verifies the stores of a directory.

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;

use super::Inspection;
use crate::base::error::{OpenError, StorageError};
use crate::base::ids::KeyspaceId;
use crate::tables::manifest::{Loaded, Record};
use crate::tables::sstable::{BlockCache, OpenFiles};
use crate::tables::stores::{FileParts, Salvaged, Store, StoreMeta};

impl Inspection {
    /// The live stores after all edits of a manifest.
    pub(crate) fn stores(loaded: &Loaded) -> BTreeMap<KeyspaceId, StoreMeta> {
        let mut stores = BTreeMap::new();
        for record in loaded.edits.iter().flat_map(|(_, edit)| edit) {
            match record {
                Record::SetStore(id, store) => drop(stores.insert(*id, store.clone())),
                Record::DropKeyspace(id) => drop(stores.remove(id)),
                _ => {}
            }
        }
        stores
    }

    /// Verifies a store and describes the first damage, if any.
    pub(crate) fn store_fault(&self, meta: &StoreMeta) -> Option<String> {
        let mut check = match Store::open(self.file_parts(), meta.clone()) {
            Ok(store) => store.check(),
            Err(error) => return Some(error.to_string()),
        };
        loop {
            match check.step(usize::MAX) {
                Ok(step) if step.is_done => return None,
                Ok(_) => {}
                Err(error) => return Some(StorageError::from(error).to_string()),
            }
        }
    }

    /// Gives `visit` all that can be read of a store, until it fails.
    pub(crate) fn salvage<E>(
        &self,
        meta: &StoreMeta,
        mut visit: impl FnMut(Salvaged) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut result = Ok(());
        Store::salvage(self.file_parts(), meta, &mut |found| {
            result = visit(found);
            match result {
                Ok(()) => ControlFlow::Continue(()),
                Err(_) => ControlFlow::Break(()),
            }
        });
        result
    }

    /// Lists every entry of the live store `name`, and its damaged parts.
    pub(super) fn store<E: From<OpenError>>(
        &self,
        name: &str,
        mut emit: impl FnMut(String) -> Result<(), E>,
    ) -> Result<(), E> {
        let stores = self.load_manifest()?.as_ref().map(Self::stores);
        let mut stores = stores.into_iter().flat_map(BTreeMap::into_values);
        let meta = stores.find(|meta| meta.name() == name).ok_or_else(|| {
            let unused = io::Error::new(io::ErrorKind::NotFound, "no keyspace has this store");
            OpenError::io("read", self.path(name))(unused)
        })?;
        emit(store_line(&meta))?;
        self.salvage(&meta, |found| match found {
            Salvaged::Entry(key, change) => {
                let (kind, value) = change.into_stored();
                let key = key.escape_ascii();
                emit(format!("  {key} {kind:?} of {} bytes", value.len()))
            }
            Salvaged::Lost(error) => emit(format!("  {}", StorageError::from(error))),
        })
    }

    fn file_parts(&self) -> FileParts {
        let files = OpenFiles::new(Arc::clone(&self.vfs), 1);
        FileParts {
            vfs: Arc::clone(&self.vfs),
            directory: self.directory.clone(),
            cache: Arc::new(BlockCache::with_files(0, files)),
            damage: None,
            dead_files: Arc::default(),
        }
    }
}

pub(super) fn store_line(meta: &StoreMeta) -> String {
    let root = &meta.root;
    format!(
        "{} is a {} store in edition {}: {} entries use {} of {} bytes",
        meta.name(),
        meta.kind.of_keyspace(),
        root.edition,
        root.entries,
        root.used_bytes,
        root.file_bytes
    )
}
