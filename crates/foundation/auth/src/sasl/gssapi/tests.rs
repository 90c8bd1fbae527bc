//! Tests of both sides with a fake Kerberos context that authenticates every client as alice.

use super::{AcceptorContext, GssapiClient, GssapiServer, SecurityContext, Ticket, TicketError};
use crate::sasl::{Credential, CredentialStore, DelegationCredential, SaslError, SaslStep, Scram};
use crate::token::{Token, TokenError};

/// A fake security context, with the tokens that it sends until it is established.
struct FakeContext(Vec<&'static str>);

impl SecurityContext for FakeContext {
    fn step(&mut self, token: &[u8]) -> Result<(Vec<u8>, bool), TicketError> {
        match token {
            b"forged" => return Err(TicketError::permanent("it is forged".to_owned())),
            b"again" => return Err(TicketError { reason: "it is a replay".to_owned(), is_transient: true }),
            _ => {}
        }
        let token = self.0.remove(0);
        Ok((token.as_bytes().to_vec(), self.0.is_empty()))
    }

    fn wrap(&mut self, message: &[u8]) -> Result<Vec<u8>, TicketError> {
        Ok([b"signed", message].concat())
    }

    fn unwrap(&mut self, message: &[u8]) -> Result<Vec<u8>, TicketError> {
        let message = message.strip_prefix(b"signed").map(<[u8]>::to_vec);
        message.ok_or_else(|| TicketError::permanent("it is not signed".to_owned()))
    }
}

impl AcceptorContext for FakeContext {
    fn ticket(&self) -> Result<Ticket, TicketError> {
        Ok(Ticket { user: "alice".to_owned(), expires: None })
    }
}

/// The tokens that the server sends until its context is established.
struct FakeUsers(&'static [&'static str]);

impl CredentialStore for FakeUsers {
    fn password(&self, _: &str) -> Option<String> {
        None
    }

    fn credential(&self, _: Scram, _: &str) -> Option<Credential> {
        None
    }

    fn delegation_credential(&self, _: Scram, _: &str) -> Option<DelegationCredential> {
        None
    }

    fn validate_token(&self, _: &str) -> Result<Token, TokenError> {
        Err(TokenError::NoKeys)
    }

    fn secret(&self) -> Vec<u8> {
        Vec::new()
    }

    fn kerberos(&self) -> Option<Box<dyn AcceptorContext>> {
        (!self.0.is_empty()).then(|| Box::new(FakeContext(self.0.to_vec())) as Box<dyn AcceptorContext>)
    }
}

/// Runs an exchange to its end and checks the transcript, one `client > server` line per round trip.
fn check(client: &[&'static str], server: &'static [&'static str], lines: &[&str]) {
    let (mut client, users) = (GssapiClient::new(Box::new(FakeContext(client.to_vec()))), FakeUsers(server));
    let (mut server, mut challenge, mut transcript) = (GssapiServer::default(), Vec::new(), Vec::new());
    while let Some(message) = client.step(&challenge).expect("the server's message is valid") {
        let result = server.step(&message, &users);
        let message = message.escape_ascii().to_string();
        let (line, response) = match result {
            Ok(SaslStep::Challenge(response)) => (response.escape_ascii().to_string(), response),
            Ok(SaslStep::Done { response, user }) => (format!("authenticated {user}"), response),
            Err(error) => {
                transcript.push(format!("{message} > {error}"));
                break;
            }
        };
        transcript.push(format!("{message} > {line}"));
        challenge = response;
    }
    assert_eq!(transcript, lines);
}

#[test]
fn both_sides_establish_a_context_and_choose_no_security_layer() {
    let signed = r"signed\x01\x00\x00\x00";
    let end = format!("{signed} > authenticated alice");
    check(&["ticket", ""], &["mine"], &["ticket > mine", &format!(" > {signed}"), &end]);
    let longer = ["ticket > who?", "me > mine", &format!(" > {signed}"), &end];
    check(&["ticket", "me", ""], &["who?", "mine"], &longer);
    // A client without mutual authentication, such as Java's.
    check(&["ticket"], &[""], &[&format!("ticket > {signed}"), &end]);
}

#[test]
fn invalid_tickets_extra_data_and_security_layers_are_rejected() {
    check(&["forged"], &["mine"], &["forged > it is forged"]);
    check(&["ticket"], &[], &["ticket > the listener has no keytab"]);
    let rejection = |messages: &[&[u8]]| {
        let mut server = GssapiServer::default();
        let mut result = None;
        for message in messages {
            result = Some(server.step(message, &FakeUsers(&["mine"])));
        }
        result.expect("a message").expect_err("the exchange fails")
    };
    assert_eq!(rejection(&[b"again"]), SaslError::Transient("it is a replay".to_owned()));
    assert!(rejection(&[b"ticket", b"more"]).to_string().contains("unexpected data"));
    assert!(rejection(&[b"ticket", b"", b"\x01\0\0\0"]).to_string().contains("not signed"));
    assert!(rejection(&[b"ticket", b"", b"signed\x04\0\0\0"]).to_string().contains("layer"));
    assert!(rejection(&[b"ticket", b"", b"signed"]).to_string().contains("layer"));
}
