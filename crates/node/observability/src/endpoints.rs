//! The HTTP endpoints: routing, and collection of the node state that each response reports.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use ::metrics::Counter;
use disk::Disk;
use hyper::StatusCode;
use locks::{Mutex, watch};
use server::{ClientMetricsStats, GroupsInspection, LagMonitor, Node, NodeInspection};

use crate::metrics::{self, LogDirSpace, Scrape, SlidingWindow};
use crate::{health, os};

const TEXT: &str = "text/plain; charset=utf-8";
const METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
/// The longest wait of a scrape for the quorum's thread, which a hung disk blocks.
const QUORUM_WAIT_MAX: Duration = Duration::from_secs(2);
const INDEX: &str = "\
/                     web console, unless console.enable is false
/metrics              metrics for Prometheus
/livez                liveness probe, with the stalled threads if it fails
/readyz               readiness probe, with the reason if the node is not ready
/readyz?for=restart   whether the node is safe to stop now, with the reason if it is not
";

/// The HTTP endpoints of one node.
pub struct Endpoints {
    node: Arc<Node>,
    disk: Arc<dyn Disk>,
    /// Reused between requests, so that each refresh copies only what has changed.
    inspection: Arc<Mutex<NodeInspection>>,
    recent: Arc<Mutex<SlidingWindow>>,
    lag: LagMonitor,
    /// TLS configuration of the HTTP listener, whose certificate expiry is also reported.
    tls: Option<Arc<tls::Server>>,
    /// Describes the node's stalled threads, if there are any.
    stalled: watch::Receiver<Option<String>>,
    /// Spans that were not delivered to the collector.
    pub(crate) lost_spans: Counter,
    /// Client pushes that were not delivered to the collector.
    pub(crate) lost_pushes: Counter,
}

/// The status and body of a response.
pub(crate) struct EndpointResponse {
    pub(crate) status: StatusCode,
    pub(crate) content_type: &'static str,
    pub(crate) text: String,
}

impl EndpointResponse {
    pub(crate) fn text(status: StatusCode, text: &str) -> Self {
        Self { status, content_type: TEXT, text: text.to_owned() }
    }

    /// Returns 503 with `problem` if there is one, otherwise 200 with `ok_text`.
    fn health(ok_text: &str, problem: Option<String>) -> Self {
        match problem {
            None => Self::text(StatusCode::OK, &format!("{ok_text}\n")),
            Some(problem) => Self::text(StatusCode::SERVICE_UNAVAILABLE, &format!("{problem}\n")),
        }
    }

    fn error(status: StatusCode, reason: &str) -> Self {
        Self::text(status, &format!("{reason}; available endpoints:\n{INDEX}"))
    }
}

impl Endpoints {
    /// Creates the endpoints of `node`, whose log directories are on `disk`. `tls` belongs to the HTTP
    /// listener.
    pub fn new(
        node: Arc<Node>,
        disk: Arc<dyn Disk>,
        tls: Option<Arc<tls::Server>>,
        stalled: watch::Receiver<Option<String>>,
    ) -> Self {
        let inspection = Arc::new(Mutex::new(node.inspect()));
        let (lost_spans, lost_pushes) = (Counter::default(), Counter::default());
        Self {
            node,
            disk,
            inspection,
            recent: Arc::default(),
            lag: LagMonitor::default(),
            tls,
            stalled,
            lost_spans,
            lost_pushes,
        }
    }

    pub(crate) fn node(&self) -> &Node {
        &self.node
    }

    /// Handles a GET request for `path`.
    pub(crate) async fn handle(&self, path: &str, query: &str) -> EndpointResponse {
        let purpose = query.split('&').find_map(|parameter| parameter.strip_prefix("for="));
        match path {
            "/" => EndpointResponse::text(StatusCode::OK, INDEX),
            "/livez" => EndpointResponse::health("alive", self.stalled.borrow().clone()),
            // With a typo here, a 200 would allow a restart that is not safe.
            "/readyz" if purpose.is_some_and(|purpose| purpose != "restart") => {
                EndpointResponse::error(StatusCode::BAD_REQUEST, "the only valid value of `for` is `restart`")
            }
            "/readyz" if purpose.is_some() => {
                EndpointResponse::health("safe to stop", self.node.restart_risk().await)
            }
            "/readyz" => {
                // The inspection may wait for a hung disk until that is detected, so it comes first.
                let problem = health::not_ready_reason(&self.inspect(), self.node.is_serving());
                let degraded = self.node.unready_degradation();
                let expired =
                    || health::expired_certificate(&self.node.certificate_expiries(), SystemTime::now());
                EndpointResponse::health("ready", degraded.or(problem).or_else(expired))
            }
            "/metrics" => self.metrics().await,
            _ => EndpointResponse::error(StatusCode::NOT_FOUND, "not found"),
        }
    }

    async fn metrics(&self) -> EndpointResponse {
        let scrape = self.scrape().await;
        // Encoding tens of thousands of series takes a while, and must not block the other tasks of this
        // thread.
        let encoding = tokio::task::spawn_blocking(move || metrics::encode_text(scrape));
        match encoding.await.unwrap_or(Err(fmt::Error)) {
            Ok(text) => EndpointResponse { status: StatusCode::OK, content_type: METRICS, text },
            Err(error) => EndpointResponse::text(
                StatusCode::INTERNAL_SERVER_ERROR,
                &format!("cannot encode the metrics: {error}\n"),
            ),
        }
    }

    /// Collects the current values of all metrics.
    pub(crate) async fn scrape(&self) -> Scrape {
        // The coordinators and the free space may wait for a hung disk.
        let is_hung = self.node.has_hung_dir();
        let groups = if is_hung { GroupsInspection::default() } else { self.node.groups().await };
        let lags = Box::pin(self.lag.measure(&self.node, &groups.committed)).await;
        let (requests, log_work) = (self.node.requests(), self.node.log_work());
        let recent = || self.recent.lock().unwrap_or_else(PoisonError::into_inner);
        let busy = self.node.threads().busy();
        recent().record(Instant::now(), &requests, &log_work.syncs, busy);
        let scrape = Scrape {
            requests,
            recent: self.recent.clone(),
            connections: self.node.connections(),
            clock_skew_ms: self.node.clock_skew_ms(),
            certificate_expiries: self.certificate_expiries(),
            differing_settings: self.node.differing_settings(),
            busy,
            blocked: self.node.threads().blocked(),
            traffic: self.node.traffic(),
            replication: self.node.replication(),
            log_work,
            metadata_syncs: self.node.metadata_syncs(),
            traces_dropped: self.node.dropped_trace_events() + self.lost_spans.get(),
            pushes: self.pushes(),
            unstable: self.node.last_stable_offset_lags(),
            is_serving: self.node.is_serving(),
            series_max: self.node.config().metrics_series_max,
            groups,
            lags,
            shares: self.node.shares(),
            registry: self.node.schema_registry().map(|it| it.inspect()).unwrap_or_default(),
            mirrors: self.node.mirrors(),
            balancer: self.node.balancer(),
            quorum: tokio::time::timeout(QUORUM_WAIT_MAX, self.node.describe_quorum())
                .await
                .unwrap_or_default(),
            dirs: if is_hung { Vec::new() } else { self.log_dirs().await },
            process: os::read_stats(),
            inspection: self.inspection.clone(),
        };
        drop(self.inspect());
        scrape
    }

    /// Returns the client telemetry counters, including the pushes that were lost during export.
    fn pushes(&self) -> ClientMetricsStats {
        let pushes = self.node.client_metrics_stats();
        ClientMetricsStats { dropped: pushes.dropped + self.lost_pushes.get(), ..pushes }
    }

    /// Returns the certificate expiry of each listener. The HTTP listener is named `http.listener`.
    fn certificate_expiries(&self) -> BTreeMap<String, i64> {
        let mut expiries = self.node.certificate_expiries();
        let http_expiry = self.tls.as_ref().and_then(|tls| tls.expiry());
        expiries.extend(http_expiry.map(|expiry| ("http.listener".to_owned(), expiry)));
        expiries
    }

    /// Refreshes and returns the snapshot of the node's state.
    fn inspect(&self) -> locks::MutexGuard<'_, NodeInspection> {
        let mut inspection =
            locks::lock_cooperatively(&self.inspection).unwrap_or_else(PoisonError::into_inner);
        self.node.inspect_into(&mut inspection);
        inspection
    }

    /// Returns the disk space of each log directory. Runs on a blocking thread, so that an unresponsive disk
    /// delays only this scrape.
    async fn log_dirs(&self) -> Vec<LogDirSpace> {
        let (disk, dirs) = (self.disk.clone(), self.node.config().all_dirs());
        let disk_space = move |dir: PathBuf| {
            let (free, total) = (disk.free_bytes(&dir).ok()?, disk.total_bytes(&dir).ok()?);
            Some(LogDirSpace { path: dir.display().to_string(), free, total })
        };
        let task = tokio::task::spawn_blocking(move || dirs.into_iter().filter_map(disk_space).collect());
        task.await.unwrap_or_default()
    }
}
