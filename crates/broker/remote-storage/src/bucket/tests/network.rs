//! Private CAs, proxies and broken connections.

use std::io::ErrorKind;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use tempfile::NamedTempFile;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

use super::mock::Mock;
use super::{KEY, S3, open};
use crate::RemoteStorage;

/// Starts a mock with a certificate for `host`, and returns it with the PEM file of its CA.
async fn with_tls(host: &str) -> (Mock, NamedTempFile) {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, "private CA");
    let ca = CertifiedIssuer::self_signed(params, KeyPair::generate().expect("a key")).expect("a CA");
    let key = KeyPair::generate().expect("a key");
    let certificate = CertificateParams::new([host.to_owned()]).and_then(|it| it.signed_by(&key, &ca));
    let chain = vec![certificate.expect("a certificate").der().clone()];
    let config = ServerConfig::builder_with_provider(Arc::new(tls::provider()))
        .with_safe_default_protocol_versions()
        .and_then(|it| {
            it.with_no_client_auth().with_single_cert(chain, PrivateKeyDer::Pkcs8(key.serialize_der().into()))
        });
    let file = NamedTempFile::new().expect("a temporary file");
    std::fs::write(file.path(), ca.pem()).expect("it is writable");
    (Mock::start_with(Some(Arc::new(config.expect("a TLS config")).into())).await, file)
}

async fn read_head(stream: &mut BufReader<TcpStream>) -> String {
    let mut head = String::new();
    while stream.read_line(&mut head).await.expect("a request") > 2 {}
    head
}

#[tokio::test]
async fn a_private_ca_is_trusted_only_when_configured_and_for_the_right_host() {
    for host in ["127.0.0.1", "other.example.com"] {
        let (mock, ca) = with_tls(host).await;
        for key in ["ssl.ca.location", "AWS_CA_BUNDLE", "UNUSED_VARIABLE"] {
            let listed = open(&mock, &format!("{S3} {KEY} {key}={}", ca.path().display())).list("t").await;
            assert_eq!(listed.is_ok(), host == "127.0.0.1" && key != "UNUSED_VARIABLE", "{key}: {listed:?}");
            assert!(listed.err().is_none_or(|error| error.to_string().contains("certificate")));
        }
    }
}

#[tokio::test]
async fn https_is_tunneled_through_an_authenticating_proxy() {
    let (mock, ca) = with_tls("127.0.0.1").await;
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let proxy = format!("http://me:pass@{}", listener.local_addr().expect("it is bound"));
    let (target, (heads, mut seen)) = (mock.url.replace("https://", ""), mpsc::unbounded_channel());
    let expected = format!("CONNECT {target} ");
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let mut client = BufReader::new(client);
            heads.send(read_head(&mut client).await).expect("the test listens");
            let mut server = TcpStream::connect(&target).await.expect("the mock listens");
            client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.expect("the client listens");
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
        }
    });
    for (settings, is_proxied) in [
        (format!("proxy.url={proxy}"), true),
        (format!("HTTPS_PROXY={proxy}"), true),
        (format!("HTTP_PROXY={proxy}"), false),
        (format!("proxy.url={proxy} NO_PROXY=127.0.0.0/8"), false),
    ] {
        let bucket = open(&mock, &format!("{S3} {KEY} ssl.ca.location={} {settings}", ca.path().display()));
        bucket.list("t").await.expect("it is listed");
        let head = seen.try_recv().ok();
        assert_eq!(head.is_some(), is_proxied, "{settings}");
        assert!(head.is_none_or(|head| head.starts_with(&expected) && head.contains("Basic bWU6cGFzcw==")));
    }
}

#[tokio::test]
async fn a_response_that_breaks_off_is_retried_and_a_dead_server_is_reported() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let endpoint = format!("s3.endpoint=http://{}", listener.local_addr().expect("it is bound"));
    let bucket = open(&Mock::start().await, &format!("{S3} {KEY} {endpoint}"));
    let server = async {
        let head = "HTTP/1.1 200 OK\r\nContent-Length: 8\r\nConnection: close\r\n\r\n";
        for response in [String::new(), format!("{head}mani"), format!("{head}manifest")] {
            let mut client = BufReader::new(listener.accept().await.expect("a client").0);
            read_head(&mut client).await;
            client.write_all(response.as_bytes()).await.expect("the client listens");
            client.shutdown().await.expect("it is open");
            let _ = client.read(&mut [0]).await;
        }
    };
    assert_eq!(
        tokio::join!(bucket.read_all("t/a"), server).0.expect("the third attempt succeeds"),
        "manifest"
    );
    drop(listener);
    let error = bucket.read_all("t/a").await.expect_err("the port is closed");
    assert_eq!(error.kind(), ErrorKind::NotConnected, "{error}");
}
