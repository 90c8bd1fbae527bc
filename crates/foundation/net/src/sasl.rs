//! The client side of SASL: a network whose connections authenticate before they are used.
//!
//! Each failure names its cause and the setting to change. A connection that the server closes without an error response
//! is not a rejection, and can be retried.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
pub use auth::sasl::ClientCredentials;
use auth::sasl::{Client, ClientError, SecurityContext};
use bytes::Bytes;
use model::{ErrorCode, Mechanism};
use tokio::io::AsyncWriteExt;
use wire::api::ApiKey;
use wire::messages::{
    RequestKind, ResponseKind, SaslAuthenticateRequest, SaslHandshakeRequest, SaslHandshakeResponse, text,
};

use crate::addresses::{ATTEMPT_DELAY, exchange_with_any};
use crate::blocking::Blocking;
use crate::frames::{FrameError, FrameReader};
use crate::network::{Halves, Listener, Network, Stream, WriteHalf};
use crate::security_error::SecurityError;

/// The maximum size of a SASL message, as in Kafka.
const MESSAGE_BYTES_MAX: usize = 512 << 10;
/// The first version after which messages have headers.
const HANDSHAKE_VERSION: i16 = 1;
/// The first version that returns the session lifetime. A connection that expires is replaced, not reauthenticated.
const AUTHENTICATE_VERSION: i16 = 1;

/// The source of this process's OAuth tokens.
#[async_trait]
pub trait TokenProvider: Send + Sync + 'static {
    /// Returns an unexpired token.
    async fn token(&self) -> io::Result<String>;

    /// Reports that a server rejected the token.
    fn rejected(&self) {}
}

/// The source of this process's Kerberos tickets.
pub trait TicketProvider: Send + Sync + 'static {
    /// Starts a security context with the server on `host`.
    fn begin(&self, host: &str) -> Box<dyn SecurityContext>;
}

/// A network whose connections authenticate with SASL.
pub struct SaslNetwork {
    network: Arc<dyn Network>,
    credentials: CredentialSource,
}

enum CredentialSource {
    Password(ClientCredentials),
    Token(Arc<dyn TokenProvider>),
    Ticket(Arc<dyn TicketProvider>),
}

impl SaslNetwork {
    /// Authenticates with a username and password.
    pub fn new(network: Arc<dyn Network>, login: ClientCredentials) -> Self {
        Self { network, credentials: CredentialSource::Password(login) }
    }

    /// Authenticates with OAuth tokens.
    pub fn with_tokens(network: Arc<dyn Network>, tokens: Arc<dyn TokenProvider>) -> Self {
        Self { network, credentials: CredentialSource::Token(tokens) }
    }

    /// Authenticates with Kerberos.
    pub fn with_tickets(network: Arc<dyn Network>, tickets: Arc<dyn TicketProvider>) -> Self {
        Self { network, credentials: CredentialSource::Ticket(tickets) }
    }
}

#[async_trait]
impl Network for SaslNetwork {
    async fn bind(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        self.network.bind(address).await
    }

    async fn connect(&self, host: &str, port: u16) -> io::Result<Box<dyn Stream>> {
        self.authenticate(host, self.network.connect(host, port)).await
    }

    async fn resolve(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        self.network.resolve(host, port).await
    }

    async fn connect_at(&self, host: &str, address: SocketAddr) -> io::Result<Box<dyn Stream>> {
        self.authenticate(host, self.network.connect_at(host, address)).await
    }
}

impl SaslNetwork {
    /// Gets the credentials, then connects and authenticates.
    async fn authenticate(
        &self,
        host: &str,
        connecting: impl Future<Output = io::Result<Box<dyn Stream>>>,
    ) -> io::Result<Box<dyn Stream>> {
        let (mechanism, client) = self.credentials.begin(host).await.map_err(not_from_peer)?;
        let stream = connecting.await?;
        let (peer, local) = (stream.peer_addr(), stream.local_addr());
        let mut exchange = SaslExchange::new(stream)?;
        let lifetime = exchange.authenticate(mechanism, &self.credentials, client).await?;
        let halves = (exchange.frames.into_inner()?, exchange.write);
        Ok(Box::new(AuthenticatedStream { halves, peer, local, lifetime }))
    }
}

/// The SASL mechanisms that a listener offers; `None` if it does not use SASL. A server closes the connection of a client
/// that skips SASL without a reason, so this is the only way to find the cause.
pub async fn required_mechanisms(network: &dyn Network, host: &str, port: u16) -> Option<String> {
    let handshake = |stream| async { SaslExchange::new(stream)?.handshake("").await };
    let response = exchange_with_any(network, host, port, ATTEMPT_DELAY, handshake).await.ok()?;
    (response.error_code == ErrorCode::UnsupportedSaslMechanism.code()).then(|| offered(&response))
}

impl CredentialSource {
    /// The error for credentials that the server rejected for `reason`.
    fn rejection(&self, reason: &str) -> io::Error {
        authentication_error(match self {
            Self::Password(ClientCredentials { user, mechanism, .. }) => format!(
                "the server rejected the user {user}: {reason}; check the username and password in \
                 sasl.jaas.config, and that the user exists for {mechanism}"
            ),
            Self::Token(tokens) => {
                tokens.rejected();
                format!(
                    "the server rejected the OAuth token: {reason}; the server's log has the reason, such as the \
                     issuer, the audience or the expiry"
                )
            }
            Self::Ticket(_) => format!(
                "the server rejected the Kerberos ticket: {reason}; check sasl.kerberos.service.name and the \
                 server's keytab"
            ),
        })
    }

    async fn begin(&self, host: &str) -> io::Result<(Mechanism, Client)> {
        Ok(match self {
            Self::Password(login) => (login.mechanism, Client::new(login, nonce()?)),
            Self::Token(tokens) => {
                let (mechanism, password) = (Mechanism::OAuthBearer, tokens.token().await?);
                let login = ClientCredentials { mechanism, user: String::new(), password, by_token: false };
                (mechanism, Client::new(&login, String::new()))
            }
            Self::Ticket(tickets) => (Mechanism::Gssapi, Client::gssapi(tickets.begin(host))),
        })
    }
}

/// The sequential requests of one authentication.
struct SaslExchange {
    frames: FrameReader,
    write: Box<dyn WriteHalf>,
    id: i32,
}

impl SaslExchange {
    fn new(stream: Box<dyn Stream>) -> io::Result<Self> {
        let (read, write) = stream.split()?;
        Ok(Self { frames: FrameReader::new(read, MESSAGE_BYTES_MAX), write, id: 0 })
    }

    async fn handshake(&mut self, mechanism: &str) -> io::Result<SaslHandshakeResponse> {
        let request = SaslHandshakeRequest::default().with_mechanism(text(mechanism));
        match self.send(ApiKey::SaslHandshake, HANDSHAKE_VERSION, request.into()).await? {
            Some(ResponseKind::SaslHandshake(response)) => Ok(response),
            _ => {
                let cause =
                    "the server closed the connection during the handshake; does the listener use SASL?";
                Err(SecurityError::denied(format!("SASL authentication failed: {cause}"), true))
            }
        }
    }

    /// Returns the session lifetime, if there is one.
    async fn authenticate(
        &mut self,
        mechanism: Mechanism,
        credentials: &CredentialSource,
        mut client: Client,
    ) -> io::Result<Option<Duration>> {
        let handshake = self.handshake(mechanism.name()).await?;
        if handshake.error_code != 0 && handshake.mechanisms.is_empty() {
            return Err(authentication_error(
                "the listener does not use SASL; set security.protocol (on a node: listener.security.protocol.map) \
                 to PLAINTEXT or SSL",
            ));
        }
        if handshake.error_code != 0 {
            return Err(authentication_error(format!(
                "the listener does not offer {mechanism}; set sasl.mechanism (on a node: \
                 sasl.mechanism.inter.broker.protocol or sasl.mechanism.controller.protocol) to one of {}",
                offered(&handshake)
            )));
        }
        let (mut challenge, mut lifetime) = (Bytes::new(), None);
        loop {
            let message;
            (client, message) = evaluate_challenge(mechanism, client, challenge).await;
            let Some(message) = message.map_err(authentication_error)? else { return Ok(lifetime) };
            let message = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
            let Some(ResponseKind::SaslAuthenticate(response)) =
                self.send(ApiKey::SaslAuthenticate, AUTHENTICATE_VERSION, message.into()).await?
            else {
                return Err(SecurityError::io(
                    "the server closed the connection during SASL authentication; it may be unable to verify \
                     credentials at the moment: retry, and see its log",
                ));
            };
            if response.error_code != 0 {
                let code = ErrorCode::from_code(response.error_code).name();
                return Err(credentials.rejection(response.error_message.as_deref().unwrap_or(code)));
            }
            let lifetime_ms = u64::try_from(response.session_lifetime_ms).ok().filter(|ms| *ms > 0);
            (challenge, lifetime) =
                (response.auth_bytes, lifetime_ms.map(Duration::from_millis).or(lifetime));
        }
    }

    /// Returns the response, or `None` if the server closes the connection instead.
    async fn send(
        &mut self,
        api: ApiKey,
        version: i16,
        request: RequestKind,
    ) -> io::Result<Option<ResponseKind>> {
        self.id += 1;
        let mut frame = Vec::new();
        wire::client::encode_request(self.id, None, api, version, &request, &mut frame)
            .map_err(authentication_error)?;
        self.write.write_all(&frame).await?;
        self.write.flush().await?;
        let Some(frame) = self.frames.next().await.map_err(FrameError::for_client)? else { return Ok(None) };
        wire::client::decode_response(api, version, frame)
            .map(|(_, response)| Some(response))
            .map_err(authentication_error)
    }
}

fn offered(handshake: &SaslHandshakeResponse) -> String {
    handshake.mechanisms.iter().map(|name| name.as_str()).collect::<Vec<_>>().join(", ")
}

/// The client's next message. Kerberos blocks on files and on the KDC, so it runs on another thread.
async fn evaluate_challenge(
    mechanism: Mechanism,
    mut client: Client,
    challenge: Bytes,
) -> (Client, Result<Option<Vec<u8>>, ClientError>) {
    let next = move || {
        let message = client.step(&challenge);
        (client, message)
    };
    if mechanism == Mechanism::Gssapi { Blocking::Threads.run(next).await } else { next() }
}

/// Callers treat a refused connection as proof that the peer is dead, so hide that error kind if it came from
/// a token endpoint.
fn not_from_peer(error: io::Error) -> io::Error {
    if error.kind() == io::ErrorKind::ConnectionRefused { io::Error::other(error) } else { error }
}

fn authentication_error(cause: impl ToString) -> io::Error {
    SecurityError::denied(format!("SASL authentication failed: {}", cause.to_string()), false)
}

fn nonce() -> io::Result<String> {
    let mut bytes = [0; 24];
    getrandom::fill(&mut bytes).map_err(io::Error::other)?;
    Ok(model::hex(bytes))
}

/// An authenticated connection. Its halves stay on the runtime that created it.
struct AuthenticatedStream {
    halves: Halves,
    peer: SocketAddr,
    local: SocketAddr,
    lifetime: Option<Duration>,
}

impl Stream for AuthenticatedStream {
    fn peer_addr(&self) -> SocketAddr {
        self.peer
    }

    fn local_addr(&self) -> SocketAddr {
        self.local
    }

    fn split(self: Box<Self>) -> io::Result<Halves> {
        Ok(self.halves)
    }

    fn lifetime(&self) -> Option<Duration> {
        self.lifetime
    }
}
