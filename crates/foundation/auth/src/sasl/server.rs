//! The server side of SASL authentication for all mechanisms.

use model::{Mechanism, Timestamp};

use super::bearer::BearerServer;
use super::credential::Scram;
use super::exchange::{CredentialStore, SaslError, SaslStep};
use super::gssapi::GssapiServer;
use super::plain;
use super::scram::ScramServer;

/// The server side of one authentication.
pub struct Server {
    state: State,
    /// The user name that the client claims.
    user: Option<String>,
}

enum State {
    Plain,
    Scram(Box<ScramServer>),
    Bearer(BearerServer),
    Gssapi(GssapiServer),
}

impl Server {
    /// Starts an authentication. `nonce` must be unique for each call and unpredictable.
    pub fn new(mechanism: Mechanism, nonce: String) -> Self {
        let scram = |scram| State::Scram(Box::new(ScramServer::new(scram, nonce)));
        let state = match mechanism {
            Mechanism::Plain => State::Plain,
            Mechanism::ScramSha256 => scram(Scram::Sha256),
            Mechanism::ScramSha512 => scram(Scram::Sha512),
            Mechanism::OAuthBearer => State::Bearer(BearerServer::default()),
            Mechanism::Gssapi => State::Gssapi(GssapiServer::default()),
        };
        Self { state, user: None }
    }

    /// Returns the user name that the client claims, which may be unverified.
    pub fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    /// Returns the expiry of the client's token or ticket, if it has one.
    pub fn expires(&self) -> Option<Timestamp> {
        match &self.state {
            State::Bearer(bearer) => bearer.expires,
            State::Scram(scram) => scram.verified_token().map(|token| token.expires),
            State::Gssapi(gssapi) => gssapi.ticket.as_ref()?.expires,
            State::Plain => None,
        }
    }

    /// Returns the id of the delegation token with which the client authenticated.
    pub fn token(&self) -> Option<&str> {
        match &self.state {
            State::Scram(scram) => scram.verified_token().map(|token| token.id.as_str()),
            State::Plain | State::Bearer(_) | State::Gssapi(_) => None,
        }
    }

    /// Processes the client's next message.
    pub fn step(&mut self, message: &[u8], users: &dyn CredentialStore) -> Result<SaslStep, SaslError> {
        match &mut self.state {
            State::Plain => {
                self.user = plain::user(message);
                plain::authenticate(message, users)
            }
            State::Scram(scram) => {
                let progress = scram.step(message, users);
                self.user = scram.user().map(str::to_owned).or(self.user.take());
                progress
            }
            State::Bearer(bearer) => bearer.step(message, users),
            State::Gssapi(gssapi) => {
                let progress = gssapi.step(message, users);
                self.user = gssapi.ticket.as_ref().map(|ticket| ticket.user.clone());
                progress
            }
        }
    }
}
