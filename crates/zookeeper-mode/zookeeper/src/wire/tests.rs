//! Tests of sessions against mock servers that fail in various ways.

use std::time::Duration;

use futures_util::future::join_all;

use self::mock_server::{ConnectRequest, MockZkConnection, MockZkServer, PASSWORD, SESSION};
use super::{ConnectString, Error, OutagePolicy, SessionOpenError, ZkClient};
use crate::jute::JuteWriter;
use crate::options::{ClientOptions, ZkCredentials};

mod mock_server;
mod mutations;

const PING: i32 = 11;
const AUTH: i32 = 100;
const SASL: i32 = 102;
const CLOSE: i32 = -11;
/// A session timeout longer than any test.
const LONG_TIMEOUT_MS: i32 = 60_000;

fn options(timeout: Duration) -> ClientOptions {
    ClientOptions { session_timeout: timeout, ..ClientOptions::default() }
}

async fn connect(connect: &str, options: &ClientOptions) -> Result<ZkClient, String> {
    let address = ConnectString::parse(connect).expect("an address");
    let started =
        ZkClient::start(std::sync::Arc::new(net::TcpNetwork), address, options, OutagePolicy::EndSession);
    started.await.map(|(client, _)| client).map_err(|error| match error {
        SessionOpenError::Connect(error) => error.to_string(),
        SessionOpenError::Certificates(reason) => reason,
    })
}

async fn client(servers: &[&MockZkServer]) -> ZkClient {
    let addresses: Vec<String> = servers.iter().map(|mock_server| mock_server.address()).collect();
    connect(&addresses.join(","), &options(Duration::from_secs(60))).await.expect("a session")
}

/// Reads `/0`, `/1` and so on concurrently.
async fn get_all(client: &ZkClient, count: usize) -> Vec<Result<String, Error>> {
    let paths: Vec<String> = (0..count).map(|number| format!("/{number}")).collect();
    let data = async |path: &String| {
        let (data, _) = client.get_data(path).await?;
        Ok(String::from_utf8(data).expect("text"))
    };
    join_all(paths.iter().map(data)).await
}

async fn serve_range(peer: &mut MockZkConnection, first: usize, end: usize) {
    for number in first..end {
        let request = peer.request().await.expect("a request");
        assert_eq!(request.path(), format!("/{number}"), "requests arrive in order");
        peer.respond_with_path(&request).await;
    }
}

#[tokio::test]
async fn in_flight_requests_are_resent_to_another_server() {
    let (first, second) = (MockZkServer::new().await, MockZkServer::new().await);
    let serve = async {
        let (mut peer, connect_request) = first.accept_session(LONG_TIMEOUT_MS).await;
        assert_eq!(connect_request, ConnectRequest { zxid: 0, session: 0, password: vec![0; 16] });
        let mut requests = Vec::new();
        while requests.len() < 100 {
            requests.push(peer.request().await.expect("a request"));
        }
        for request in &requests[..30] {
            peer.respond_with_path(request).await;
        }
        drop(peer);
        let (mut peer, connect_request) = second.accept_session(LONG_TIMEOUT_MS).await;
        assert_eq!(
            connect_request,
            ConnectRequest { zxid: 30, session: SESSION, password: PASSWORD.to_vec() }
        );
        serve_range(&mut peer, 30, 100).await;
        let request = peer.request().await.expect("a close request");
        assert_eq!(request.kind, CLOSE);
        peer.respond(request.xid, 0, &JuteWriter::default()).await;
    };
    let run_client = async {
        let client = client(&[&first, &second]).await;
        let results = get_all(&client, 100).await;
        client.close().await;
        results
    };
    let ((), results) = tokio::join!(serve, run_client);
    for (number, response) in results.into_iter().enumerate() {
        assert_eq!(response, Ok(format!("/{number}")));
    }
}

#[tokio::test]
async fn a_server_that_closes_the_connection_is_skipped() {
    let (without_leader, mock_server) = (MockZkServer::new().await, MockZkServer::new().await);
    let serve = async {
        drop(without_leader.accept().await);
        mock_server.accept_session(LONG_TIMEOUT_MS).await
    };
    let ((_peer, connect_request), _client) =
        tokio::join!(serve, async { client(&[&without_leader, &mock_server]).await });
    assert_eq!(connect_request.session, 0);
}

#[tokio::test]
async fn an_idle_client_pings() {
    let mock_server = MockZkServer::new().await;
    let serve = async {
        let (mut peer, _) = mock_server.accept_session(3000).await;
        for _ in 0..2 {
            let request = peer.request().await.expect("a ping");
            assert_eq!((request.xid, request.kind), (-2, PING));
            peer.respond(request.xid, 0, &JuteWriter::default()).await;
        }
    };
    tokio::join!(serve, async { client(&[&mock_server]).await });
}

/// Checks the error for a peer that sends these bytes instead of a connect response.
async fn check_connect_response(response: &[u8], expected: &str) {
    let mock_server = MockZkServer::new().await;
    let serve = async {
        let mut peer = mock_server.accept().await;
        peer.send_raw(response).await;
        peer
    };
    let address = mock_server.address();
    let options = options(Duration::from_secs(60));
    let (_peer, client) = tokio::join!(serve, connect(&address, &options));
    let error = client.err().expect("no session");
    assert!(error.contains(expected) && error.contains(&address), "{error}");
}

#[tokio::test]
async fn a_peer_with_another_protocol_fails_immediately() {
    check_connect_response(b"HTTP/1.1 400 Bad Request\r\n\r\n", "begins with `HTTP/1.1 400").await;
    check_connect_response(&[0x15, 3, 3, 0, 2, 2, 80], "`zookeeper.ssl.client.enable=true`").await;
    check_connect_response(&[0, 0, 0, 1, 7], "does not use the ZooKeeper protocol").await;
}

/// Checks that a response of `bytes` fails its request with `expected`, and that the next request succeeds on
/// a new connection.
async fn check_malformed_response(bytes: &[u8], expected: &str) {
    let mock_server = MockZkServer::new().await;
    let serve = async {
        let (mut peer, _) = mock_server.accept_session(LONG_TIMEOUT_MS).await;
        peer.request().await.expect("a request");
        peer.send_raw(bytes).await;
        let (mut peer, connect_request) = mock_server.accept_session(LONG_TIMEOUT_MS).await;
        assert_eq!(connect_request.session, SESSION);
        serve_range(&mut peer, 1, 2).await;
    };
    let run_client = async { get_all(&client(&[&mock_server]).await, 2).await };
    let ((), results) = tokio::join!(serve, run_client);
    let Err(Error::MalformedResponse(reason)) = &results[0] else { panic!("{results:?}") };
    assert!(reason.contains(expected), "{reason}");
    assert_eq!(results[1], Ok("/1".to_owned()));
}

#[tokio::test]
async fn a_malformed_response_fails_only_its_request() {
    check_malformed_response(&i32::MAX.to_be_bytes(), "at most 131072 KiB").await;
    check_malformed_response(&(-5_i32).to_be_bytes(), "a length of -5").await;
    check_malformed_response(&JuteWriter::default().bytes(b"short").0, "is truncated").await;
    let other = JuteWriter::default().int(77).long(1).int(0);
    check_malformed_response(
        &JuteWriter::default().bytes(&other.0).0,
        "received a response with xid 77, expected 1",
    )
    .await;
}

#[tokio::test]
async fn requests_fail_when_the_only_server_stops_responding() {
    let mock_server = MockZkServer::new().await;
    let address = mock_server.address();
    let serve = async move {
        // The listener is dropped at the end of this block, so reconnects are refused.
        let (peer, _) = mock_server.accept_session(300).await;
        peer
    };
    let run_client = async {
        let client = connect(&address, &options(Duration::from_secs(60))).await.expect("a session");
        get_all(&client, 2).await
    };
    let (_peer, results) = tokio::join!(serve, run_client);
    for response in results {
        let Err(Error::SessionEnded(reason)) = &response else { panic!("{response:?}") };
        assert!(reason.contains("cannot resume the session on any server"), "{reason}");
    }
}

#[tokio::test]
async fn an_unanswered_connect_request_is_retried() {
    let mock_server = MockZkServer::new().await;
    let late = async {
        let _unanswered = mock_server.accept().await;
        mock_server.accept_session(LONG_TIMEOUT_MS).await
    };
    let address = mock_server.address();
    let long_timeout = options(Duration::from_secs(3));
    let (_peer, client) = tokio::join!(late, connect(&address, &long_timeout));
    drop(client.expect("the second attempt succeeds"));
    let error = connect(&address, &options(Duration::from_millis(300))).await.err();
    assert!(error.is_some_and(|error| error.contains("did not respond in time")));
}

#[tokio::test]
async fn an_expired_session_fails_all_requests() {
    let mock_server = MockZkServer::new().await;
    let serve = async {
        drop(mock_server.accept_session(LONG_TIMEOUT_MS).await);
        let mut peer = mock_server.accept().await;
        assert_eq!(peer.read_connect_request().await.session, SESSION);
        peer.send(&JuteWriter::default().int(0).int(0).long(0).bytes(&[0; 16]).byte(0)).await;
    };
    let run_client = async {
        let client = client(&[&mock_server]).await;
        [get_all(&client, 2).await, get_all(&client, 1).await].concat()
    };
    let ((), results) = tokio::join!(serve, run_client);
    for response in results {
        assert!(
            matches!(&response, Err(Error::SessionEnded(reason)) if reason.contains("expired")),
            "{response:?}"
        );
    }
}

#[tokio::test]
async fn authentication_comes_first_and_its_error_names_the_user() {
    let mock_server = MockZkServer::new().await;
    let serve = async {
        for error in [0, -115] {
            let (mut peer, _) = mock_server.accept_session(LONG_TIMEOUT_MS).await;
            let request = peer.request().await.expect("an auth request");
            assert_eq!((request.xid, request.kind), (-4, AUTH));
            assert_eq!(request.body, JuteWriter::default().int(0).text("digest").text("kafka:secret").0);
            peer.respond(request.xid, error, &JuteWriter::default()).await;
        }
    };
    let credentials = Some(ZkCredentials::Digest { user: "kafka".to_owned(), password: "secret".to_owned() });
    let options = ClientOptions { credentials, ..options(Duration::from_secs(60)) };
    let address = mock_server.address();
    let authenticate = async {
        connect(&address, &options).await.expect("a session");
        connect(&address, &options).await.err().expect("no session")
    };
    let ((), error) = tokio::join!(serve, authenticate);
    assert!(error.contains("authentication failed for user `kafka`"), "{error}");
}

/// Authenticates with SASL against a server that responds with these tokens.
async fn check_sasl(tokens: &[&JuteWriter]) -> Result<(), String> {
    let mock_server = MockZkServer::new().await;
    let serve = async {
        let (mut peer, _) = mock_server.accept_session(LONG_TIMEOUT_MS).await;
        for token in tokens {
            let request = peer.request().await.expect("a SASL request");
            assert_eq!(request.kind, SASL);
            peer.respond(request.xid, 0, token).await;
        }
        peer
    };
    let credentials = Some(ZkCredentials::Sasl { user: "kafka".to_owned(), password: "secret".to_owned() });
    let options = ClientOptions { credentials, ..options(Duration::from_secs(60)) };
    let address = mock_server.address();
    let (_peer, client) = tokio::join!(serve, connect(&address, &options));
    client.map(drop)
}

#[tokio::test]
async fn a_server_must_prove_the_password_unless_it_has_no_sasl() {
    let challenge = JuteWriter::default().text("realm=\"zk-sasl-md5\",nonce=\"n\",qop=\"auth\"");
    let proof = JuteWriter::default().text("rspauth=00000000000000000000000000000000");
    let error = check_sasl(&[&challenge, &proof]).await.expect_err("no proof");
    assert!(error.contains("failed to prove that it knows the password"), "{error}");
    assert_eq!(check_sasl(&[&JuteWriter::default().int(-1)]).await, Ok(()));
}
