//! Tests of both sides of SCRAM, against the RFC's example and against each other.

use model::{Mechanism, Timestamp};

use crate::delegation::TokenSecret;
use crate::sasl::{
    Client, ClientCredentials, ClientError, Credential, CredentialStore, DelegationCredential, SaslError,
    SaslStep, Scram, Server,
};
use crate::token::{Token, TokenError};

/// A store with the RFC's `user` and its password, for both hash functions.
struct TestUsers;

impl TestUsers {
    fn derive(scram: Scram, password: &str, salt: &[u8]) -> Credential {
        scram.credential(&scram.salted_password(password.as_bytes(), salt, 4_096), salt.to_vec(), 4_096)
    }
}

impl CredentialStore for TestUsers {
    fn password(&self, _: &str) -> Option<String> {
        None
    }

    fn credential(&self, scram: Scram, user: &str) -> Option<Credential> {
        let salt =
            [0x5b, 0x6d, 0x99, 0x68, 0x9d, 0x12, 0x35, 0x8e, 0xec, 0xa0, 0x4b, 0x14, 0x12, 0x36, 0xfa, 0x81];
        ["user", "a,b=c"].contains(&user).then(|| Self::derive(scram, "pencil", &salt))
    }

    fn delegation_credential(&self, scram: Scram, id: &str) -> Option<DelegationCredential> {
        let credential = TokenSecret::new("secret").credential(scram, id);
        (id == "t1").then(|| DelegationCredential {
            owner: "alice".to_owned(),
            expires: Timestamp::new(9),
            credential,
        })
    }

    fn validate_token(&self, _: &str) -> Result<Token, TokenError> {
        Err(TokenError::NoKeys)
    }

    fn secret(&self) -> Vec<u8> {
        b"secret".to_vec()
    }
}

/// Runs the example of RFC 7677, with `change` applied to each client message.
fn check(change: impl Fn(&str) -> String, outcome: Result<&str, SaslError>) {
    let mut server = Server::new(Mechanism::ScramSha256, "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0".to_owned());
    let first = change("n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
    let challenge = match server.step(first.as_bytes(), &TestUsers) {
        Ok(SaslStep::Challenge(challenge)) => String::from_utf8(challenge).expect("text"),
        Ok(done) => panic!("{done:?}"),
        Err(error) => return assert_eq!(Err(error), outcome, "{first}"),
    };
    if first == "n,,n=user,r=rOprNGfwEbeRWgbNEkqO" {
        let as_in_the_rfc =
            "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
        assert_eq!(challenge, as_in_the_rfc);
    }
    let last = change(
        "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=",
    );
    let result = server.step(last.as_bytes(), &TestUsers).map(|progress| match progress {
        SaslStep::Done { response, user } => {
            format!("{user}: {}", String::from_utf8(response).expect("text"))
        }
        SaslStep::Challenge(more) => panic!("{more:?}"),
    });
    assert_eq!(result, outcome.map(str::to_owned), "{first} {last}");
}

#[test]
fn the_rfc_example_is_accepted_and_every_modification_is_rejected() {
    let rejected = |reason| Err(SaslError::InvalidCredentials(reason));
    check(str::to_owned, Ok("user: v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="));
    check(|it| it.replace("p=dH", "p=dI"), rejected("the password is wrong"));
    check(|it| it.replace("dVQ=", ""), rejected("the password is wrong"));
    check(|it| it.replace("VQ=", ""), rejected("malformed SCRAM client-final message"));
    check(
        |it| it.replace("p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=", "p="),
        rejected("the password is wrong"),
    );
    check(|it| it.replace("$k0", "$k1"), rejected("the nonce does not match"));
    check(
        |it| it.replace("r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,", ""),
        rejected("malformed SCRAM client-final message"),
    );
    check(|it| it.replace(",r=rOprNGfwEbeRWgbNEkqO%", ",r=%"), rejected("the nonce does not match"));
    check(
        |it| it.replace("c=biws", "c=eSws"),
        rejected("the channel binding differs from the client-first message"),
    );
    check(|it| it.replace("n=user", "n=nobody"), rejected("there is no such user"));
    check(|it| it.replace("n,,", "p=tls-unique,,"), rejected("malformed SCRAM client-first message"));
    check(|it| it.replace("n,,n=user", "n,a=admin,n=user"), Err(SaslError::authorization_id_mismatch()));
    check(
        |it| {
            it.replace("n,,n=user,r=rOprNGfwEbeRWgbNEkqO", "n,,n=user,r=rOprNGfwEbeRWgbNEkqO,tokenauth=true")
        },
        rejected("there is no such user"),
    );
}

/// librdkafka before 2.6 does this. The proof covers the message as it was sent.
#[test]
fn a_client_may_prepend_its_nonce_to_the_combined_nonce() {
    let mut server = Server::new(Mechanism::ScramSha512, "theirs".to_owned());
    let Ok(SaslStep::Challenge(challenge)) = server.step(b"n,,n=user,r=ours", &TestUsers) else {
        panic!("expected a challenge")
    };
    let (challenge, credential) =
        (String::from_utf8(challenge).expect("text"), TestUsers.credential(Scram::Sha512, "user"));
    let without_proof = "c=biws,r=oursourstheirs";
    let signed = format!("n=user,r=ours,{challenge},{without_proof}");
    let credential = credential.expect("the user exists");
    let salted = Scram::Sha512.salted_password(b"pencil", &credential.salt, 4_096);
    let signature = Scram::Sha512.mac(&credential.stored_key, signed.as_bytes());
    let proof = super::xor(&Scram::Sha512.mac(&salted, b"Client Key"), &signature);
    let last = format!("{without_proof},p={}", super::messages::encoded(&proof));
    assert!(
        matches!(server.step(last.as_bytes(), &TestUsers), Ok(SaslStep::Done { user, .. }) if user == "user")
    );
}

fn login(mechanism: Mechanism, user: &str, password: &str) -> ClientCredentials {
    ClientCredentials { mechanism, user: user.to_owned(), password: password.to_owned(), by_token: false }
}

#[test]
fn a_delegation_token_authenticates_as_its_owner_with_an_expiry() {
    let password = base64::Engine::encode(
        &base64::engine::general_purpose::STANDARD,
        TokenSecret::new("secret").password("t1"),
    );
    for scram in Scram::ALL {
        for (id, password, owner) in
            [("t1", &*password, Some("alice")), ("t1", "x", None), ("t2", &password, None)]
        {
            let mut server = Server::new(scram.mechanism(), "theirs".to_owned());
            let login = ClientCredentials { by_token: true, ..login(scram.mechanism(), id, password) };
            let mut client = Client::new(&login, "ours".to_owned());
            let first = client.step(b"").expect("the exchange starts").expect("a first message");
            let Ok(SaslStep::Challenge(challenge)) = server.step(&first, &TestUsers) else {
                panic!("expected a challenge")
            };
            let last = client.step(&challenge).expect("a valid challenge").expect("a proof");
            let user = match server.step(&last, &TestUsers) {
                Ok(SaslStep::Done { user, .. }) => Some(user),
                _ => None,
            };
            assert_eq!(user.as_deref(), owner);
            let verified = server.token().zip(server.expires());
            assert_eq!(verified, owner.map(|_| (id, Timestamp::new(9))));
        }
    }
}

/// The user name needs escaping.
#[test]
fn the_client_authenticates_with_the_right_password_and_verifies_the_server() {
    for scram in Scram::ALL {
        for (password, is_accepted) in [("pencil", true), ("pencils", false)] {
            let mut server = Server::new(scram.mechanism(), "theirs".to_owned());
            let mut client = Client::new(&login(scram.mechanism(), "a,b=c", password), "ours".to_owned());
            let first = client.step(b"").expect("the exchange starts").expect("a first message");
            let Ok(SaslStep::Challenge(challenge)) = server.step(&first, &TestUsers) else {
                panic!("expected a challenge")
            };
            let last = client.step(&challenge).expect("a valid challenge").expect("a proof");
            match server.step(&last, &TestUsers) {
                Ok(SaslStep::Done { response, user }) => {
                    assert!(is_accepted && user == "a,b=c");
                    assert_eq!(client.step(&response), Ok(None));
                }
                other => assert!(!is_accepted && other.is_err(), "{other:?}"),
            }
        }
    }
    let respond = |challenge: &str| {
        let mut client = Client::new(&login(Mechanism::ScramSha256, "user", "pencil"), "ours".to_owned());
        client.step(b"").expect("the exchange starts");
        client.step(challenge.as_bytes())
    };
    assert_eq!(respond("r=theirs,s=AAAA,i=4096"), Err(ClientError::ServerNotVerified));
    assert_eq!(respond("r=ours,s=AAAA,i=4096"), Err(ClientError::ServerNotVerified));
    // CVE-2026-10143.
    assert_eq!(respond("r=ourstheirs,s=AAAA,i=2000000000"), Err(ClientError::Iterations(2_000_000_000)));
    assert_eq!(respond("r=ourstheirs,s=AAAA,i=1"), Err(ClientError::Iterations(1)));
    assert_eq!(respond("e=other-error"), Err(ClientError::Malformed));
}

/// A salt that changes between attempts would reveal that the user does not exist.
#[test]
fn an_unknown_user_gets_a_stable_challenge() {
    let challenge_for = |user: &str, nonce: &str| {
        let mut server = Server::new(Mechanism::ScramSha256, nonce.to_owned());
        match server.step(format!("n,,n={user},r=x").as_bytes(), &TestUsers) {
            Ok(SaslStep::Challenge(challenge)) => {
                String::from_utf8(challenge).expect("text").replace(nonce, "")
            }
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(challenge_for("nobody", "n1"), challenge_for("nobody", "n2"));
    assert_ne!(challenge_for("nobody", "n1"), challenge_for("nobody2", "n1"));
}
