//! What differs between operating systems (docs/adr/0072).

/// The advice after which pages no longer count as memory of the process. On macOS, `MADV_DONTNEED`
/// keeps them.
pub(crate) const RELEASE: libc::c_int = cfg_select! {
    target_os = "macos" => libc::MADV_FREE_REUSABLE,
    _ => libc::MADV_DONTNEED,
};
