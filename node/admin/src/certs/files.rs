//! Certificate files on disk: created once, private keys for their owner only.
//!
//! They use `std::fs` directly: they belong to the operator, need permission bits, which the
//! storage `Vfs` lacks, and are not part of crash simulations.
#![expect(clippy::disallowed_methods, reason = "an operator's files, see above")]

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

use super::{CertsError, pem};

/// Holds a revocation list of 80,000 certificates. A larger file is not read into memory.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// Kubernetes puts this link into each volume of a secret.
const KUBERNETES_LINK: &str = "..data";
/// A key is in the volume itself, or in a folder for each pod, or in one below that.
const SECRET_DEPTH_MAX: usize = 3;

const MODE_PUBLIC: u32 = 0o644;
/// Owner only.
const MODE_DIRECTORY: u32 = 0o700;
const MODE_SECRET: u32 = 0o600;

/// Permission bits that a key must not have. Group read is allowed for container secret mounts.
const MODE_FORBIDDEN: u32 = 0o037;
const MODE_GROUP_WRITE: u32 = 0o020;
const MODE_SETGID: u32 = 0o2000;

pub(super) fn create_directory(path: &Path) -> Result<(), CertsError> {
    DirBuilder::new()
        .recursive(true)
        .mode(MODE_DIRECTORY)
        .create(path)
        .map_err(|source| io_error(path, source))
}

/// Refuses if any of the files is there.
pub(super) fn check_absent(paths: &[&Path]) -> Result<(), CertsError> {
    match paths.iter().find(|path| exists(path)) {
        Some(path) => Err(CertsError::Exists {
            path: (*path).to_owned(),
        }),
        None => Ok(()),
    }
}

pub(super) fn exists(path: &Path) -> bool {
    path.exists()
}

/// Replaces `to` by `from` in one step, durably.
pub(super) fn rename(from: &Path, to: &Path) -> Result<(), CertsError> {
    fs::rename(from, to).map_err(|source| io_error(to, source))?;
    sync_directory_of(to)
}

/// Makes the name of a file durable.
pub(super) fn sync_directory_of(path: &Path) -> Result<(), CertsError> {
    let directory = path.with_file_name(".");
    let synced = open(&directory)?.sync_all();
    synced.map_err(|source| io_error(&directory, source))
}

/// Removes a file; one that is not there is no error.
pub(super) fn remove(path: &Path) -> Result<(), CertsError> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(|source| io_error(path, source)),
    }
}

pub(super) fn write_public(path: &Path, text: &str) -> Result<(), CertsError> {
    create(path, text, MODE_PUBLIC)
}

pub(super) fn write_secret(path: &Path, text: &str) -> Result<(), CertsError> {
    create(path, text, MODE_SECRET)
}

/// The text of a file that holds no secret.
pub fn read_public(path: &Path) -> Result<String, CertsError> {
    let file = open(path)?;
    read(path, file)
}

/// Like [`read_public`], for a file that may be absent.
pub(super) fn read_optional(path: &Path) -> Result<Option<String>, CertsError> {
    match read_public(path) {
        Err(CertsError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some),
    }
}

pub(super) fn read_key(path: &Path) -> Result<String, CertsError> {
    let file = open(path)?;
    let metadata = file.metadata().map_err(|source| io_error(path, source))?;
    let mode = metadata.permissions().mode() & 0o777;
    if mode & MODE_FORBIDDEN != 0 && !is_kept_by_kubernetes(path, &metadata) {
        return Err(CertsError::KeyExposed {
            path: path.to_owned(),
            mode,
        });
    }
    read(path, file)
}

/// Kubernetes gives the files of a secret mode 0644, in a volume that only their pod can see. In
/// other volumes it lets the pod's group write, and gives each directory that group and setgid.
fn is_kept_by_kubernetes(key: &Path, metadata: &fs::Metadata) -> bool {
    let mut folders = key.ancestors().skip(1).take(SECRET_DEPTH_MAX);
    let is_in_secret = folders.any(|folder| exists(&folder.join(KUBERNETES_LINK)));
    let folder = key.with_file_name(".").metadata();
    let has_pod_group = folder
        .is_ok_and(|folder| folder.mode() & MODE_SETGID != 0 && folder.gid() == metadata.gid());
    is_in_secret || (has_pod_group && metadata.mode() & MODE_FORBIDDEN == MODE_GROUP_WRITE)
}

fn create(path: &Path, text: &str, mode: u32) -> Result<(), CertsError> {
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).mode(mode);
    let mut file = match options.open(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            return Err(CertsError::Exists {
                path: path.to_owned(),
            });
        }
        opened => opened.map_err(|source| io_error(path, source))?,
    };
    let written = file
        .write_all(text.as_bytes())
        .and_then(|()| file.sync_all());
    written.map_err(|source| io_error(path, source))
}

fn open(path: &Path) -> Result<File, CertsError> {
    File::open(path).map_err(|source| io_error(path, source))
}

fn read(path: &Path, file: File) -> Result<String, CertsError> {
    let malformed = |reason| CertsError::Malformed {
        path: path.to_owned(),
        reason,
    };
    let mut bytes = Vec::new();
    let mut limited = file.take(FILE_BYTES_MAX + 1);
    limited
        .read_to_end(&mut bytes)
        .map_err(|source| io_error(path, source))?;
    if limited.limit() == 0 {
        return Err(malformed(format!(
            "it has more than {FILE_BYTES_MAX} bytes"
        )));
    }
    let text = String::from_utf8(bytes)
        .map_err(|_| malformed("it is not PEM text; convert DER or UTF-16 first".to_owned()))?;
    Ok(pem::repaired(&text))
}

fn io_error(path: &Path, source: io::Error) -> CertsError {
    CertsError::Io {
        path: path.to_owned(),
        source,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_modes_of_kubernetes_are_accepted_beyond_the_usual() {
        let volume = tempfile::tempdir().unwrap();
        let folder = volume.path().join("kelp-0");
        fs::create_dir(&folder).unwrap();
        let key = folder.join("node.key");
        fs::write(&key, "key").unwrap();
        let is_read = |folder_mode, key_mode| {
            fs::set_permissions(&folder, fs::Permissions::from_mode(folder_mode)).unwrap();
            fs::set_permissions(&key, fs::Permissions::from_mode(key_mode)).unwrap();
            read_key(&key).is_ok()
        };
        assert!(is_read(0o755, 0o640) && is_read(0o2775, 0o660));
        assert!(!is_read(0o775, 0o660) && !is_read(0o2775, 0o664) && !is_read(0o755, 0o644));
        fs::create_dir(volume.path().join(KUBERNETES_LINK)).unwrap();
        assert!(is_read(0o755, 0o644));
    }
}
