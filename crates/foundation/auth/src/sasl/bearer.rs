//! OAUTHBEARER (RFC 7628): authentication with a token from a trusted issuer.
//!
//! ```text
//!   client                                            server
//!   n,,^Aauth=Bearer TOKEN^A^A                 ->
//!                                              <-     nothing, or {"status":"invalid_token"}
//!   ^A, if the token was rejected              ->
//! ```
//!
//! `^A` is a byte of value 1.

use model::Timestamp;

use super::exchange::{ClientError, CredentialStore, SaslError, SaslStep};
use crate::token::TokenError;

const SEPARATOR: char = '\u{1}';
/// The response to any invalid token. As in Kafka, it does not give the reason.
const INVALID: &str = r#"{"status":"invalid_token"}"#;

/// The server side of one authentication.
#[derive(Default)]
pub(super) struct BearerServer {
    /// Why the token was rejected, until the client acknowledges the error.
    rejection: Option<String>,
    /// The expiry of the accepted token.
    pub(super) expires: Option<Timestamp>,
}

impl BearerServer {
    pub(super) fn step(
        &mut self,
        message: &[u8],
        users: &dyn CredentialStore,
    ) -> Result<SaslStep, SaslError> {
        if let Some(reason) = self.rejection.take() {
            return Err(SaslError::Masked { client_message: INVALID.to_owned(), reason });
        }
        let first = InitialResponse::read(message)
            .ok_or(SaslError::InvalidCredentials("malformed initial client response"))?;
        let token = match users.validate_token(first.token) {
            Ok(token) => token,
            // Clients treat any error response as fatal, but retry after a closed connection.
            Err(error @ TokenError::NoKeys) => return Err(SaslError::Transient(error.to_string())),
            Err(error) => {
                self.rejection = Some(error.to_string());
                return Ok(SaslStep::Challenge(INVALID.into()));
            }
        };
        if !first.authorization.is_empty() && first.authorization != token.user {
            return Err(SaslError::Public(format!(
                "Authentication failed: Client requested an authorization id ({}) that is different from the token's \
                 principal name ({})",
                first.authorization, token.user
            )));
        }
        self.expires = Some(token.expires);
        Ok(SaslStep::Done { response: Vec::new(), user: token.user })
    }
}

/// Extracts the unvalidated token from a client's initial response.
pub fn extract_token(message: &[u8]) -> Option<&str> {
    InitialResponse::read(message).map(|first| first.token)
}

struct InitialResponse<'a> {
    authorization: String,
    token: &'a str,
}

impl<'a> InitialResponse<'a> {
    fn read(message: &'a [u8]) -> Option<Self> {
        let text = std::str::from_utf8(message).ok()?;
        let (authorization, rest) = text.strip_prefix("n,")?.split_once(',')?;
        let authorization = match authorization.strip_prefix("a=") {
            Some(name) => name.replace("=2C", ",").replace("=3D", "="),
            None => authorization.is_empty().then(String::new)?,
        };
        // Each pair ends with a separator, and one more ends the list.
        let pairs = rest.strip_prefix(SEPARATOR)?.strip_suffix(SEPARATOR)?.strip_suffix(SEPARATOR)?;
        let mut token = None;
        for pair in pairs.split(SEPARATOR) {
            let (key, value) = pair.split_once('=')?;
            if key.is_empty() || !key.bytes().all(|byte| byte.is_ascii_alphabetic()) {
                return None;
            }
            if key == "auth" && token.replace(value).is_some() {
                return None;
            }
        }
        let (scheme, token) = token?.split_once(' ')?;
        let token = token.trim_start_matches(' ');
        let is_token_byte = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.~+/=".contains(&byte);
        let is_bearer = scheme.eq_ignore_ascii_case("bearer") && !token.is_empty();
        (is_bearer && token.bytes().all(is_token_byte)).then_some(Self { authorization, token })
    }
}

/// The client side of one authentication.
pub(super) struct BearerClient {
    /// The message that is still to be sent.
    unsent: Option<Vec<u8>>,
    /// Whether the server has rejected the token.
    is_rejected: bool,
}

impl BearerClient {
    pub(super) fn new(token: &str) -> Self {
        let first = format!("n,,\u{1}auth=Bearer {token}\u{1}\u{1}").into_bytes();
        Self { unsent: Some(first), is_rejected: false }
    }

    pub(super) fn step(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, ClientError> {
        match self.unsent.take() {
            Some(first) => Ok(Some(first)),
            None if message.is_empty() => Ok(None),
            // The server fails the authentication after this acknowledgement.
            None if !std::mem::replace(&mut self.is_rejected, true) => Ok(Some(vec![SEPARATOR as u8])),
            None => Err(ClientError::Malformed),
        }
    }
}

#[cfg(test)]
mod tests {
    use model::{Mechanism, Timestamp};

    use super::{BearerClient, BearerServer, CredentialStore, INVALID, SaslError, SaslStep};
    use crate::sasl::{Credential, DelegationCredential, Scram};
    use crate::token::{Token, TokenError};

    /// Accepts the token `good` for alice.
    struct TestUsers;

    impl CredentialStore for TestUsers {
        fn password(&self, _: &str) -> Option<String> {
            None
        }

        fn credential(&self, _: Scram, _: &str) -> Option<Credential> {
            None
        }

        fn delegation_credential(&self, _: Scram, _: &str) -> Option<DelegationCredential> {
            None
        }

        fn validate_token(&self, token: &str) -> Result<Token, TokenError> {
            match token {
                "good" => Ok(Token { user: "alice".to_owned(), expires: Timestamp::new(9) }),
                "a+b/c=.~==" => Err(TokenError::NoKeys),
                _ => Err(TokenError::Signature),
            }
        }

        fn secret(&self) -> Vec<u8> {
            Vec::new()
        }
    }

    fn alice() -> SaslStep {
        SaslStep::Done { response: Vec::new(), user: "alice".to_owned() }
    }

    /// A first message, `^` for the separator.
    fn first(message: &str) -> Result<SaslStep, SaslError> {
        BearerServer::default().step(message.replace('^', "\u{1}").as_bytes(), &TestUsers)
    }

    #[test]
    fn a_good_token_is_enough() {
        let mut server = BearerServer::default();
        let mut client = BearerClient::new("good");
        let message = client.step(b"").expect("the exchange starts").expect("an initial response");
        assert_eq!(server.step(&message, &TestUsers), Ok(alice()));
        assert_eq!(server.expires, Some(Timestamp::new(9)));
        assert_eq!(client.step(b""), Ok(None));
        for message in [
            "n,,^auth=Bearer good^^",
            "n,a=alice,^auth=bearer  good^^",
            "n,,^host=h^port=9092^auth=BEARER good^logicalCluster=x y^^",
        ] {
            assert_eq!(first(message), Ok(alice()), "{message}");
        }
    }

    #[test]
    fn an_invalid_token_fails_after_the_client_acknowledges_the_error() {
        let mut server = BearerServer::default();
        let mut client = BearerClient::new("bad");
        let message = client.step(b"").expect("the exchange starts").expect("an initial response");
        assert_eq!(server.step(&message, &TestUsers), Ok(SaslStep::Challenge(INVALID.into())));
        let response =
            client.step(INVALID.as_bytes()).expect("the exchange continues").expect("an acknowledgement");
        assert_eq!(response, [1]);
        let rejection = server.step(&response, &TestUsers).expect_err("the token was rejected");
        assert_eq!(rejection.message(Mechanism::OAuthBearer), INVALID);
        assert_eq!(rejection.to_string(), "invalid token signature", "only the log gets the reason");
        // A second token in place of the acknowledgement is not validated.
        let mut server = BearerServer::default();
        server.step(b"n,,\x01auth=Bearer bad\x01\x01", &TestUsers).expect("an error challenge");
        assert!(server.step(b"n,,\x01auth=Bearer good\x01\x01", &TestUsers).is_err());
    }

    #[test]
    fn a_token_that_cannot_be_verified_yet_is_not_reported_as_invalid() {
        assert!(matches!(first("n,,^auth=Bearer a+b/c=.~==^^"), Err(SaslError::Transient(_))));
    }

    #[test]
    fn the_authorization_id_must_be_the_principal() {
        let rejection = first("n,a=b=2Cc,^auth=Bearer good^^").expect_err("alice is not b,c");
        let expected =
            "requested an authorization id (b,c) that is different from the token's principal name (alice)";
        assert!(rejection.message(Mechanism::OAuthBearer).contains(expected), "{rejection}");
    }

    #[test]
    fn truncated_and_malformed_messages_are_rejected() {
        let whole = "n,a=alice,^auth=Bearer good^x=y^^";
        assert_eq!(first(whole), Ok(alice()));
        for end in 0..whole.len() {
            let result = first(&whole[..end]);
            assert!(matches!(result, Err(SaslError::InvalidCredentials(_))), "{end}: {result:?}");
        }
        for message in [
            "y,,^auth=Bearer good^^",
            "n,alice,^auth=Bearer good^^",
            "n,,^auth=Basic good^^",
            "n,,^auth=Bearer go od^^",
            "n,,^auth=Bearer ^^",
            "n,,^auth=Bearer good^auth=Bearer good^^",
            "n,,^^",
            "n,,^=x^auth=Bearer good^^",
        ] {
            assert!(matches!(first(message), Err(SaslError::InvalidCredentials(_))), "{message}");
        }
        assert!(BearerServer::default().step(b"n,,\x01auth=Bearer \xff\x01\x01", &TestUsers).is_err());
    }
}
