//! GSSAPI (RFC 4752): authentication with Kerberos.
//!
//! ```text
//!   client                                      server
//!   token                                    -> token                  until the context is established
//!   (empty)                                  -> signed: security layers, maximum message size
//!   signed: layer, size, authorization id    -> (empty)                authenticated
//! ```
//!
//! A [`SecurityContext`] produces the tokens; it has the keys and may block on file and network IO. A
//! security layer would protect the later traffic. Kafka uses none, and relies on TLS instead.

use model::Mechanism;

use super::context::{AcceptorContext, SecurityContext, Ticket, TicketError};
use super::exchange::{ClientError, CredentialStore, SaslError, SaslStep};

/// The only supported choice, "no security layer", followed by a maximum message size of 0.
const NO_LAYER: [u8; 4] = [1, 0, 0, 0];

impl From<TicketError> for SaslError {
    fn from(error: TicketError) -> Self {
        if error.is_transient {
            return Self::Transient(error.reason);
        }
        let client_message = Self::InvalidCredentials("").message(Mechanism::Gssapi);
        Self::Masked { client_message, reason: error.reason }
    }
}

/// The stage of the exchange.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The two sides exchange context tokens.
    Establishing,
    /// The server has sent its last token, and expects an empty response.
    Established,
    /// The client chooses a security layer.
    Negotiating,
}

/// The server side of one authentication.
pub(super) struct GssapiServer {
    context: Option<Box<dyn AcceptorContext>>,
    stage: Stage,
    pub(super) ticket: Option<Ticket>,
}

impl Default for GssapiServer {
    fn default() -> Self {
        Self { context: None, stage: Stage::Establishing, ticket: None }
    }
}

impl GssapiServer {
    pub(super) fn step(
        &mut self,
        message: &[u8],
        users: &dyn CredentialStore,
    ) -> Result<SaslStep, SaslError> {
        let context = match &mut self.context {
            Some(context) => context,
            None => self
                .context
                .insert(users.kerberos().ok_or(SaslError::InvalidCredentials("the listener has no keytab"))?),
        };
        match self.stage {
            Stage::Establishing => {
                let (token, is_established) = context.step(message)?;
                if !is_established {
                    return Ok(SaslStep::Challenge(token));
                }
                self.ticket = Some(context.ticket()?);
                if token.is_empty() {
                    return self.offer();
                }
                self.stage = Stage::Established;
                Ok(SaslStep::Challenge(token))
            }
            Stage::Established if message.is_empty() => self.offer(),
            Stage::Established => {
                Err(SaslError::InvalidCredentials("unexpected data after the GSSAPI context was established"))
            }
            Stage::Negotiating => {
                let chosen = context.unwrap(message)?;
                // The authorization id follows the layer. As in Kafka it is ignored: only the ticket
                // identifies the client.
                if chosen.first() != Some(&NO_LAYER[0]) {
                    return Err(SaslError::InvalidCredentials(
                        "the client chose a security layer that was not offered",
                    ));
                }
                let user = self.ticket.as_ref().expect("the context is established").user.clone();
                Ok(SaslStep::Done { response: Vec::new(), user })
            }
        }
    }

    fn offer(&mut self) -> Result<SaslStep, SaslError> {
        self.stage = Stage::Negotiating;
        let context = self.context.as_mut().expect("the context is established");
        Ok(SaslStep::Challenge(context.wrap(&NO_LAYER)?))
    }
}

/// The client side of one authentication.
pub(super) struct GssapiClient {
    context: Box<dyn SecurityContext>,
    stage: Stage,
    is_done: bool,
}

impl GssapiClient {
    pub(super) fn new(context: Box<dyn SecurityContext>) -> Self {
        Self { context, stage: Stage::Establishing, is_done: false }
    }

    pub(super) fn step(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, ClientError> {
        if self.is_done {
            return Ok(None);
        }
        if self.stage == Stage::Establishing {
            let (token, is_established) = self.context.step(message)?;
            if is_established {
                self.stage = Stage::Negotiating;
            }
            return Ok(Some(token));
        }
        let offered = self.context.unwrap(message)?;
        if offered.first().is_none_or(|layers| layers & NO_LAYER[0] == 0) {
            return Err(ClientError::SecurityLayerRequired);
        }
        self.is_done = true;
        Ok(Some(self.context.wrap(&NO_LAYER)?))
    }
}

#[cfg(test)]
mod tests;
