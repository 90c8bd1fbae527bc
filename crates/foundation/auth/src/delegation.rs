//! Delegation tokens (KIP-48): temporary credentials with which other clients authenticate as a user without
//! knowing its password.
//!
//! The metadata stores only a token's id. Its password is computed from the id and a secret that all nodes
//! share, so the password is never stored, and read access to the metadata is not enough to use a token.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use record_schemas::metadata::DelegationTokenRecord;
use subtle::ConstantTimeEq;

use crate::principal::Principal;
use crate::sasl::{Credential, ITERATIONS_MIN, SALT_BYTES, Scram};

/// The secret that all nodes of a cluster share.
#[derive(Clone)]
pub struct TokenSecret(String);

impl fmt::Debug for TokenSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

impl TokenSecret {
    /// Wraps the value of `delegation.token.secret.key`.
    pub fn new(secret: &str) -> Self {
        Self(secret.to_owned())
    }

    /// Returns the token's HMAC. Clients use its Base64 form as the SCRAM password.
    pub fn password(&self, id: &str) -> Vec<u8> {
        Scram::Sha512.mac(self.0.as_bytes(), id.as_bytes())
    }

    /// Whether `password` is the HMAC of the token `id`.
    pub fn is_password(&self, password: &[u8], id: &str) -> bool {
        self.password(id).ct_eq(password).into()
    }

    /// Derives the token's SCRAM credential, which is the same on every node.
    pub fn credential(&self, scram: Scram, id: &str) -> Credential {
        let mut salt = Scram::Sha512.mac(self.0.as_bytes(), format!("salt of {id}").as_bytes());
        salt.truncate(SALT_BYTES);
        let password = STANDARD.encode(self.password(id));
        let salted = scram.salted_password(password.as_bytes(), &salt, ITERATIONS_MIN);
        scram.credential(&salted, salt, ITERATIONS_MIN)
    }
}

/// Whether a principal may send delegation token requests. An anonymous client cannot own a token, and a
/// client that authenticated with a token could otherwise extend its access forever.
pub fn allows_token_requests(principal: &Principal) -> bool {
    !principal.by_token && !principal.is_anonymous()
}

/// Whether a principal is the owner or a renewer of a token.
pub fn is_owner_or_renewer(principal: &Principal, token: &DelegationTokenRecord) -> bool {
    let mut written = token.renewers.iter().chain([&token.owner]);
    written.any(|written| written.parse().is_ok_and(|written| principal.is_named(&written)))
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;

    use super::TokenSecret;

    /// The expected HMAC was issued by a Kafka 4.4.0 broker.
    #[test]
    fn a_tokens_password_is_what_kafka_computes() {
        let password = TokenSecret::new("s3cret").password("7t_xnstARqKjeqYuY_JtQw");
        let expected =
            "dYr0oy7fOp1JEi0+SdHhAiBp+llY+laqSCYwfRmh2bx6IXLb6UB9P55j/ESRSc0yRYI/57zlk8aAGwqa6Bc22Q==";
        assert_eq!(STANDARD.encode(password), expected);
    }
}
