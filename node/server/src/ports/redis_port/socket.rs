//! The Unix socket for Redis clients on this host.
#![expect(
    clippy::disallowed_methods,
    reason = "a socket in the file system, which only a real process has"
)]

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::{Path, PathBuf};

use futures_util::future::BoxFuture;
use kelp_client::{BoxStream, Listener};
use tokio::net::{UnixListener, UnixStream};

/// The node's user and group may connect.
const MODE: u32 = 0o660;

/// What logs, audit records and CLIENT LIST show for the socket and its clients.
const ADDRESS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// A bound socket. Its file is removed when it is dropped.
pub(super) struct UnixSocket {
    listener: UnixListener,
    path: PathBuf,
}

impl UnixSocket {
    /// Replaces the socket that a killed process has left, but no other file.
    pub(super) async fn bind(path: &Path) -> io::Result<Self> {
        if let Ok(found) = fs::symlink_metadata(path) {
            if !found.file_type().is_socket() {
                let text = "the file exists and is not a socket";
                return Err(io::Error::new(ErrorKind::AlreadyExists, text));
            }
            let connected = UnixStream::connect(path).await;
            if connected.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused) {
                fs::remove_file(path)?;
            }
        }
        let socket = Self {
            listener: UnixListener::bind(path)?,
            path: path.to_owned(),
        };
        fs::set_permissions(path, Permissions::from_mode(MODE))?;
        Ok(socket)
    }
}

impl Listener for UnixSocket {
    fn accept(&self) -> BoxFuture<'_, io::Result<(BoxStream, SocketAddr)>> {
        Box::pin(async {
            let (stream, _) = self.listener.accept().await?;
            Ok((Box::new(stream) as BoxStream, ADDRESS))
        })
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(ADDRESS)
    }
}

impl Drop for UnixSocket {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_file(&self.path) {
            tracing::debug!(%error, "the file of the Redis socket stays");
        }
    }
}
