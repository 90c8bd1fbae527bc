//! Tests a connection against a scripted server.

use std::time::Duration;

use bytes::Bytes;
use tokio::io::AsyncWriteExt;
use wire::messages::ProduceRequest;
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};

use super::{ConnectOptions, Connection, SendError};
use crate::frames::FrameReader;
use crate::network::{Network, WriteHalf};
use crate::pipe::PipeNetwork;

const SOON: Duration = Duration::from_secs(1);
const KEY: i16 = 20_000;

/// The server's end of the connection.
struct ScriptedServer {
    frames: FrameReader,
    write: Box<dyn WriteHalf>,
}

impl ScriptedServer {
    /// Reads the next request, and returns its correlation ID and body.
    async fn request(&mut self) -> (i32, Bytes) {
        let mut frame = self.frames.next().await.expect("whole frames").expect("a request");
        let header = wire::header::RequestHeader::decode(&mut frame).expect("a header");
        assert_eq!((header.api_key, header.api_version), (KEY, 3));
        (header.correlation_id, frame)
    }

    async fn respond(&mut self, id: i32, body: &[u8]) {
        let length = u32::try_from(4 + body.len()).expect("short");
        let frame = [&length.to_be_bytes()[..], &id.to_be_bytes(), body].concat();
        self.write.write_all(&frame).await.expect("the other end reads");
    }
}

async fn connect() -> (Connection, ScriptedServer) {
    connect_with(false).await
}

async fn connect_with(waits_while_receiving: bool) -> (Connection, ScriptedServer) {
    let network = PipeNetwork::new();
    let (near, remote) = (network.host("near"), network.host("far"));
    let mut listener = remote.bind(":9092").await.expect("a free port");
    let options =
        ConnectOptions { response_bytes_max: 100, waits_while_receiving, ..ConnectOptions::default() };
    let connection = Connection::connect(&near, "far", 9092, &options).await.expect("it listens");
    let (read, write) = listener.accept().await.expect("the client connected").split().expect("a pipe");
    (connection, ScriptedServer { frames: FrameReader::new(read, 100), write })
}

async fn send(connection: &Connection, body: &[u8]) -> Result<Bytes, SendError> {
    connection.send_raw(KEY, 3, body, SOON).await
}

fn check_closed(outcome: Result<Bytes, SendError>, expected: &str) {
    let error = outcome.expect_err("the connection is closed").to_string();
    assert!(error.contains(expected), "'{error}' does not contain '{expected}'");
}

#[tokio::test(start_paused = true)]
async fn pipelined_requests_get_their_own_responses() {
    let (connection, mut remote) = connect().await;
    let server = async {
        let (first, second) = (remote.request().await, remote.request().await);
        // Respond in reverse order.
        remote.respond(second.0, &second.1).await;
        remote.respond(first.0, &first.1).await;
    };
    let (one, two, ()) = tokio::join!(send(&connection, b"one"), send(&connection, b"two"), server);
    assert_eq!(&one.expect("answered")[..], b"one");
    assert_eq!(&two.expect("answered")[..], b"two");
}

#[tokio::test(start_paused = true)]
async fn a_request_that_times_out_closes_the_connection_for_all() {
    let (connection, mut remote) = connect().await;
    let long_timeout = connection.send_raw(KEY, 3, b"patient", SOON * 60);
    let (short_timeout, long_timeout, _) =
        tokio::join!(send(&connection, b"hasty"), long_timeout, remote.request());
    assert!(matches!(short_timeout, Err(SendError::TimedOut { .. })));
    check_closed(long_timeout, "timed out");
    assert!(connection.is_closed());
    check_closed(send(&connection, b"late").await, "timed out");
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_request_closes_the_connection() {
    let (connection, _far) = connect().await;
    assert!(tokio::time::timeout(SOON / 10, send(&connection, b"given up")).await.is_err());
    assert!(connection.is_closed());
}

/// Returns a request that has no response.
fn one_way_request() -> ProduceRequest {
    ProduceRequest::default().with_acks(0)
}

#[tokio::test(start_paused = true)]
async fn one_way_requests_arrive_in_their_order_and_wait_for_nothing() {
    let (connection, mut remote) = connect().await;
    connection.send_one_way(11, one_way_request(), SOON).await.expect("written");
    connection.send_one_way(11, one_way_request(), SOON).await.expect("written");
    let server = async {
        for correlation in 0..2 {
            let mut frame = remote.frames.next().await.expect("whole frames").expect("a request");
            let header = wire::header::RequestHeader::decode(&mut frame).expect("a header");
            assert_eq!((header.api_key, header.api_version, header.correlation_id), (0, 11, correlation));
        }
        let (id, body) = remote.request().await;
        remote.respond(id, &body).await;
    };
    let (response, ()) = tokio::join!(send(&connection, b"after them"), server);
    assert_eq!(&response.expect("answered")[..], b"after them");
}

#[tokio::test(start_paused = true)]
async fn a_one_way_request_that_cannot_be_written_fails() {
    let (connection, remote) = connect().await;
    drop(remote);
    connection.closed().await;
    let error = connection
        .send_one_way(11, one_way_request(), SOON)
        .await
        .expect_err("the server closed the connection");
    assert!(error.to_string().contains("the other end closed it"), "{error}");
    let error = connection.send_one_way(99, one_way_request(), SOON).await.expect_err("no such version");
    assert!(matches!(error, SendError::Encode(_)), "{error}");
}

#[tokio::test(start_paused = true)]
async fn one_way_requests_to_a_stalled_reader_time_out() {
    let (connection, _far) = connect().await;
    let data = TopicProduceData::default().with_partition_data(vec![
        PartitionProduceData::default().with_records(Some(vec![0; 64 << 10].into())),
    ]);
    let request = one_way_request().with_topic_data(vec![data]);
    let mut sent = 0;
    let error = loop {
        match connection.send_one_way(11, request.clone(), SOON).await {
            Ok(()) => sent += 1,
            Err(error) => break error,
        }
        assert!(sent < 1_000, "there is no backpressure after 64 MB");
    };
    assert!(matches!(error, SendError::TimedOut { .. }), "{error}");
    assert!(connection.is_closed());
}

#[tokio::test(start_paused = true)]
async fn server_close_fails_pending_requests() {
    let (connection, mut remote) = connect().await;
    let server = async {
        remote.request().await;
        drop(remote);
    };
    let (outcome, ()) = tokio::join!(send(&connection, b"x"), server);
    check_closed(outcome, "the other end closed it");
    connection.closed().await;
}

#[tokio::test(start_paused = true)]
async fn unexpected_or_oversized_response_closes_the_connection() {
    let (connection, mut remote) = connect().await;
    let ((), outcome) = tokio::join!(remote.respond(77, b""), send(&connection, b"x"));
    check_closed(outcome, "unknown correlation id 77");
    let (connection, mut remote) = connect().await;
    let ((), outcome) = tokio::join!(remote.respond(0, &[0; 97]), send(&connection, b"x"));
    check_closed(outcome, "claims 101 bytes; at most 100");
}

#[tokio::test(start_paused = true)]
async fn a_response_that_arrives_slowly_is_awaited_only_where_that_is_configured() {
    for waits in [false, true] {
        let (connection, mut remote) = connect_with(waits).await;
        let trickle = async {
            let (id, _) = remote.request().await;
            for byte in [&5_i32.to_be_bytes()[..], &id.to_be_bytes(), b"!"].concat() {
                tokio::time::sleep(SOON / 2).await;
                drop(remote.write.write_all(&[byte]).await);
            }
        };
        let (response, ()) = tokio::join!(send(&connection, b"?"), trickle);
        assert_eq!(response.is_ok(), waits);
        assert!(send(&connection, b"?").await.is_err(), "silence times out");
    }
}
