//! OTLP/HTTP client for one signal, with retries.
//!
//! As the OTLP specification requires, a request to an unreachable or overloaded collector is retried with
//! exponential backoff or after `Retry-After`, and any other error is final. An outage is logged twice,
//! however long it lasts: when exports start to fail and when they succeed again.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use config::TelemetryConfig;
use net::Network;
use net::http::{HttpResponse, PostRequest};
use node_setup::resources;
use prost::Message;
use tls::{Endpoint, TlsError};
use tokio::time::{Instant, sleep, sleep_until};

use crate::otlp::{ExportResponse, RpcStatus};

/// Initial retry backoff. It doubles with each attempt.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// Upper bound on `Retry-After`, in case the collector returns an unreasonable value.
const RETRY_AFTER_MAX: Duration = Duration::from_mins(10);

/// The collector's endpoint for one kind of data.
pub(super) struct Collector {
    signal: &'static str,
    endpoint: Endpoint,
    headers: Vec<(String, String)>,
    /// No request is sent before this time, as set by `Retry-After`.
    retry_at: Instant,
    /// Whether the current outage has been logged.
    is_failing: bool,
}

/// Outcome of an export request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ExportOutcome {
    Delivered,
    /// The collector accepted the request but rejected this many of its items. OTLP forbids a retry.
    Partial(usize),
    /// The collector cannot parse the request, or it is too large.
    BadRequest,
    /// The request failed for another reason or missed its deadline.
    Lost,
}

impl ExportOutcome {
    /// Number of lost items in a request of `count`.
    fn lost_items(self, count: usize) -> usize {
        match self {
            Self::Delivered => 0,
            Self::Partial(rejected) => rejected.min(count),
            Self::BadRequest | Self::Lost => count,
        }
    }
}

/// A failed export attempt.
#[derive(Debug, PartialEq, Eq)]
struct ExportFailure {
    reason: String,
    /// Minimum delay before a retry, or `None` if the request must not be retried.
    retry_delay: Option<Duration>,
    outcome: ExportOutcome,
}

impl Collector {
    /// Creates a client for `/v1/{path}` under the configured endpoint. `signal` names the data in log
    /// messages.
    pub(super) fn open(
        (signal, path): (&'static str, &str),
        config: &TelemetryConfig,
        network: Arc<dyn Network>,
    ) -> Result<Self, TlsError> {
        let endpoint = resources::otlp_endpoint(config, path, network)?;
        let built_in = [("Content-Type", "application/x-protobuf"), ("User-Agent", "kastle")];
        let built_in = built_in.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
        let configured = config.headers.iter().map(|(name, value)| (name.clone(), value.reveal().to_owned()));
        let headers = built_in.chain(configured).collect();
        Ok(Self { signal, endpoint, headers, retry_at: Instant::now(), is_failing: false })
    }

    /// Sends requests, given with their item counts, and retries each until `deadline`. Returns the number of lost items.
    ///
    /// A rejected request affects no other. Once the collector is unavailable, the rest are dropped.
    pub(super) async fn send_each(
        &mut self,
        requests: impl Iterator<Item = (Vec<u8>, usize)>,
        deadline: impl Fn() -> Instant,
    ) -> usize {
        let (mut lost, mut is_available) = (0, true);
        for (body, count) in requests {
            let outcome = if is_available {
                self.send_with_retries(&body, deadline()).await
            } else {
                ExportOutcome::Lost
            };
            is_available = outcome != ExportOutcome::Lost;
            lost += outcome.lost_items(count);
        }
        lost
    }

    /// Sends `bodies` as one request and retries it for up to `timeout`. Returns the number of lost bodies.
    ///
    /// If the collector cannot parse the request, each body is sent again separately, so that one malformed
    /// body does not affect the others.
    pub(super) async fn send_merged(&mut self, bodies: &[Vec<u8>], timeout: Duration) -> usize {
        match self.send_with_retries(&bodies.concat(), Instant::now() + timeout).await {
            ExportOutcome::BadRequest if bodies.len() > 1 => {
                self.send_each(bodies.iter().map(|body| (body.clone(), 1)), || Instant::now() + timeout).await
            }
            outcome => outcome.lost_items(bodies.len()),
        }
    }

    async fn send_with_retries(&mut self, body: &[u8], deadline: Instant) -> ExportOutcome {
        if self.retry_at >= deadline {
            return ExportOutcome::Lost;
        }
        sleep_until(self.retry_at).await;
        let mut backoff = BACKOFF_MIN;
        for attempt in 0.. {
            let response = self.endpoint.post(PostRequest { headers: &self.headers, body }).await;
            let Err(ExportFailure { reason, retry_delay, outcome }) = check_response(response) else {
                self.record_success();
                return ExportOutcome::Delivered;
            };
            if let ExportOutcome::Partial(_) = outcome {
                self.record_success();
                tracing::warn!(reason = ?reason, "{self} rejected some {}", self.signal);
                return outcome;
            }
            // Jitter keeps nodes that failed together from retrying together.
            let wait = retry_delay.map(|delay| delay.max(backoff.mul_f64(0.5 + fastrand::f64() / 2.0)));
            self.retry_at = Instant::now() + retry_delay.unwrap_or_default();
            let wait = wait.filter(|wait| Instant::now() + *wait < deadline);
            // A failure that the first retry resolves is not logged.
            if attempt > 0 || wait.is_none() {
                self.record_failure(&reason);
            }
            let Some(wait) = wait else { return outcome };
            sleep(wait).await;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
        ExportOutcome::Lost
    }

    fn record_failure(&mut self, reason: &str) {
        if !self.is_failing {
            self.is_failing = true;
            tracing::warn!(
                "cannot export {} to {self}: {reason}; further failures are not logged until an export succeeds",
                self.signal
            );
        }
    }

    fn record_success(&mut self) {
        if self.is_failing {
            self.is_failing = false;
            tracing::info!("exporting {} to {self} again", self.signal);
        }
    }
}

impl fmt::Display for Collector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.endpoint.fmt(f)
    }
}

fn check_response(response: io::Result<HttpResponse>) -> Result<(), ExportFailure> {
    let HttpResponse { status, retry_after, body } = response.map_err(|error| {
        let is_not_http = error.kind() == io::ErrorKind::InvalidData;
        let advice = if is_not_http { "; use the collector's OTLP/HTTP port, usually 4318" } else { "" };
        ExportFailure {
            reason: format!("{error}{advice}"),
            retry_delay: Some(Duration::ZERO),
            outcome: ExportOutcome::Lost,
        }
    })?;
    if (200..300).contains(&status) {
        let partial = ExportResponse::decode(body.as_slice()).unwrap_or_default().partial.unwrap_or_default();
        if partial.rejected == 0 {
            return Ok(());
        }
        let reason = format!("{} items were rejected: {}", partial.rejected, partial.message);
        let outcome = ExportOutcome::Partial(usize::try_from(partial.rejected).unwrap_or(usize::MAX));
        return Err(ExportFailure { reason, retry_delay: None, outcome });
    }
    let status_message = RpcStatus::decode(body.as_slice()).unwrap_or_default().message;
    let reason = format!("HTTP status {status} {status_message}").trim_end().to_owned();
    let is_retryable = matches!(status, 429 | 502 | 503 | 504);
    let retry_delay = is_retryable.then(|| retry_after.unwrap_or_default().min(RETRY_AFTER_MAX));
    let outcome = if matches!(status, 400 | 413) { ExportOutcome::BadRequest } else { ExportOutcome::Lost };
    Err(ExportFailure { reason, retry_delay, outcome })
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::Arc;
    use std::time::Duration;

    use config::{Properties, TelemetryConfig};
    use net::http::HttpResponse;
    use net::pipe::PipeNetwork;
    use net::{Listener, Network};
    use prost::Message;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::time::Instant;

    use super::{Collector, ExportFailure, ExportOutcome, RETRY_AFTER_MAX, check_response};
    use crate::otlp::{ExportResponse, PartialSuccess, RpcStatus};

    fn check(
        status: u16,
        retry_after: Option<u64>,
        body: Vec<u8>,
        expected: Result<(), (&str, Option<u64>)>,
    ) {
        let response = HttpResponse { status, retry_after: retry_after.map(Duration::from_secs), body };
        let expected = expected.map_err(|(reason, after)| ExportFailure {
            reason: reason.to_owned(),
            retry_delay: after.map(Duration::from_secs),
            outcome: match status {
                200 => ExportOutcome::Partial(3),
                400 => ExportOutcome::BadRequest,
                _ => ExportOutcome::Lost,
            },
        });
        assert_eq!(check_response(Ok(response)), expected, "{status}");
    }

    #[test]
    fn only_retryable_statuses_are_retried() {
        check(200, None, Vec::new(), Ok(()));
        check(202, None, b"{}".to_vec(), Ok(()));
        let partial = |rejected| {
            let partial = PartialSuccess { rejected, message: "too old".to_owned() };
            ExportResponse { partial: Some(partial) }.encode_to_vec()
        };
        check(200, None, partial(0), Ok(()));
        check(200, None, partial(3), Err(("3 items were rejected: too old", None)));
        check(503, None, Vec::new(), Err(("HTTP status 503", Some(0))));
        check(429, Some(7), Vec::new(), Err(("HTTP status 429", Some(7))));
        check(502, Some(u64::MAX), Vec::new(), Err(("HTTP status 502", Some(RETRY_AFTER_MAX.as_secs()))));
        check(500, Some(7), Vec::new(), Err(("HTTP status 500", None)));
        let status_message = RpcStatus { message: "no token".to_owned() }.encode_to_vec();
        check(401, None, status_message, Err(("HTTP status 401 no token", None)));
        check(400, None, Vec::new(), Err(("HTTP status 400", None)));
        check(404, None, b"<html>\xff".to_vec(), Err(("HTTP status 404", None)));
        let not_http =
            check_response(Err(io::Error::new(io::ErrorKind::InvalidData, "the response is not HTTP")));
        let ExportFailure { reason, retry_delay, .. } = not_http.expect_err("an IO error is a failure");
        assert!(reason.ends_with("usually 4318") && retry_delay == Some(Duration::ZERO), "{reason}");
    }

    fn config() -> TelemetryConfig {
        let text = "process.roles=broker\nnode.id=1\ncontroller.listener.names=C\ncontroller.quorum.voters=2@c:1\n\
                    otlp.endpoint=http://collector";
        let properties = Properties::parse("f", text.as_bytes()).expect("well-formed");
        config::NodeConfig::from_properties(&properties)
            .expect("sound")
            .telemetry
            .expect("otlp.endpoint is set")
    }

    impl Collector {
        async fn deliver(&mut self, body: &[u8], deadline: Instant) -> bool {
            self.send_with_retries(body, deadline).await == ExportOutcome::Delivered
        }
    }

    #[tokio::test]
    async fn a_partial_success_or_a_rejected_request_does_not_drop_the_later_requests() {
        let network = PipeNetwork::new();
        let listener = network.host("collector").bind("collector:80").await.expect("the port is free");
        let mut collector =
            Collector::open(("metrics", "metrics"), &config(), Arc::new(network.host("node")))
                .expect("valid URL");
        let partial =
            ExportResponse { partial: Some(PartialSuccess { rejected: 3, message: "too old".to_owned() }) };
        let partial = String::from_utf8(partial.encode_to_vec()).expect("ASCII");
        let partial = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{partial}", partial.len());
        let responses = [&partial, "HTTP/1.1 413 Too Large\r\n\r\n", "HTTP/1.1 200 OK\r\n\r\n"];
        let requests = [10, 20, 400].map(|count| (b"body".to_vec(), count));
        let sending = collector.send_each(requests.into_iter(), || Instant::now() + Duration::from_secs(60));
        let serving = tokio::time::timeout(Duration::from_secs(60), serve(listener, &responses));
        let (lost, served) = tokio::join!(sending, serving);
        assert_eq!((lost, served), (3 + 20, Ok(())));
    }

    /// Serves one request with each of `responses`, in order.
    async fn serve(mut listener: Box<dyn Listener>, responses: &[&str]) {
        for response in responses {
            let (mut read, mut write) = listener.accept().await.expect("dialled").split().expect("in memory");
            let mut request = Vec::new();
            while !request.ends_with(b"body") {
                assert_ne!(read.read_buf(&mut request).await.expect("a request"), 0);
            }
            write.write_all(response.as_bytes()).await.expect("the client is connected");
            write.shutdown().await.expect("shutdown succeeds");
        }
    }

    #[tokio::test]
    async fn a_malformed_body_does_not_drop_the_others() {
        let network = PipeNetwork::new();
        let listener = network.host("collector").bind("collector:80").await.expect("the port is free");
        let mut collector =
            Collector::open(("metrics", "metrics"), &config(), Arc::new(network.host("node")))
                .expect("valid URL");
        // Responses to the combined request, and then to each body.
        let responses =
            ["400 Bad Request", "200 OK", "400 Bad Request"].map(|it| format!("HTTP/1.1 {it}\r\n\r\n"));
        let responses = responses.each_ref().map(String::as_str);
        let bodies = [b"a body".to_vec(), b", another body".to_vec()];
        let sending = collector.send_merged(&bodies, Duration::from_secs(60));
        let (lost, ()) = tokio::join!(sending, serve(listener, &responses));
        assert_eq!(lost, 1);
        // The listener is closed now.
        assert_eq!(collector.send_merged(&bodies, Duration::ZERO).await, 2);
    }

    #[tokio::test]
    async fn a_request_is_retried_until_it_succeeds_or_its_deadline_passes() {
        let (network, start_time) = (PipeNetwork::new(), Instant::now());
        let after_secs = |seconds| start_time + Duration::from_secs(seconds);
        let bind = async || network.host("collector").bind("collector:80").await.expect("the port is free");
        let mut collector =
            Collector::open(("metrics", "metrics"), &config(), Arc::new(network.host("node")))
                .expect("valid URL");
        let responses = ["HTTP/1.1 503 Busy\r\nRetry-After: 1\r\n\r\n", "HTTP/1.1 200 OK\r\n\r\n"];
        let (delivered, ()) =
            tokio::join!(collector.deliver(b"body", after_secs(60)), serve(bind().await, &responses));
        assert!(delivered && !collector.is_failing && Instant::now() >= after_secs(1));
        // The listener is closed now.
        assert!(!collector.deliver(b"body", after_secs(2)).await);
        assert!(collector.is_failing && Instant::now() < after_secs(60));
        // `Retry-After` is beyond the deadline, so this request and the next are dropped without waiting.
        let responses = ["HTTP/1.1 429 Too Many\r\nRetry-After: 90\r\n\r\n"];
        let (delivered, ()) =
            tokio::join!(collector.deliver(b"body", after_secs(60)), serve(bind().await, &responses));
        assert!(!delivered && collector.retry_at > after_secs(60));
        assert!(!collector.deliver(b"body", after_secs(60)).await);
        assert!(Instant::now() < after_secs(60));
    }
}
