//! The client side of SASL authentication for all mechanisms, used for outgoing connections.

use model::Mechanism;

use super::bearer::BearerClient;
use super::context::SecurityContext;
use super::credential::Scram;
use super::exchange::{ClientCredentials, ClientError};
use super::gssapi::GssapiClient;
use super::plain;
use super::scram::ScramClient;

/// The client side of one authentication.
pub struct Client(State);

enum State {
    /// The message that is still to be sent.
    Plain(Option<Vec<u8>>),
    Scram(ScramClient),
    Bearer(BearerClient),
    Gssapi(GssapiClient),
}

impl Client {
    /// Starts an authentication. For OAUTHBEARER the password is the token, which also names the user.
    /// `nonce` must be unique for each call.
    pub fn new(login: &ClientCredentials, nonce: String) -> Self {
        let ClientCredentials { mechanism, user, password, .. } = login;
        Self(match Scram::from_mechanism(*mechanism) {
            None if *mechanism == Mechanism::OAuthBearer => State::Bearer(BearerClient::new(password)),
            None => State::Plain(Some(plain::message(user, password))),
            Some(scram) => State::Scram(ScramClient::new(scram, login, nonce)),
        })
    }

    /// Starts a GSSAPI authentication.
    pub fn gssapi(context: Box<dyn SecurityContext>) -> Self {
        Self(State::Gssapi(GssapiClient::new(context)))
    }

    /// Processes the server's last message, which is empty on the first call. Returns the next message to
    /// send, or `None` when the authentication is complete.
    pub fn step(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, ClientError> {
        match &mut self.0 {
            State::Plain(unsent) => Ok(unsent.take()),
            State::Scram(scram) => scram.step(message),
            State::Bearer(bearer) => bearer.step(message),
            State::Gssapi(gssapi) => gssapi.step(message),
        }
    }
}
