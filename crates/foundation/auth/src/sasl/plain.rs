//! PLAIN (RFC 4616): `authorization id NUL user NUL password`.

use subtle::ConstantTimeEq;

use super::exchange::{CredentialStore, SaslError, SaslStep};

/// Builds the client's only message.
pub(super) fn message(user: &str, password: &str) -> Vec<u8> {
    format!("\0{user}\0{password}").into_bytes()
}

/// Returns the user name that a message claims.
pub(super) fn user(message: &[u8]) -> Option<String> {
    let user = message.split(|byte| *byte == 0).nth(1)?;
    Some(String::from_utf8_lossy(user).into_owned())
}

/// Verifies a client's message.
pub(super) fn authenticate(message: &[u8], users: &dyn CredentialStore) -> Result<SaslStep, SaslError> {
    let text = std::str::from_utf8(message)
        .map_err(|_| SaslError::InvalidCredentials("the PLAIN message is not valid UTF-8"))?;
    let parts: Vec<&str> = text.split('\0').collect();
    let [authorization, user, password] = parts[..] else {
        let count = parts.len();
        return Err(SaslError::Public(format!(
            "Invalid SASL/PLAIN response: expected 3 tokens, got {count}"
        )));
    };
    let fail = |reason: &str| Err(SaslError::Public(format!("Authentication failed: {reason}")));
    if user.is_empty() {
        return fail("username not specified");
    }
    if password.is_empty() {
        return fail("password not specified");
    }
    // Do the same work for an unknown user, so that timing does not reveal which users exist.
    let stored = users.password(user);
    let expected = stored.as_deref().unwrap_or(password);
    let is_match = bool::from(expected.as_bytes().ct_eq(password.as_bytes()));
    if stored.is_none() || !is_match {
        return fail("Invalid username or password");
    }
    if !authorization.is_empty() && authorization != user {
        return Err(SaslError::authorization_id_mismatch());
    }
    Ok(SaslStep::Done { response: Vec::new(), user: user.to_owned() })
}
