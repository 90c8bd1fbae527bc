//! Encodes metric families as OTLP data points.
//!
//! Counter names have no `_total` suffix. Receivers add it when they convert to Prometheus names.

use std::time::{SystemTime, UNIX_EPOCH};

use metrics::HistogramSnapshot;
use prost::Message;

use crate::metrics::value::{Label, MetricKind, Value, buckets};
use crate::otlp::{
    CUMULATIVE, Data, Gauge, Histogram, HistogramPoint, KeyValue, Metric, Number, NumberPoint, Sum,
};

/// Limit on the data points held as structs at a time. A larger family is split into several metrics with the
/// same name.
const POINTS_MAX: usize = 1_000;

/// The encoded metrics of one export.
pub(crate) struct OtlpMetrics {
    start_time: u64,
    time: u64,
    /// Encoded OTLP `Metric` messages.
    encoded: Vec<Vec<u8>>,
}

impl OtlpMetrics {
    /// Creates an empty export. `start_time` is the start of the cumulative metrics.
    pub(crate) fn new(start_time: SystemTime, now: SystemTime) -> Self {
        let nanos = |time: SystemTime| {
            let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
            u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
        };
        Self { start_time: nanos(start_time), time: nanos(now), encoded: Vec::new() }
    }

    /// Returns the encoded `Metric` messages.
    pub(crate) fn into_encoded(self) -> Vec<Vec<u8>> {
        self.encoded
    }

    /// Adds a metric family. A series without labels is the aggregate.
    pub(super) fn add<'l, 't, const N: usize>(
        &mut self,
        (name, help, kind): (&str, &str, MetricKind),
        keys: [&str; N],
        series: impl Iterator<Item = (Option<[Label<'l>; N]>, Value<'t>)>,
    ) {
        let mut series = series.map(|(labels, value)| {
            let pairs = keys.iter().zip(labels.into_iter().flatten());
            (pairs.map(|(key, label)| KeyValue::text(key, label.to_string())).collect(), value)
        });
        loop {
            let chunk: Vec<(Vec<KeyValue>, Value<'_>)> = series.by_ref().take(POINTS_MAX).collect();
            if chunk.is_empty() {
                return;
            }
            let data = Some(self.data(kind, chunk));
            let metric = Metric { name: name.to_owned(), description: help.to_owned(), data };
            self.encoded.push(metric.encode_to_vec());
        }
    }

    fn data(&self, kind: MetricKind, series: Vec<(Vec<KeyValue>, Value<'_>)>) -> Data {
        let series = series.into_iter();
        match kind {
            MetricKind::Gauge => {
                Data::Gauge(Gauge { points: series.filter_map(|sample| self.number(0, sample)).collect() })
            }
            MetricKind::Counter => Data::Sum(Sum {
                points: series.filter_map(|sample| self.number(self.start_time, sample)).collect(),
                temporality: CUMULATIVE,
                is_monotonic: true,
            }),
            MetricKind::Histogram => Data::Histogram(Histogram {
                points: series.filter_map(|sample| self.histogram(sample)).collect(),
                temporality: CUMULATIVE,
            }),
        }
    }

    fn number(
        &self,
        start_time: u64,
        (attributes, value): (Vec<KeyValue>, Value<'_>),
    ) -> Option<NumberPoint> {
        let value = match value {
            Value::Int(value) => Number::Int(value),
            Value::Float(value) => Number::Float(value),
            Value::Times(_) => return None,
        };
        Some(NumberPoint { begun: start_time, at: self.time, value: Some(value), attributes })
    }

    fn histogram(&self, (attributes, value): (Vec<KeyValue>, Value<'_>)) -> Option<HistogramPoint> {
        let Value::Times(times) = value else { return None };
        let (bounds, counts): (Vec<f64>, Vec<u64>) = buckets(times).into_iter().unzip();
        Some(HistogramPoint {
            begun: self.start_time,
            at: self.time,
            count: HistogramSnapshot::count(times),
            sum: Some(times.sum().as_secs_f64()),
            buckets: counts,
            // The last bucket has no upper bound.
            bounds: bounds[..bounds.len() - 1].to_vec(),
            attributes,
        })
    }
}
