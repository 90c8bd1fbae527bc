//! Connections that begin with a login: who this node is to those who ask (SASL).

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
pub use auth::sasl::Login;
use auth::sasl::{Client, ClientError, SecurityContext};
use bytes::Bytes;
use model::{ErrorCode, Mechanism};
use tokio::io::AsyncWriteExt;
use wire::api::ApiKey;
use wire::messages::{RequestKind, ResponseKind, SaslAuthenticateRequest, SaslHandshakeRequest, text};

use crate::blocking::Blocking;
use crate::frames::FrameReader;
use crate::seams::{Halves, Listener, Network, Stream, WriteHalf};

/// No message of a login is longer; Kafka's bound.
const MESSAGE_BYTES_MAX: usize = 512 << 10;
/// The first version after which messages have headers.
const HANDSHAKE_VERSION: i16 = 1;
/// The first version that returns the session lifetime. A connection that expires is replaced, not reauthenticated.
const AUTHENTICATE_VERSION: i16 = 1;

/// Whoever gives this process the tokens that say who it is.
#[async_trait]
pub trait Tokens: Send + Sync + 'static {
    /// One that counts now.
    async fn token(&self) -> io::Result<String>;
}

/// Whoever has the tickets of this process (Kerberos).
pub trait Tickets: Send + Sync + 'static {
    /// This end of an exchange with the server on `host`.
    fn begin(&self, host: &str) -> Box<dyn SecurityContext>;
}

/// A network on which others ask who connects.
pub struct LoggedIn {
    network: Arc<dyn Network>,
    proof: Proof,
}

enum Proof {
    Password(Login),
    Token(Arc<dyn Tokens>),
    Ticket(Arc<dyn Tickets>),
}

impl LoggedIn {
    /// Connections of `network` that begin with `login`.
    pub fn new(network: Arc<dyn Network>, login: Login) -> Self {
        Self { network, proof: Proof::Password(login) }
    }

    /// The same with a token of `tokens` each.
    pub fn by_tokens(network: Arc<dyn Network>, tokens: Arc<dyn Tokens>) -> Self {
        Self { network, proof: Proof::Token(tokens) }
    }

    /// The same with tickets for each host.
    pub fn by_tickets(network: Arc<dyn Network>, tickets: Arc<dyn Tickets>) -> Self {
        Self { network, proof: Proof::Ticket(tickets) }
    }
}

#[async_trait]
impl Network for LoggedIn {
    async fn bind(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        self.network.bind(address).await
    }

    async fn connect(&self, host: &str, port: u16) -> io::Result<Box<dyn Stream>> {
        let (mechanism, client) = self.proof.begin(host).await.map_err(not_from_peer)?;
        let stream = self.network.connect(host, port).await?;
        let (peer, local) = (stream.peer_addr(), stream.local_addr());
        let (read, write) = stream.split()?;
        let mut exchange = Exchange { frames: FrameReader::new(read, MESSAGE_BYTES_MAX), write, id: 0 };
        let lifetime = exchange.log_in(mechanism, self.proof.user(), client).await?;
        let halves = (exchange.frames.into_rest()?, exchange.write);
        Ok(Box::new(Begun { halves, peer, local, lifetime }))
    }
}

impl Proof {
    /// Whom it is about.
    fn user(&self) -> &str {
        match self {
            Self::Password(login) => &login.user,
            Self::Token(_) => "the user of this token",
            Self::Ticket(_) => "the user of this ticket",
        }
    }

    async fn begin(&self, host: &str) -> io::Result<(Mechanism, Client)> {
        Ok(match self {
            Self::Password(login) => (login.mechanism, Client::new(login, nonce()?)),
            Self::Token(tokens) => {
                let (mechanism, password) = (Mechanism::OAuthBearer, tokens.token().await?);
                let login = Login { mechanism, user: String::new(), password, by_token: false };
                (mechanism, Client::new(&login, String::new()))
            }
            Self::Ticket(tickets) => (Mechanism::Gssapi, Client::by_ticket(tickets.begin(host))),
        })
    }
}

/// One request after the other.
struct Exchange {
    frames: FrameReader,
    write: Box<dyn WriteHalf>,
    id: i32,
}

impl Exchange {
    /// Returns the session lifetime, if there is one.
    async fn log_in(
        &mut self,
        mechanism: Mechanism,
        user: &str,
        mut client: Client,
    ) -> io::Result<Option<Duration>> {
        let chosen = SaslHandshakeRequest::default().with_mechanism(text(mechanism.name()));
        let ResponseKind::SaslHandshake(offered) =
            self.ask(ApiKey::SaslHandshake, HANDSHAKE_VERSION, chosen.into()).await?
        else {
            return Err(refused("it answers something else than was asked"));
        };
        if offered.error_code != 0 {
            let names: Vec<&str> = offered.mechanisms.iter().map(|name| name.as_str()).collect();
            let names = names.join(", ");
            return Err(refused(format!("it does not offer {mechanism} but {names}")));
        }
        let (mut said, mut lifetime) = (Bytes::new(), None);
        loop {
            let message;
            (client, message) = take(mechanism, client, said).await;
            let Some(message) = message.map_err(refused)? else { return Ok(lifetime) };
            let message = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
            let ResponseKind::SaslAuthenticate(answer) =
                self.ask(ApiKey::SaslAuthenticate, AUTHENTICATE_VERSION, message.into()).await?
            else {
                return Err(refused("it answers something else than was asked"));
            };
            if answer.error_code != 0 {
                let code = ErrorCode::from_code(answer.error_code).name();
                let why = answer.error_message.as_deref().unwrap_or(code).to_owned();
                return Err(refused(format!("it does not let {user} in: {why}")));
            }
            let lifetime_ms = u64::try_from(answer.session_lifetime_ms).ok().filter(|ms| *ms > 0);
            (said, lifetime) = (answer.auth_bytes, lifetime_ms.map(Duration::from_millis).or(lifetime));
        }
    }

    async fn ask(&mut self, api: ApiKey, version: i16, request: RequestKind) -> io::Result<ResponseKind> {
        self.id += 1;
        let mut frame = Vec::new();
        wire::client::encode_request(self.id, None, api, version, &request, &mut frame).map_err(refused)?;
        self.write.write_all(&frame).await?;
        self.write.flush().await?;
        let answer = self.frames.next().await.map_err(io::Error::other)?;
        let answer =
            answer.ok_or_else(|| refused("it closes the connection; does this listener speak SASL?"))?;
        wire::client::decode_response(api, version, answer).map(|(_, response)| response).map_err(refused)
    }
}

/// The client's next message. Kerberos waits for files and for its servers, so it has a thread for that.
async fn take(
    mechanism: Mechanism,
    mut client: Client,
    said: Bytes,
) -> (Client, Result<Option<Vec<u8>>, ClientError>) {
    let next = move || {
        let message = client.take(&said);
        (client, message)
    };
    if mechanism == Mechanism::Gssapi { Blocking::Threads.run(next).await } else { next() }
}

/// Callers take a refused connection as proof that the peer is dead. A token endpoint's refusal is no such proof.
fn not_from_peer(error: io::Error) -> io::Error {
    if error.kind() == io::ErrorKind::ConnectionRefused { io::Error::other(error) } else { error }
}

fn refused(why: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, format!("cannot log in: {}", why.to_string()))
}

fn nonce() -> io::Result<String> {
    let mut bytes = [0; 24];
    getrandom::fill(&mut bytes).map_err(io::Error::other)?;
    Ok(model::hex(bytes))
}

/// A connection that has begun; its halves stay with the runtime that it began on.
struct Begun {
    halves: Halves,
    peer: SocketAddr,
    local: SocketAddr,
    lifetime: Option<Duration>,
}

impl Stream for Begun {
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
