//! The used part of `leveldb/c.h`.
//!
//! The library is installed beside `RocksDB`, whose build script adds that directory to the
//! linker's path.

use std::ffi::{c_char, c_int, c_void};

/// Any of the library's opaque objects.
pub type Handle = *mut c_void;

/// Where a call stores its error message, which the caller frees.
pub type ErrorOut = *mut *mut c_char;

#[link(name = "leveldb")]
unsafe extern "C" {
    pub fn leveldb_open(options: Handle, name: *const c_char, error: ErrorOut) -> Handle;
    pub fn leveldb_close(database: Handle);
    pub fn leveldb_free(memory: Handle);
    pub fn leveldb_put(
        database: Handle,
        options: Handle,
        key: *const u8,
        key_bytes: usize,
        value: *const u8,
        value_bytes: usize,
        error: ErrorOut,
    );
    pub fn leveldb_delete(
        database: Handle,
        options: Handle,
        key: *const u8,
        key_bytes: usize,
        error: ErrorOut,
    );
    pub fn leveldb_write(database: Handle, options: Handle, batch: Handle, error: ErrorOut);
    pub fn leveldb_get(
        database: Handle,
        options: Handle,
        key: *const u8,
        key_bytes: usize,
        value_bytes: *mut usize,
        error: ErrorOut,
    ) -> *mut u8;
    pub fn leveldb_compact_range(
        database: Handle,
        start: *const u8,
        start_bytes: usize,
        end: *const u8,
        end_bytes: usize,
    );

    pub fn leveldb_create_iterator(database: Handle, options: Handle) -> Handle;
    pub fn leveldb_iter_destroy(iterator: Handle);
    pub fn leveldb_iter_seek(iterator: Handle, key: *const u8, key_bytes: usize);
    pub fn leveldb_iter_valid(iterator: Handle) -> u8;
    pub fn leveldb_iter_next(iterator: Handle);
    pub fn leveldb_iter_key(iterator: Handle, bytes: *mut usize) -> *const u8;
    pub fn leveldb_iter_value(iterator: Handle, bytes: *mut usize) -> *const u8;
    pub fn leveldb_iter_get_error(iterator: Handle, error: ErrorOut);

    pub fn leveldb_writebatch_create() -> Handle;
    pub fn leveldb_writebatch_destroy(batch: Handle);
    pub fn leveldb_writebatch_put(
        batch: Handle,
        key: *const u8,
        key_bytes: usize,
        value: *const u8,
        value_bytes: usize,
    );

    pub fn leveldb_options_create() -> Handle;
    pub fn leveldb_options_destroy(options: Handle);
    pub fn leveldb_options_set_create_if_missing(options: Handle, create: u8);
    pub fn leveldb_options_set_write_buffer_size(options: Handle, bytes: usize);
    pub fn leveldb_options_set_cache(options: Handle, cache: Handle);
    pub fn leveldb_options_set_filter_policy(options: Handle, policy: Handle);
    pub fn leveldb_cache_create_lru(bytes: usize) -> Handle;
    pub fn leveldb_cache_destroy(cache: Handle);
    pub fn leveldb_filterpolicy_create_bloom(bits_per_key: c_int) -> Handle;
    pub fn leveldb_filterpolicy_destroy(policy: Handle);
    pub fn leveldb_readoptions_create() -> Handle;
    pub fn leveldb_readoptions_destroy(options: Handle);
    pub fn leveldb_readoptions_set_verify_checksums(options: Handle, verify: u8);
    pub fn leveldb_writeoptions_create() -> Handle;
    pub fn leveldb_writeoptions_destroy(options: Handle);
    pub fn leveldb_writeoptions_set_sync(options: Handle, sync: u8);
}
