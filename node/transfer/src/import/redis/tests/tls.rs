//! Which servers a `rediss://` address accepts.
#![expect(
    clippy::disallowed_methods,
    reason = "the source is a real socket with its own thread"
)]

use std::io::{self, BufReader, Write};
use std::net::TcpListener;

use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig, ServerConnection, StreamOwned};

use super::*;

type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

fn self_signed(name: &str, is_ca: bool, last_year: i32) -> Identity {
    let (mut params, key) = (
        CertificateParams::new([name.to_owned()]).unwrap(),
        KeyPair::generate().unwrap(),
    );
    params.not_after = date_time_ymd(last_year, 1, 1);
    if is_ca {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    }
    let certificate = params.self_signed(&key).unwrap();
    (
        vec![certificate.der().clone()],
        key.serialize_der().try_into().unwrap(),
    )
}

/// Sends PING to a server with this identity, which may demand a client's certificate.
fn ping(
    own: &Identity,
    client: Option<&CertificateDer<'static>>,
    tls: &SourceTls,
) -> Result<Reply, String> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier = client.map_or_else(WebPkiClientVerifier::no_client_auth, |client| {
        let mut roots = RootCertStore::empty();
        roots.add(client.clone()).unwrap();
        WebPkiClientVerifier::builder_with_provider(roots.into(), Arc::clone(&provider))
            .build()
            .unwrap()
    });
    let builder = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap();
    let config = builder
        .with_client_cert_verifier(verifier)
        .with_single_cert(own.0.clone(), own.1.clone_key());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("rediss://{}", listener.local_addr().unwrap());
    let address = Address::parse(&address, tls, &|_| None).unwrap().unwrap();
    std::thread::scope(|scope| {
        scope.spawn(move || -> io::Result<u64> {
            let session = ServerConnection::new(Arc::new(config.unwrap())).unwrap();
            let mut stream = BufReader::new(StreamOwned::new(session, listener.accept()?.0));
            if resp::read_command(&mut stream).is_ok() {
                stream.get_mut().write_all(b"+OK\r\n")?;
            }
            // A socket that is closed with unread input would reset the connection.
            io::copy(&mut stream.get_mut().sock, &mut io::sink())
        });
        let mut connection =
            connection::Connection::open(&address).map_err(|failure| failure.message)?;
        let reply = connection
            .call_once(vec!["PING".into()])
            .map_err(|failure| failure.message)?;
        assert!(!connection.wait());
        Ok(reply)
    })
}

fn trusting(identity: &Identity) -> SourceTls {
    SourceTls {
        authorities: Some(identity.0.clone()),
        identity: None,
    }
}

#[test]
fn a_server_needs_a_trusted_and_current_certificate_with_its_name() {
    for is_ca in [false, true] {
        let [good, other] = [(); 2].map(|()| self_signed("127.0.0.1", is_ca, 4000));
        assert_eq!(ping(&good, None, &trusting(&good)), Ok(Reply::ok()));
        let (misnamed, old) = (
            self_signed("cache", is_ca, 4000),
            self_signed("127.0.0.1", is_ca, 2000),
        );
        for (own, tls, cause) in [
            (&good, trusting(&other), "--source-ca"),
            (&good, SourceTls::default(), "--source-ca"),
            (&misnamed, trusting(&misnamed), "not valid for name"),
            (&old, trusting(&old), "expired"),
        ] {
            let message = ping(own, None, &tls).unwrap_err();
            assert!(message.contains(cause), "{message}");
        }
    }
}

#[test]
fn a_client_certificate_is_sent_or_asked_for() {
    let [server, client] = ["127.0.0.1", "app"].map(|name| self_signed(name, false, 4000));
    let (demanded, mut tls) = (client.0[0].clone(), trusting(&server));
    let message = ping(&server, Some(&demanded), &tls).unwrap_err();
    assert!(message.contains("--source-cert"), "{message}");
    tls.identity = Some(client);
    assert_eq!(ping(&server, Some(&demanded), &tls), Ok(Reply::ok()));
    assert!(Address::parse("redis://h", &tls, &|_| None).is_err());
}
