//! The client side of SCRAM.

use subtle::ConstantTimeEq;

use super::messages::{ServerFirst, encoded, escaped};
use super::xor;
use crate::sasl::credential::{ITERATIONS_MIN, Scram};
use crate::sasl::exchange::{ClientCredentials, ClientError};

/// The maximum accepted iteration count. A server could otherwise make the client spend unbounded CPU time.
const ITERATIONS_ACCEPTED_MAX: i32 = 1_000_000;

/// The client side of one authentication.
pub(in crate::sasl) struct ScramClient {
    scram: Scram,
    login: ClientCredentials,
    nonce: String,
    state: State,
}

enum State {
    Initial,
    /// The client-first message has been sent.
    FirstSent,
    /// The proof has been sent; the server must respond with this signature.
    ProofSent(Vec<u8>),
    Complete,
}

impl ScramClient {
    /// `nonce` must be unique for each call.
    pub(in crate::sasl) fn new(scram: Scram, login: &ClientCredentials, nonce: String) -> Self {
        Self { scram, login: login.clone(), nonce, state: State::Initial }
    }

    fn bare(&self) -> String {
        let extension = if self.login.by_token { ",tokenauth=true" } else { "" };
        format!("n={},r={}{extension}", escaped(&self.login.user), self.nonce)
    }

    /// Returns the next message to send, or `None` once the server's signature is verified.
    pub(in crate::sasl) fn step(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, ClientError> {
        match std::mem::replace(&mut self.state, State::Complete) {
            State::Initial => {
                self.state = State::FirstSent;
                Ok(Some(format!("n,,{}", self.bare()).into_bytes()))
            }
            State::FirstSent => self.prove(message).map(Some),
            State::ProofSent(signature) => {
                let received = message.strip_prefix(b"v=").ok_or(ClientError::Malformed)?;
                let is_valid = bool::from(received.ct_eq(encoded(&signature).as_bytes()));
                if is_valid { Ok(None) } else { Err(ClientError::ServerNotVerified) }
            }
            State::Complete => Err(ClientError::Malformed),
        }
    }

    fn prove(&mut self, message: &[u8]) -> Result<Vec<u8>, ClientError> {
        let text = std::str::from_utf8(message).map_err(|_| ClientError::Malformed)?;
        let first = ServerFirst::read(text).ok_or(ClientError::Malformed)?;
        let extends_nonce = first.nonce.len() > self.nonce.len() && first.nonce.starts_with(&self.nonce);
        if !extends_nonce {
            return Err(ClientError::ServerNotVerified);
        }
        let iterations = first.iterations;
        if !(ITERATIONS_MIN..=ITERATIONS_ACCEPTED_MAX).contains(&iterations) {
            return Err(ClientError::Iterations(iterations));
        }
        let salted = self.scram.salted_password(self.login.password.as_bytes(), &first.salt, iterations);
        let credential = self.scram.credential(&salted, first.salt, iterations);
        let without_proof = format!("c=biws,r={}", first.nonce);
        let signed = format!("{},{text},{without_proof}", self.bare());
        let signature = self.scram.mac(&credential.stored_key, signed.as_bytes());
        let proof = xor(&self.scram.mac(&salted, b"Client Key"), &signature);
        self.state = State::ProofSent(self.scram.mac(&credential.server_key, signed.as_bytes()));
        Ok(format!("{without_proof},p={}", encoded(&proof)).into_bytes())
    }
}
