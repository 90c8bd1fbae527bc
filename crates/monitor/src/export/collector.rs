//! Whoever takes metrics, and what it says to them.
//!
//! As OTLP has it: what is busy or gone is asked again after a growing pause, or when it said; a refusal is final. The
//! log has a line when it begins to fail and one when it works again, however long that takes.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use config::TelemetryConfig;
use net::Network;
use net::http::{Answer, Load};
use prost::Message;
use tls::{Endpoint, TlsError};
use tokio::time::{Instant, sleep, sleep_until};

use crate::otlp::{Refusal, Taken};

/// How long one request may take.
const PATIENCE: Duration = Duration::from_secs(10);
/// The first pause before the same is brought again; each is twice the one before.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// A collector that wants a longer rest gets this: its answer may be a mistake.
const REST_MAX: Duration = Duration::from_mins(10);

/// Where one kind of thing is brought.
pub(super) struct Collector {
    what: &'static str,
    endpoint: Endpoint,
    headers: Vec<(String, String)>,
    /// It asked to be left alone until then.
    rests_until: Instant,
    /// The log says that it fails.
    is_failing: bool,
}

/// What became of something that was brought.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Arrival {
    Arrived,
    /// The collector accepted the request but rejected this many of its items. OTLP forbids a retry.
    Partial(usize),
    /// The collector cannot read it, or finds it too large.
    Unreadable,
    /// For another reason, or not in time.
    Lost,
}

impl Arrival {
    /// Number of lost items in a request of `count`.
    fn lost_of(self, count: usize) -> usize {
        match self {
            Self::Arrived => 0,
            Self::Partial(rejected) => rejected.min(count),
            Self::Unreadable | Self::Lost => count,
        }
    }
}

/// Why something did not arrive.
#[derive(Debug, PartialEq, Eq)]
struct Failure {
    why: String,
    /// Whether it may arrive later, and when at the earliest.
    again_after: Option<Duration>,
    arrival: Arrival,
}

impl Collector {
    /// Takes `what` at `path` below the endpoint that is configured.
    pub(super) fn open(
        (what, path): (&'static str, &str),
        config: &TelemetryConfig,
        network: Arc<dyn Network>,
    ) -> Result<Self, TlsError> {
        let url = format!("{}/v1/{path}", config.endpoint);
        let endpoint = Endpoint::open(("otlp.endpoint", &url), network, &config.tls, PATIENCE)?;
        let own = [("Content-Type", "application/x-protobuf"), ("User-Agent", "kastle")];
        let own = own.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
        let given = config.headers.iter().map(|(name, value)| (name.clone(), value.reveal().to_owned()));
        let headers = own.chain(given).collect();
        Ok(Self { what, endpoint, headers, rests_until: Instant::now(), is_failing: false })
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
            let arrival = if is_available { self.offer(&body, deadline()).await } else { Arrival::Lost };
            is_available = arrival != Arrival::Lost;
            lost += arrival.lost_of(count);
        }
        lost
    }

    /// Brings it several bodies as one, each of them for so long; how many did not arrive. One that it cannot read does
    /// not cost the others their way.
    pub(super) async fn take_all(&mut self, bodies: &[Vec<u8>], within: Duration) -> usize {
        match self.offer(&bodies.concat(), Instant::now() + within).await {
            Arrival::Unreadable if bodies.len() > 1 => {
                self.send_each(bodies.iter().map(|body| (body.clone(), 1)), || Instant::now() + within).await
            }
            arrival => arrival.lost_of(bodies.len()),
        }
    }

    async fn offer(&mut self, body: &[u8], until: Instant) -> Arrival {
        if self.rests_until >= until {
            return Arrival::Lost;
        }
        sleep_until(self.rests_until).await;
        let mut pause = PAUSE_MIN;
        for attempt in 0.. {
            let answer = self.endpoint.bring(Load { headers: &self.headers, body }).await;
            let Err(Failure { why, again_after, arrival }) = judge(answer) else {
                self.tell_success();
                return Arrival::Arrived;
            };
            if let Arrival::Partial(_) = arrival {
                self.tell_success();
                tracing::warn!(reason = ?why, "{self} rejected some {}", self.what);
                return arrival;
            }
            // Several that failed at once do not come back at once.
            let wait = again_after.map(|rest| rest.max(pause.mul_f64(0.5 + fastrand::f64() / 2.0)));
            self.rests_until = Instant::now() + again_after.unwrap_or_default();
            let wait = wait.filter(|wait| Instant::now() + *wait < until);
            // What works a moment later is not worth a line.
            if attempt > 0 || wait.is_none() {
                self.tell_failure(&why);
            }
            let Some(wait) = wait else { return arrival };
            sleep(wait).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
        Arrival::Lost
    }

    fn tell_failure(&mut self, why: &str) {
        if !self.is_failing {
            self.is_failing = true;
            tracing::warn!(
                "{} do not reach {self}: {why}; the next line about it comes when they do",
                self.what
            );
        }
    }

    fn tell_success(&mut self) {
        if self.is_failing {
            self.is_failing = false;
            tracing::info!("{} reach {self} again", self.what);
        }
    }
}

impl fmt::Display for Collector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.endpoint.fmt(f)
    }
}

fn judge(answer: io::Result<Answer>) -> Result<(), Failure> {
    let Answer { status, retry_after, body } = answer.map_err(|error| {
        let is_foreign = error.kind() == io::ErrorKind::InvalidData;
        let advice = if is_foreign { "; name its port for OTLP over HTTP, often 4318" } else { "" };
        Failure { why: format!("{error}{advice}"), again_after: Some(Duration::ZERO), arrival: Arrival::Lost }
    })?;
    if (200..300).contains(&status) {
        let partial = Taken::decode(body.as_slice()).unwrap_or_default().partial.unwrap_or_default();
        if partial.rejected == 0 {
            return Ok(());
        }
        let why = format!("{} of them were rejected: {}", partial.rejected, partial.message);
        let arrival = Arrival::Partial(usize::try_from(partial.rejected).unwrap_or(usize::MAX));
        return Err(Failure { why, again_after: None, arrival });
    }
    let refusal = Refusal::decode(body.as_slice()).unwrap_or_default().message;
    let why = format!("the answer is {status} {refusal}").trim_end().to_owned();
    let may_try_again = matches!(status, 429 | 502 | 503 | 504);
    let again_after = may_try_again.then(|| retry_after.unwrap_or_default().min(REST_MAX));
    let arrival = if matches!(status, 400 | 413) { Arrival::Unreadable } else { Arrival::Lost };
    Err(Failure { why, again_after, arrival })
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::Arc;
    use std::time::Duration;

    use config::{Properties, TelemetryConfig};
    use net::http::Answer;
    use net::pipe::PipeNetwork;
    use net::{Listener, Network};
    use prost::Message;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::time::Instant;

    use super::{Arrival, Collector, Failure, REST_MAX, judge};
    use crate::otlp::{Partial, Refusal, Taken};

    fn check(status: u16, retry_after: Option<u64>, body: Vec<u8>, outcome: Result<(), (&str, Option<u64>)>) {
        let answer = Answer { status, retry_after: retry_after.map(Duration::from_secs), body };
        let outcome = outcome.map_err(|(why, after)| Failure {
            why: why.to_owned(),
            again_after: after.map(Duration::from_secs),
            arrival: match status {
                200 => Arrival::Partial(3),
                400 => Arrival::Unreadable,
                _ => Arrival::Lost,
            },
        });
        assert_eq!(judge(Ok(answer)), outcome, "{status}");
    }

    #[test]
    fn who_is_busy_is_asked_again_and_who_refuses_is_not() {
        check(200, None, Vec::new(), Ok(()));
        check(202, None, b"{}".to_vec(), Ok(()));
        let partial = |rejected| {
            let partial = Partial { rejected, message: "too old".to_owned() };
            Taken { partial: Some(partial) }.encode_to_vec()
        };
        check(200, None, partial(0), Ok(()));
        check(200, None, partial(3), Err(("3 of them were rejected: too old", None)));
        check(503, None, Vec::new(), Err(("the answer is 503", Some(0))));
        check(429, Some(7), Vec::new(), Err(("the answer is 429", Some(7))));
        check(502, Some(u64::MAX), Vec::new(), Err(("the answer is 502", Some(REST_MAX.as_secs()))));
        check(500, Some(7), Vec::new(), Err(("the answer is 500", None)));
        let refusal = Refusal { message: "no token".to_owned() }.encode_to_vec();
        check(401, None, refusal, Err(("the answer is 401 no token", None)));
        check(400, None, Vec::new(), Err(("the answer is 400", None)));
        check(404, None, b"<html>\xff".to_vec(), Err(("the answer is 404", None)));
        let foreign = judge(Err(io::Error::new(io::ErrorKind::InvalidData, "the answer is not HTTP")));
        let Failure { why, again_after, .. } = foreign.expect_err("it is none");
        assert!(why.ends_with("often 4318") && again_after == Some(Duration::ZERO), "{why}");
    }

    fn config() -> TelemetryConfig {
        let text = "process.roles=broker\nnode.id=1\ncontroller.listener.names=C\ncontroller.quorum.voters=2@c:1\n\
                    otlp.endpoint=http://collector";
        let properties = Properties::parse("f", text.as_bytes()).expect("well-formed");
        config::NodeConfig::from_properties(&properties).expect("sound").telemetry.expect("it is named")
    }

    impl Collector {
        async fn take(&mut self, body: &[u8], until: Instant) -> bool {
            self.offer(body, until).await == Arrival::Arrived
        }
    }

    #[tokio::test]
    async fn a_partial_success_or_a_rejected_request_does_not_drop_the_later_requests() {
        let network = PipeNetwork::new();
        let listener = network.host("collector").bind("collector:80").await.expect("the port is free");
        let mut collector =
            Collector::open(("metrics", "metrics"), &config(), Arc::new(network.host("node")))
                .expect("it is a URL");
        let partial = Taken { partial: Some(Partial { rejected: 3, message: "too old".to_owned() }) };
        let partial = String::from_utf8(partial.encode_to_vec()).expect("ASCII");
        let partial = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{partial}", partial.len());
        let responses = [&partial, "HTTP/1.1 413 Too Large\r\n\r\n", "HTTP/1.1 200 OK\r\n\r\n"];
        let requests = [10, 20, 400].map(|count| (b"body".to_vec(), count));
        let sending = collector.send_each(requests.into_iter(), || Instant::now() + Duration::from_secs(60));
        let serving = tokio::time::timeout(Duration::from_secs(60), serve(listener, &responses));
        let (lost, served) = tokio::join!(sending, serving);
        assert_eq!((lost, served), (3 + 20, Ok(())));
    }

    /// Says one of `answers` to each request.
    async fn serve(mut listener: Box<dyn Listener>, answers: &[&str]) {
        for answer in answers {
            let (mut read, mut write) = listener.accept().await.expect("dialled").split().expect("in memory");
            let mut request = Vec::new();
            while !request.ends_with(b"body") {
                assert_ne!(read.read_buf(&mut request).await.expect("a request"), 0);
            }
            write.write_all(answer.as_bytes()).await.expect("it listens");
            write.shutdown().await.expect("it ends");
        }
    }

    #[tokio::test]
    async fn one_that_cannot_be_read_costs_no_other_its_way() {
        let network = PipeNetwork::new();
        let listener = network.host("collector").bind("collector:80").await.expect("the port is free");
        let mut collector =
            Collector::open(("metrics", "metrics"), &config(), Arc::new(network.host("node")))
                .expect("it is a URL");
        // To both, and then to each.
        let answers =
            ["400 Bad Request", "200 OK", "400 Bad Request"].map(|it| format!("HTTP/1.1 {it}\r\n\r\n"));
        let answers = answers.each_ref().map(String::as_str);
        let bodies = [b"a body".to_vec(), b", another body".to_vec()];
        let bringing = collector.take_all(&bodies, Duration::from_secs(60));
        let (lost, ()) = tokio::join!(bringing, serve(listener, &answers));
        assert_eq!(lost, 1);
        // Nobody listens any more.
        assert_eq!(collector.take_all(&bodies, Duration::ZERO).await, 2);
    }

    #[tokio::test]
    async fn the_same_is_brought_until_it_arrives_or_its_time_is_over() {
        let (network, begun) = (PipeNetwork::new(), Instant::now());
        let within = |seconds| begun + Duration::from_secs(seconds);
        let bind = async || network.host("collector").bind("collector:80").await.expect("the port is free");
        let mut collector =
            Collector::open(("metrics", "metrics"), &config(), Arc::new(network.host("node")))
                .expect("it is a URL");
        let answers = ["HTTP/1.1 503 Busy\r\nRetry-After: 1\r\n\r\n", "HTTP/1.1 200 OK\r\n\r\n"];
        let (arrived, ()) = tokio::join!(collector.take(b"body", within(60)), serve(bind().await, &answers));
        assert!(arrived && !collector.is_failing && Instant::now() >= within(1));
        // Nobody listens any more.
        assert!(!collector.take(b"body", within(2)).await);
        assert!(collector.is_failing && Instant::now() < within(60));
        // It wants a longer rest than there is time. What is due in the meantime is not brought.
        let answers = ["HTTP/1.1 429 Too Many\r\nRetry-After: 90\r\n\r\n"];
        let (arrived, ()) = tokio::join!(collector.take(b"body", within(60)), serve(bind().await, &answers));
        assert!(!arrived && collector.rests_until > within(60));
        assert!(!collector.take(b"body", within(60)).await);
        assert!(Instant::now() < within(60));
    }
}
