//! Tests a dialer on a network with scripted connection setup times.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use tokio::time::{Instant, sleep};

use super::Dialer;
use crate::connection::{ConnectError, ConnectOptions};
use crate::network::{Halves, Listener, Network, Stream};
use crate::pipe::{PipeHost, PipeNetwork, serve_api_versions};
use crate::sasl::{SaslNetwork, TokenProvider};

const SECOND: Duration = Duration::from_secs(1);
/// The lifetime of every connection's authentication.
const LIFETIME: Duration = Duration::from_secs(100);

struct Scripted {
    host: PipeHost,
    /// Setup time of each attempt; the last one repeats.
    setup_ms: Vec<u64>,
    attempts: AtomicUsize,
}

struct Expiring(Box<dyn Stream>);

impl Stream for Expiring {
    fn peer_addr(&self) -> SocketAddr {
        self.0.peer_addr()
    }

    fn local_addr(&self) -> SocketAddr {
        self.0.local_addr()
    }

    fn split(self: Box<Self>) -> io::Result<Halves> {
        self.0.split()
    }

    fn lifetime(&self) -> Option<Duration> {
        Some(LIFETIME)
    }
}

#[async_trait]
impl Network for Scripted {
    async fn bind(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        self.host.bind(address).await
    }

    async fn connect(&self, host: &str, port: u16) -> io::Result<Box<dyn Stream>> {
        let attempt = self.attempts.fetch_add(1, Ordering::Relaxed);
        sleep(Duration::from_millis(self.setup_ms[attempt.min(self.setup_ms.len() - 1)])).await;
        Ok(Box::new(Expiring(self.host.connect(host, port).await?)))
    }
}

async fn listen(network: &PipeNetwork) {
    let mut listener = network.host("far").bind(":9092").await.expect("a free port");
    tokio::spawn(async move {
        while let Ok(stream) = listener.accept().await {
            tokio::spawn(serve_api_versions(stream, Arc::new(AtomicBool::new(false))));
        }
    });
}

async fn dialer(setup_ms: &[u64]) -> (Dialer, PipeNetwork) {
    let network = PipeNetwork::new();
    listen(&network).await;
    let scripted = Scripted { host: network.host("near"), setup_ms: setup_ms.to_vec(), attempts: 0.into() };
    let options = ConnectOptions { connect_timeout: SECOND, ..ConnectOptions::default() };
    (Dialer::new(Arc::new(scripted), "far", 9092, options), network)
}

#[tokio::test(start_paused = true)]
async fn setup_continues_when_callers_time_out() {
    let ((dialer, _network), started) = (dialer(&[3_500]).await, Instant::now());
    for _ in 0..3 {
        assert!(matches!(dialer.connection().await, Err(ConnectError::TimedOut { .. })));
    }
    dialer.connection().await.expect("the first attempt succeeds");
    assert_eq!((started.elapsed().as_millis(), dialer.setup_time().as_millis()), (3_500, 3_500));
}

#[tokio::test(start_paused = true)]
async fn a_stuck_attempt_does_not_delay_the_next() {
    let ((dialer, _network), started) = (dialer(&[60_000, 60_000, 1]).await, Instant::now());
    dialer.connection_within(10 * SECOND).await.expect("the third attempt succeeds");
    assert_eq!(started.elapsed().as_millis(), 2_001);
}

#[tokio::test(start_paused = true)]
async fn an_old_refusal_is_not_reported_again() {
    let (dialer, network) = dialer(&[1, 1_500]).await;
    network.kill("far");
    assert!(dialer.connection().await.is_err_and(|error| error.is_refused()));
    listen(&network).await;
    assert!(matches!(dialer.connection().await, Err(ConnectError::TimedOut { .. })));
    dialer.connection().await.expect("it listens again");
}

#[tokio::test(start_paused = true)]
async fn a_connection_is_replaced_before_its_authentication_expires_and_serves_until_then() {
    let (dialer, _network) = dialer(&[900]).await;
    let first = dialer.connection().await.expect("it listens");
    sleep(LIFETIME * 4 / 5).await;
    assert!(Arc::ptr_eq(&first, &dialer.connection().await.expect("still open")));
    sleep(SECOND).await;
    assert!(!Arc::ptr_eq(&first, &dialer.connection().await.expect("replaced")));
    assert!(!first.is_closed());
}

#[tokio::test(start_paused = true)]
async fn a_token_endpoint_that_is_down_does_not_prove_the_peer_dead() {
    struct Down;
    #[async_trait]
    impl TokenProvider for Down {
        async fn token(&self) -> io::Result<String> {
            Err(io::ErrorKind::ConnectionRefused.into())
        }
    }
    let network = SaslNetwork::with_tokens(Arc::new(PipeNetwork::new().host("near")), Arc::new(Down));
    let dialer = Dialer::new(Arc::new(network), "far", 9092, ConnectOptions::default());
    assert!(dialer.connection().await.is_err_and(|error| !error.is_refused()));
}
