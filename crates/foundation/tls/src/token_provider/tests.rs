//! Tests against an in-memory token endpoint, on a paused clock.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use config::{Properties, SaslLogin};
use net::pipe::PipeNetwork;
use net::{Network, TokenProvider};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::sleep;

use super::OAuthTokenProvider;

/// The endpoint's next response, and the requests that it has received.
#[derive(Default)]
struct State {
    response: (u16, String),
    requests: Vec<String>,
}

struct Fixture {
    tokens: OAuthTokenProvider,
    state: Arc<Mutex<State>>,
}

impl Fixture {
    async fn new(more: &str) -> Self {
        let text = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n\
             sasl.oauthbearer.token.endpoint.url=http://idp/token\nsasl.oauthbearer.scope=a b\n\
             sasl.oauthbearer.client.credentials.client.id=node\n\
             sasl.oauthbearer.client.credentials.client.secret=se+cret\n{more}"
        );
        let properties = Properties::parse("f", text.as_bytes()).expect("well-formed");
        let Some(SaslLogin::Token(source)) = config::client_security(&properties).expect("valid").login
        else {
            panic!("the mechanism is OAUTHBEARER")
        };
        let network = PipeNetwork::new();
        let mut listener = network.host("idp").bind("idp:80").await.expect("the port is free");
        let state = Arc::new(Mutex::new(State::default()));
        let served = state.clone();
        tokio::spawn(async move {
            while let Ok(stream) = listener.accept().await {
                let (mut read, mut write) = stream.split().expect("in memory");
                let mut request = Vec::new();
                while !request.ends_with(b"scope=a%20b") {
                    assert_ne!(read.read_buf(&mut request).await.expect("a request"), 0);
                }
                served.lock().expect("no panic").requests.push(String::from_utf8(request).expect("text"));
                let (status, body) = served.lock().expect("no panic").response.clone();
                let response = format!("HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n{body}", body.len());
                write.write_all(response.as_bytes()).await.expect("the client reads");
            }
        });
        Self {
            tokens: OAuthTokenProvider::open(Arc::new(network.host("node")), &source).expect("valid"),
            state,
        }
    }

    fn respond(&self, status: u16, body: &str) {
        self.state.lock().expect("no panic").response = (status, body.to_owned());
    }

    fn requests(&self) -> Vec<String> {
        self.state.lock().expect("no panic").requests.clone()
    }

    async fn token(&self) -> String {
        self.tokens.token().await.unwrap_or_else(|error| error.to_string())
    }
}

#[tokio::test(start_paused = true)]
async fn the_responses_of_common_issuers_are_accepted_and_cached() {
    let jwt = format!(
        "{}.{}.",
        URL_SAFE_NO_PAD.encode(r#"{"alg":"RS256"}"#),
        URL_SAFE_NO_PAD.encode(r#"{"exp":1e11}"#)
    );
    let keycloak = r#","expires_in":300,"refresh_expires_in":0,"token_type":"Bearer","not-before-policy":0"#;
    let entra_v1 = r#","expires_in":"3599","ext_expires_in":"3599","expires_on":"1700003599","resource":"x""#;
    let entra_v2 = r#","token_type":"Bearer","expires_in":3599,"ext_expires_in":3599"#;
    for (token, fields, requests) in [
        ("t", keycloak, 1),
        ("t", entra_v1, 1),
        ("t", entra_v2, 1),
        ("t", r#","expires_in":299.5"#, 1),
        ("t", r#","expires_in":1e300"#, 1),
        (&jwt, r#","expires_in":null"#, 1),
        (&jwt, "", 1),
        ("t", r#","expires_in":-1"#, 2),
        ("t", "", 2),
    ] {
        let fixture = Fixture::new("").await;
        fixture.respond(200, &format!(r#"{{"access_token":"{token}"{fields}}}"#));
        assert_eq!(fixture.token().await, token);
        sleep(Duration::from_secs(60)).await;
        assert_eq!(fixture.token().await, token);
        assert_eq!(fixture.requests().len(), requests, "{fields}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_token_is_refreshed_ahead_of_its_expiry_and_outlasts_an_outage() {
    let fixture = Fixture::new("").await;
    fixture.respond(200, r#"{"access_token":"one","expires_in":300}"#);
    assert_eq!(fixture.token().await, "one");
    fixture.respond(200, r#"{"access_token":"two","expires_in":300}"#);
    sleep(Duration::from_secs(160)).await;
    fixture.respond(503, "");
    sleep(Duration::from_secs(280)).await;
    assert_eq!(fixture.token().await, "two");
    sleep(Duration::from_secs(20)).await;
    assert!(fixture.token().await.ends_with("HTTP status 503"));
    assert!(fixture.requests().len() < 30, "retries back off");
    fixture.respond(200, r#"{"access_token":"three","expires_in":300}"#);
    assert_eq!(fixture.token().await, "three");
    fixture.respond(200, r#"{"access_token":"four","expires_in":300}"#);
    fixture.tokens.rejected();
    assert_eq!(fixture.token().await, "three", "a new token is not replaced");
    sleep(Duration::from_secs(11)).await;
    fixture.tokens.rejected();
    assert_eq!(fixture.token().await, "four");
}

#[tokio::test(start_paused = true)]
async fn credentials_are_encoded_as_configured_and_never_quoted() {
    for (more, sent) in [("", "node:se+cret"), ("sasl.oauthbearer.header.urlencode=true", "node:se%2Bcret")] {
        let fixture = Fixture::new(more).await;
        fixture.respond(
            401,
            r#"{"error":"invalid_client","error_description":"se+cret or se%2Bcret is wrong"}"#,
        );
        let error = fixture.token().await;
        assert!(
            error.contains("401, invalid_client, [hidden] or [hidden] is wrong; check the client id"),
            "{error}"
        );
        assert!(
            fixture.requests()[0].contains(&format!("Authorization: Basic {}\r\n", STANDARD.encode(sent)))
        );
    }
}
