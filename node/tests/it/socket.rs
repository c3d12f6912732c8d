//! A blocking connection, with or without TLS, for the tests' own clients of each protocol.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use kelp_client::Tls;
use kelp_server::security::tls::default_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, Stream, SupportedProtocolVersion};

/// Long enough that only a hang reaches it.
const TIMEOUT: Option<Duration> = Some(Duration::from_mins(1));

pub(crate) struct Socket {
    tcp: TcpStream,
    tls: Option<ClientConnection>,
}

impl Socket {
    pub(crate) fn open(address: &str) -> Self {
        Self::of(TcpStream::connect(address).expect("the port is open"))
    }

    pub(crate) fn of(tcp: TcpStream) -> Self {
        tcp.set_nonblocking(false).unwrap();
        tcp.set_nodelay(true).unwrap();
        tcp.set_read_timeout(TIMEOUT).unwrap();
        tcp.set_write_timeout(TIMEOUT).unwrap();
        Self { tcp, tls: None }
    }

    /// Runs the client's handshake. With TLS 1.3, a refused certificate shows only in a later read.
    pub(crate) fn with_tls(mut self, tls: &Tls) -> Self {
        let name = tls.server_name.clone().expect("it names the node");
        let mut tls = ClientConnection::new(Arc::clone(&tls.config), name).unwrap();
        while tls.is_handshaking() || tls.wants_write() {
            tls.complete_io(&mut self.tcp).expect("the node is trusted");
        }
        self.tls = Some(tls);
        self
    }

    pub(crate) fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        let Some(tls) = &mut self.tls else {
            return self.tcp.write_all(bytes);
        };
        let mut stream = Stream::new(tls, &mut self.tcp);
        stream.write_all(bytes)?;
        stream.flush()
    }

    pub(crate) fn close_sending_side(&self) {
        self.tcp.shutdown(Shutdown::Write).expect("it is open");
    }

    /// Whether bytes or the end have arrived. It does not wait.
    pub(crate) fn is_readable(&self) -> bool {
        self.tcp.set_nonblocking(true).unwrap();
        let peeked = self.tcp.peek(&mut [0]).map_err(|error| error.kind());
        self.tcp.set_nonblocking(false).unwrap();
        peeked != Err(ErrorKind::WouldBlock)
    }

    /// Appends more to the incomplete reply in `input`. Returns false at the end.
    pub(crate) fn receive(&mut self, input: &mut BytesMut) -> bool {
        // The reply is parsed again after each read, so reads are large and grow with it.
        let start = input.len();
        input.resize(start + start.clamp(64 << 10, 4 << 20), 0);
        let bytes = self.read(&mut input[start..]).expect("an orderly close");
        input.truncate(start + bytes);
        assert!(bytes > 0 || start == 0, "half a reply at the end");
        bytes > 0
    }
}

/// A timeout panics, so that no caller takes a hang for a closed connection.
impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = match &mut self.tls {
            Some(tls) => Stream::new(tls, &mut self.tcp).read(buffer),
            None => self.tcp.read(buffer),
        };
        match read.as_ref().map_err(io::Error::kind) {
            Err(ErrorKind::Interrupted) => self.read(buffer),
            Err(ErrorKind::WouldBlock | ErrorKind::TimedOut) => panic!("the node sends nothing"),
            _ => read,
        }
    }
}

/// A client that trusts one CA. `own` is its certificate and its key. All are in PEM.
pub(crate) fn client_config(
    versions: &[&'static SupportedProtocolVersion],
    authority: &str,
    own: Option<[&str; 2]>,
) -> Arc<ClientConfig> {
    let parse = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(parse(authority)).unwrap();
    let builder = ClientConfig::builder_with_provider(default_provider());
    let builder = builder.with_protocol_versions(versions).unwrap();
    let builder = builder.with_root_certificates(roots);
    let Some([certificate, key]) = own else {
        return Arc::new(builder.with_no_client_auth());
    };
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
    let config = builder.with_client_auth_cert(vec![parse(certificate)], key);
    Arc::new(config.expect("the key fits"))
}
