//! OTLP exporter for the node's metrics, batch traces and the metrics that clients push (KIP-714).
//!
//! Only one interval's metrics are in memory at a time. Metrics that are not delivered before the next export
//! is due are dropped. No counts are lost that way, because counters and histograms are cumulative.

mod clients;
mod collector;
mod spans;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use config::TelemetryConfig;
use net::Network;
use prost::Message;
use tls::TlsError;
use tokio::time::{Instant, sleep, sleep_until};

use crate::endpoints::Endpoints;
use crate::export::collector::Collector;
use crate::export::spans::ClockReading;
use crate::metrics::{self, OtlpMetrics};
use crate::otlp::{ExportRequest, InstrumentationScope, KeyValue, Resource, ResourceData, ScopeData};

/// Approximate size limit of one export request. Some collectors reject larger ones.
const REQUEST_BYTES: usize = 1 << 20;
/// Interval at which trace events and client metrics are collected from the node.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Spans and client metrics that are not delivered within this time are dropped and counted.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);

/// Sends metrics and traces to an OpenTelemetry collector.
pub struct Exporter {
    config: TelemetryConfig,
    metrics: Collector,
    /// Destination of the metrics that clients push.
    client_metrics: Collector,
    /// `None` if tracing is disabled.
    traces: Option<Collector>,
    start_time: SystemTime,
}

impl Exporter {
    /// Creates the exporter. Call this before the node starts: the current time becomes the start time of all
    /// cumulative metrics.
    pub fn open(config: &TelemetryConfig, network: Arc<dyn Network>) -> Result<Self, TlsError> {
        let metrics = Collector::open(("metrics", "metrics"), config, network.clone())?;
        let client_metrics = Collector::open(("client metrics", "metrics"), config, network.clone())?;
        let traces =
            (config.sampling_ratio > 0.0).then(|| Collector::open(("traces", "traces"), config, network));
        let traces = traces.transpose()?;
        tracing::info!("exporting metrics to {metrics} every {:?}", config.metrics_interval);
        Ok(Self { config: config.clone(), metrics, client_metrics, traces, start_time: SystemTime::now() })
    }

    /// Exports until the future is dropped.
    pub async fn run(self, endpoints: Arc<Endpoints>) {
        let resource = self.resource(&endpoints);
        let Self { config, metrics, client_metrics, traces, start_time } = self;
        let node_metrics =
            export_metrics(metrics, config.metrics_interval, start_time, (&resource, &endpoints));
        let traces = async {
            if let Some(traces) = traces {
                Box::pin(export_traces(traces, &resource, &endpoints)).await;
            }
        };
        tokio::join!(
            Box::pin(node_metrics),
            Box::pin(export_client_metrics(client_metrics, &endpoints)),
            traces
        );
    }

    /// Returns the OTLP resource that identifies this node. Configured attributes override the built-in ones.
    fn resource(&self, endpoints: &Endpoints) -> Resource {
        let (node, configured) = (endpoints.node(), &self.config.attributes);
        let built_in = [
            ("service.name", self.config.service.clone()),
            ("service.version", env!("CARGO_PKG_VERSION").to_owned()),
            ("service.instance.id", format!("{}/{}", node.cluster(), node.config().node_id)),
            ("host.name", node.config().host.clone()),
        ];
        let built_in = built_in.into_iter().filter(|(key, _)| !configured.contains_key(*key));
        let built_in = built_in.map(|(key, value)| KeyValue::text(key, value));
        Resource {
            attributes: built_in
                .chain(configured.iter().map(|(key, value)| KeyValue::text(key, value)))
                .collect(),
        }
    }
}

async fn export_metrics(
    mut collector: Collector,
    interval: Duration,
    start_time: SystemTime,
    (resource, endpoints): (&Resource, &Endpoints),
) {
    let mut due = Instant::now();
    loop {
        sleep_until(due).await;
        // Missed intervals are skipped.
        due = (due + interval).max(Instant::now());
        let (mut points, scrape) =
            (OtlpMetrics::new(start_time, SystemTime::now()), endpoints.scrape().await);
        // Encoding many series takes a while, and health checks run on this thread.
        let encoding = tokio::task::spawn_blocking(move || {
            metrics::add_to(&mut points, &scrape).expect("encoding into memory cannot fail");
            points.into_encoded()
        });
        let Ok(encoded) = encoding.await else { continue };
        collector.send_each(requests(resource, encoded), || due).await;
    }
}

async fn export_traces(mut collector: Collector, resource: &Resource, endpoints: &Endpoints) {
    loop {
        sleep(POLL_INTERVAL).await;
        let now = ClockReading { instant: Instant::now(), wall: SystemTime::now() };
        let events = endpoints.node().take_trace_events();
        let spans = events.iter().flat_map(|event| spans::encode_spans(event, now)).collect();
        let lost = collector.send_each(requests(resource, spans), || Instant::now() + DELIVERY_TIMEOUT).await;
        endpoints.lost_spans.add(lost as u64);
    }
}

/// Forwards the metrics that clients pushed.
///
/// Clients never wait for the collector. While it is unavailable, this task holds at most one request;
/// further pushes stay in the broker's 16 MiB queue, which drops and counts those that do not fit.
async fn export_client_metrics(mut collector: Collector, endpoints: &Endpoints) {
    let node = endpoints.node();
    let labels =
        [("broker_id", node.config().node_id.to_string()), ("cluster_id", node.cluster().to_string())];
    loop {
        sleep(POLL_INTERVAL).await;
        let pushes = std::iter::from_fn(|| node.take_client_metrics());
        let encoded = pushes.filter_map(|push| {
            let encoded = clients::encode_push(&push, &labels);
            if let Err(error) = &encoded {
                tracing::debug!(client = ?push.labels, "cannot export the metrics that a client pushed: {error}");
                endpoints.lost_pushes.add(1);
            }
            encoded.ok()
        });
        for batch in batches(encoded) {
            let lost = collector.send_merged(&batch, DELIVERY_TIMEOUT).await;
            endpoints.lost_pushes.add(lost as u64);
        }
    }
}

/// Groups items into batches of at most [`REQUEST_BYTES`]. A larger item gets a batch of its own.
fn batches(items: impl Iterator<Item = Vec<u8>>) -> impl Iterator<Item = Vec<Vec<u8>>> {
    let mut items = items.peekable();
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let mut batch = Vec::new();
        while let Some(item) = items.next_if(|item| bytes == 0 || bytes + item.len() <= REQUEST_BYTES) {
            bytes += item.len();
            batch.push(item);
        }
        Some(batch).filter(|batch| !batch.is_empty())
    })
}

/// Encodes `items` as export requests. Yields each request with the number of items in it.
fn requests(resource: &Resource, items: Vec<Vec<u8>>) -> impl Iterator<Item = (Vec<u8>, usize)> {
    batches(items.into_iter()).map(|batch| {
        let count = batch.len();
        let scope =
            InstrumentationScope { name: "kastle".to_owned(), version: env!("CARGO_PKG_VERSION").to_owned() };
        let scopes = vec![ScopeData { scope: Some(scope), items: batch }];
        let sources = vec![ResourceData { resource: Some(resource.clone()), scopes }];
        (ExportRequest { sources }.encode_to_vec(), count)
    })
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::{REQUEST_BYTES, requests};
    use crate::otlp::{ExportRequest, KeyValue, Resource};

    /// Checks how many items of the given sizes go into each request.
    fn check(sizes: &[usize], expected: &[usize]) {
        let resource = Resource { attributes: vec![KeyValue::text("service.name", "kastle")] };
        let items = sizes.iter().map(|size| vec![1; *size]).collect();
        let counts = requests(&resource, items).map(|(request, count)| {
            let export = ExportRequest::decode(request.as_slice()).expect("valid request");
            assert_eq!(export.sources[0].resource.as_ref(), Some(&resource));
            assert_eq!(export.sources[0].scopes[0].items.len(), count);
            count
        });
        assert_eq!(counts.collect::<Vec<_>>(), expected, "{sizes:?}");
    }

    #[test]
    fn large_exports_are_split_into_several_requests() {
        check(&[], &[]);
        check(&[1, 2, 3], &[3]);
        check(&[REQUEST_BYTES / 2, REQUEST_BYTES / 2, 1], &[2, 1]);
        check(&[1, REQUEST_BYTES * 2, 1], &[1, 1, 1]);
    }
}
