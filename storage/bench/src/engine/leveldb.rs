//! `LevelDB`: the C++ library, through its C API. It compresses with Snappy.

mod ffi;

use std::ffi::{CStr, CString};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::{ptr, slice};

use anyhow::{Result, bail};

use super::{Engine, Setup, WRITE_BYTES};
use crate::data::Record;
use crate::tally::Tally;

struct LevelDb {
    // Fields are dropped in order, and the database uses the cache and the filter policy.
    database: Owned,
    _cache: Owned,
    _filter: Owned,
    reading: Owned,
    unsynced: Owned,
    synced: Owned,
}

// SAFETY: a database and its cache lock internally, and the other objects are only read.
unsafe impl Send for LevelDb {}
// SAFETY: as for `Send`.
unsafe impl Sync for LevelDb {}

pub(super) fn open(directory: &Path, setup: Setup) -> Result<Box<dyn Engine>> {
    let name = CString::new(directory.as_os_str().as_bytes())?;
    // SAFETY: each object is paired with its destructor, and lives as long as it is used.
    unsafe {
        let cache = Owned(
            ffi::leveldb_cache_create_lru(setup.cache_bytes),
            ffi::leveldb_cache_destroy,
        );
        let filter = Owned(
            ffi::leveldb_filterpolicy_create_bloom(10),
            ffi::leveldb_filterpolicy_destroy,
        );
        let options = Owned(ffi::leveldb_options_create(), ffi::leveldb_options_destroy);
        ffi::leveldb_options_set_create_if_missing(options.0, 1);
        // It has two memtables at most.
        ffi::leveldb_options_set_write_buffer_size(options.0, WRITE_BYTES / 2);
        ffi::leveldb_options_set_cache(options.0, cache.0);
        ffi::leveldb_options_set_filter_policy(options.0, filter.0);
        let reading = Owned(
            ffi::leveldb_readoptions_create(),
            ffi::leveldb_readoptions_destroy,
        );
        ffi::leveldb_readoptions_set_verify_checksums(reading.0, 1);
        let [unsynced, synced] = [0, 1].map(|sync| {
            let writing = ffi::leveldb_writeoptions_create();
            ffi::leveldb_writeoptions_set_sync(writing, sync);
            Owned(writing, ffi::leveldb_writeoptions_destroy)
        });
        let database = checked(|error| ffi::leveldb_open(options.0, name.as_ptr(), error))?;
        Ok(Box::new(LevelDb {
            database: Owned(database, ffi::leveldb_close),
            _cache: cache,
            _filter: filter,
            reading,
            unsynced,
            synced,
        }))
    }
}

impl LevelDb {
    /// Passes the entries from `start` to `visit`, until that returns false.
    fn visit_from(&self, start: &[u8], mut visit: impl FnMut(&[u8], &[u8]) -> bool) -> Result<()> {
        // SAFETY: an entry is read only from a valid iterator, and used before the iterator moves.
        unsafe {
            let entries = Owned(
                ffi::leveldb_create_iterator(self.database.0, self.reading.0),
                ffi::leveldb_iter_destroy,
            );
            ffi::leveldb_iter_seek(entries.0, start.as_ptr(), start.len());
            while ffi::leveldb_iter_valid(entries.0) != 0 {
                let (mut key_bytes, mut value_bytes) = (0, 0);
                let key = ffi::leveldb_iter_key(entries.0, &raw mut key_bytes);
                let value = ffi::leveldb_iter_value(entries.0, &raw mut value_bytes);
                if !visit(
                    slice::from_raw_parts(key, key_bytes),
                    slice::from_raw_parts(value, value_bytes),
                ) {
                    break;
                }
                ffi::leveldb_iter_next(entries.0);
            }
            checked(|error| ffi::leveldb_iter_get_error(entries.0, error))
        }
    }
}

impl Engine for LevelDb {
    fn put(&self, key: &[u8], value: &[u8], sync: bool) -> Result<()> {
        let options = if sync { &self.synced } else { &self.unsynced };
        // SAFETY: the objects are alive, and each pointer comes with the length of its slice.
        checked(|error| unsafe {
            ffi::leveldb_put(
                self.database.0,
                options.0,
                key.as_ptr(),
                key.len(),
                value.as_ptr(),
                value.len(),
                error,
            );
        })
    }

    fn delete(&self, key: &[u8]) -> Result<()> {
        let (database, options) = (self.database.0, self.unsynced.0);
        // SAFETY: as in `put`.
        checked(|error| unsafe {
            ffi::leveldb_delete(database, options, key.as_ptr(), key.len(), error);
        })
    }

    fn put_batch(&self, records: &[Record<'_>]) -> Result<()> {
        // SAFETY: as in `put`; the batch copies the records.
        unsafe {
            let batch = Owned(
                ffi::leveldb_writebatch_create(),
                ffi::leveldb_writebatch_destroy,
            );
            for Record { key, value } in records {
                ffi::leveldb_writebatch_put(
                    batch.0,
                    key.as_ptr(),
                    key.len(),
                    value.as_ptr(),
                    value.len(),
                );
            }
            checked(|error| ffi::leveldb_write(self.database.0, self.unsynced.0, batch.0, error))
        }
    }

    fn read(&self, key: &[u8], visit: &mut dyn FnMut(&[u8])) -> Result<()> {
        let (database, options) = (self.database.0, self.reading.0);
        let mut bytes = 0;
        // SAFETY: as in `put`. A value that is not null has `bytes` bytes, and the caller frees it.
        unsafe {
            let value = checked(|error| {
                ffi::leveldb_get(
                    database,
                    options,
                    key.as_ptr(),
                    key.len(),
                    &raw mut bytes,
                    error,
                )
            })?;
            if !value.is_null() {
                visit(slice::from_raw_parts(value, bytes));
                ffi::leveldb_free(value.cast());
            }
        }
        Ok(())
    }

    fn scan_prefix(&self, prefix: &[u8]) -> Result<Option<Tally>> {
        let mut tally = Tally::default();
        self.visit_from(prefix, |key, value| {
            let is_inside = key.starts_with(prefix);
            if is_inside {
                tally.add(key, value);
            }
            is_inside
        })?;
        Ok(Some(tally))
    }

    fn scan(&self, start: &[u8], count: usize) -> Result<usize> {
        let (mut bytes, mut left) = (0, count);
        if count > 0 {
            self.visit_from(start, |key, value| {
                bytes += key.len() + value.len();
                left -= 1;
                left > 0
            })?;
        }
        Ok(bytes)
    }

    /// Compacts a range without keys, which begins with a flush.
    fn flush(&self) -> Result<()> {
        let bound = b"!".as_ptr();
        // SAFETY: the database is alive, and the bound has one byte.
        unsafe { ffi::leveldb_compact_range(self.database.0, bound, 1, bound, 1) };
        Ok(())
    }

    /// Compacts everything, because no call waits for background work.
    fn settle(&self) -> Result<()> {
        // SAFETY: the database is alive, and null stands for no bound.
        unsafe { ffi::leveldb_compact_range(self.database.0, ptr::null(), 0, ptr::null(), 0) };
        Ok(())
    }
}

/// An object of the library, and its destructor.
struct Owned(ffi::Handle, unsafe extern "C" fn(ffi::Handle));

impl Drop for Owned {
    fn drop(&mut self) {
        // SAFETY: the function is the object's destructor, and this is its only call.
        unsafe { (self.1)(self.0) };
    }
}

/// Makes a call that can store an error message.
fn checked<T>(call: impl FnOnce(ffi::ErrorOut) -> T) -> Result<T> {
    let mut error = ptr::null_mut();
    let result = call(&raw mut error);
    if error.is_null() {
        return Ok(result);
    }
    // SAFETY: the library has stored a C string, which the caller frees.
    let message = unsafe {
        let message = CStr::from_ptr(error).to_string_lossy().into_owned();
        ffi::leveldb_free(error.cast());
        message
    };
    bail!("leveldb: {message}")
}
