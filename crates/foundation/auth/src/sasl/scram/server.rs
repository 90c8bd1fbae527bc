//! The server side of SCRAM.

use model::Timestamp;
use subtle::ConstantTimeEq;

use super::messages::{ClientFinal, ClientFirst, encoded};
use super::xor;
use crate::sasl::credential::{Credential, ITERATIONS_MIN, Scram};
use crate::sasl::exchange::{CredentialStore, DelegationCredential, SaslError, SaslStep};

/// The GS2 header without channel binding and authorization id. Many clients send it in the final message
/// regardless of their first one.
const UNBOUND: &[u8] = b"n,,";

/// The server side of one authentication.
pub(in crate::sasl) struct ScramServer {
    scram: Scram,
    /// The server's part of the nonce.
    nonce: String,
    pending: Option<PendingProof>,
    /// The delegation token with which the client authenticated.
    verified_token: Option<VerifiedToken>,
}

/// A delegation token with which a client authenticated.
pub(in crate::sasl) struct VerifiedToken {
    pub(in crate::sasl) id: String,
    pub(in crate::sasl) expires: Timestamp,
}

/// The state between the server-first and the client-final message.
struct PendingProof {
    user: String,
    /// The owner and the expiry, if the user name is a delegation token's id.
    token: Option<(String, Timestamp)>,
    /// `None` for an unknown user, who is rejected at the same step as a wrong password so that clients
    /// cannot discover which users exist.
    credential: Option<Credential>,
    header: Vec<u8>,
    client_nonce: String,
    nonce: String,
    /// The client-first and server-first messages, as they are signed.
    signed: String,
}

impl ScramServer {
    /// `nonce` must be unique for each call and unpredictable.
    pub(in crate::sasl) fn new(scram: Scram, nonce: String) -> Self {
        Self { scram, nonce, pending: None, verified_token: None }
    }

    /// Returns the user whose proof is pending.
    pub(in crate::sasl) fn user(&self) -> Option<&str> {
        self.pending.as_ref().map(|pending| pending.user.as_str())
    }

    /// Returns the delegation token with which the client authenticated.
    pub(in crate::sasl) fn verified_token(&self) -> Option<&VerifiedToken> {
        self.verified_token.as_ref()
    }

    pub(in crate::sasl) fn step(
        &mut self,
        message: &[u8],
        users: &dyn CredentialStore,
    ) -> Result<SaslStep, SaslError> {
        match self.pending.take() {
            None => self.challenge(message, users),
            Some(pending) => self.verify_proof(message, pending),
        }
    }

    fn challenge(&mut self, message: &[u8], users: &dyn CredentialStore) -> Result<SaslStep, SaslError> {
        let first = ClientFirst::read(message)
            .ok_or(SaslError::InvalidCredentials("malformed SCRAM client-first message"))?;
        if !first.authorization.is_empty() && first.authorization != first.user {
            return Err(SaslError::authorization_id_mismatch());
        }
        let (credential, token) = if first.by_token {
            let delegated = users.delegation_credential(self.scram, &first.user);
            delegated
                .map(|DelegationCredential { owner, expires, credential }| (credential, (owner, expires)))
                .unzip()
        } else {
            (users.credential(self.scram, &first.user), None)
        };
        let (salt, iterations) = match &credential {
            Some(credential) => (credential.salt.clone(), credential.iterations),
            None => (self.fake_salt(&first.user, users), ITERATIONS_MIN),
        };
        let nonce = format!("{}{}", first.nonce, self.nonce);
        let response = format!("r={nonce},s={},i={iterations}", encoded(&salt));
        self.pending = Some(PendingProof {
            token,
            credential,
            header: first.header.as_bytes().to_vec(),
            client_nonce: first.nonce.to_owned(),
            nonce,
            signed: format!("{},{response}", first.bare),
            user: first.user,
        });
        Ok(SaslStep::Challenge(response.into_bytes()))
    }

    /// Returns a fake salt for an unknown user, which is the same on every attempt.
    fn fake_salt(&self, user: &str, users: &dyn CredentialStore) -> Vec<u8> {
        let mut salt = self.scram.mac(&users.secret(), user.as_bytes());
        salt.truncate(24);
        salt
    }

    fn verify_proof(&mut self, message: &[u8], pending: PendingProof) -> Result<SaslStep, SaslError> {
        let last = ClientFinal::read(message)
            .ok_or(SaslError::InvalidCredentials("malformed SCRAM client-final message"))?;
        if last.binding != pending.header && last.binding != UNBOUND {
            return Err(SaslError::InvalidCredentials(
                "the channel binding differs from the client-first message",
            ));
        }
        // librdkafka before 2.6 prepends its own nonce to the combined nonce.
        let doubled =
            || last.nonce.strip_prefix(pending.client_nonce.as_str()) == Some(pending.nonce.as_str());
        if last.nonce != pending.nonce && !doubled() {
            return Err(SaslError::InvalidCredentials("the nonce does not match"));
        }
        let credential =
            pending.credential.as_ref().ok_or(SaslError::InvalidCredentials("there is no such user"))?;
        let signed = format!("{},{}", pending.signed, last.without_proof);
        let signature = self.scram.mac(&credential.stored_key, signed.as_bytes());
        let key = xor(&last.proof, &signature);
        let is_proven = last.proof.len() == signature.len()
            && bool::from(self.scram.hash(&key).ct_eq(&credential.stored_key));
        if !is_proven {
            return Err(SaslError::InvalidCredentials("the password is wrong"));
        }
        let response = format!("v={}", encoded(&self.scram.mac(&credential.server_key, signed.as_bytes())));
        let user = match pending.token {
            Some((owner, expires)) => {
                self.verified_token = Some(VerifiedToken { id: pending.user, expires });
                owner
            }
            None => pending.user,
        };
        Ok(SaslStep::Done { response: response.into_bytes(), user })
    }
}
