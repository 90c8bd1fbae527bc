//! Translates the TLS errors of outgoing connections into their cause and the setting to change.
//!
//! In TLS 1.3 a server rejects a client certificate after the client has finished its handshake, so errors of later
//! reads are translated as well.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use async_trait::async_trait;
use net::{Halves, Listener, Network, ReadHalf, SecurityError, Stream};
use rustls::{AlertDescription as Alert, CertificateError as Certificate, Error};
use tokio::io::{AsyncRead, ReadBuf};

const NOT_TLS: &str = "the listener does not seem to use TLS; check the port, or set security.protocol (on a node: \
                       listener.security.protocol.map) to PLAINTEXT or SASL_PLAINTEXT";

/// A TLS network to Kafka listeners, with translated errors.
pub(crate) struct Diagnosed(pub(crate) Arc<dyn Network>);

struct DiagnosedStream(Box<dyn Stream>);

struct DiagnosedRead(Box<dyn ReadHalf>);

#[async_trait]
impl Network for Diagnosed {
    async fn bind(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        self.0.bind(address).await
    }

    async fn connect(&self, host: &str, port: u16) -> io::Result<Box<dyn Stream>> {
        Self::diagnose(self.0.connect(host, port).await)
    }

    async fn resolve(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        self.0.resolve(host, port).await
    }

    async fn connect_at(&self, host: &str, address: SocketAddr) -> io::Result<Box<dyn Stream>> {
        Self::diagnose(self.0.connect_at(host, address).await)
    }
}

impl Diagnosed {
    fn diagnose(connected: io::Result<Box<dyn Stream>>) -> io::Result<Box<dyn Stream>> {
        match connected {
            Ok(stream) => Ok(Box::new(DiagnosedStream(stream))),
            Err(error)
                if matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset) =>
            {
                Err(SecurityError::protocol_mismatch(format!(
                    "the server closed the connection during the TLS handshake: {NOT_TLS}"
                )))
            }
            Err(error) => Err(explain(error)),
        }
    }
}

impl Stream for DiagnosedStream {
    fn peer_addr(&self) -> SocketAddr {
        self.0.peer_addr()
    }

    fn local_addr(&self) -> SocketAddr {
        self.0.local_addr()
    }

    fn split(self: Box<Self>) -> io::Result<Halves> {
        let (read, write) = self.0.split()?;
        Ok((Box::new(DiagnosedRead(read)), write))
    }
}

impl AsyncRead for DiagnosedRead {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf).map(|read| match read {
            // A close without a close_notify alert is an ordinary close: Kafka's framing detects truncation.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(()),
            read => read.map_err(explain),
        })
    }
}

/// Adds advice to a TLS error from an OAuth issuer, whose truststore is not the listener's.
pub(crate) fn explain_for_issuer(error: io::Error) -> io::Error {
    match tls_error(&error) {
        Some(Error::InvalidCertificate(Certificate::UnknownIssuer)) => io::Error::other(
            "the issuer's TLS certificate is not trusted; add its CA to the system's CA certificates, or set the \
             option ssl.truststore.location inside sasl.jaas.config",
        ),
        _ => error,
    }
}

fn tls_error(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

fn explain(error: io::Error) -> io::Error {
    let Some((cause, advice)) = tls_error(&error).and_then(|cause| Some((cause, advice(cause)?))) else {
        return error;
    };
    let message = format!("TLS handshake failed ({cause}): {advice}");
    match cause {
        Error::InvalidMessage(_) => SecurityError::protocol_mismatch(message),
        _ => SecurityError::io(message),
    }
}

fn advice(error: &Error) -> Option<&'static str> {
    Some(match error {
        Error::InvalidCertificate(Certificate::UnknownIssuer | Certificate::BadSignature) => {
            "the server's certificate is not trusted; set ssl.truststore.location to a truststore with its CA"
        }
        Error::InvalidCertificate(
            Certificate::NotValidForName | Certificate::NotValidForNameContext { .. },
        ) => {
            "the server's certificate is for another host name; connect to a name that it has, or add this name to \
             it (an empty ssl.endpoint.identification.algorithm disables the check)"
        }
        Error::InvalidCertificate(
            Certificate::Expired
            | Certificate::ExpiredContext { .. }
            | Certificate::NotValidYet
            | Certificate::NotValidYetContext { .. },
        ) => {
            "the server's certificate is expired or not yet valid; renew it, or correct this machine's clock"
        }
        Error::InvalidCertificate(_) => {
            "the server's certificate is not acceptable; replace it in the server's keystore"
        }
        Error::AlertReceived(Alert::CertificateRequired) => {
            "the listener requires a client certificate (mTLS); set ssl.keystore.location to a keystore with a \
             certificate whose CA is in the server's truststore"
        }
        Error::AlertReceived(
            Alert::BadCertificate
            | Alert::UnknownCA
            | Alert::CertificateUnknown
            | Alert::CertificateExpired
            | Alert::CertificateRevoked
            | Alert::UnsupportedCertificate
            | Alert::DecryptError
            | Alert::AccessDenied,
        ) => {
            "the server rejected the client certificate, or got none; ssl.keystore.location must hold a valid \
             certificate whose CA is in the server's truststore"
        }
        Error::AlertReceived(
            Alert::HandshakeFailure | Alert::ProtocolVersion | Alert::InsufficientSecurity,
        )
        | Error::PeerIncompatible(_) => {
            "compare ssl.enabled.protocols and ssl.cipher.suites with the server's, and set ssl.keystore.location if \
             it requires a client certificate"
        }
        Error::InvalidMessage(_) => NOT_TLS,
        _ => return None,
    })
}
