//! Metrics of requests, connections and listener certificates.

use std::collections::BTreeMap;
use std::fmt;

use metrics::HistogramSnapshot;
use net::BlockedTime;
use server::RequestInspection;

use crate::metrics::recent::{SlidingWindow, quantiles};
use crate::metrics::value::MetricKind;
use crate::metrics::writer::{MetricWriter, saturating_i64};

/// The stages of request handling, under Kafka's names.
const STAGES: [(&str, &str, StageTimes); 4] = [
    ("totaltimems", "Total time of a request, from reading it to responding", |it| &it.total),
    ("localtimems", "Time that a request was processed on this node", |it| &it.local),
    ("remotetimems", "Time that a request waited for replicas, records or the controller", |it| &it.remote),
    ("responsesendtimems", "Time to send the records of a response", |it| &it.sending),
];

type StageTimes = fn(&RequestInspection) -> &HistogramSnapshot;

pub(super) fn requests(
    requests: &[RequestInspection],
    window: &SlidingWindow,
    writer: &mut MetricWriter<'_>,
) -> fmt::Result {
    let versions = requests.iter().flat_map(|request| {
        let counts = request.versions.iter();
        counts.map(|(version, count)| ([(&request.name).into(), i32::from(*version).into()], *count))
    });
    let help = "Completed requests";
    writer.counters("kafka_network_requestmetrics_requests", help, ["request", "version"], versions)?;
    let errors = requests.iter().flat_map(|request| {
        request.errors.iter().map(|(error, count)| ([(&request.name).into(), (*error).into()], *count))
    });
    let help = "Errors in responses, one for each failed part of a request; for Fetch, only errors of the whole \
         request";
    writer.counters("kafka_network_requestmetrics_errors", help, ["request", "error"], errors)?;
    let bytes = requests.iter().map(|request| ([(&request.name).into()], request.request_bytes));
    writer.counters("kastle_request_bytes", "Bytes received in requests", ["request"], bytes)?;
    let bytes = requests.iter().map(|request| ([(&request.name).into()], request.response_bytes));
    writer.counters("kastle_response_bytes", "Bytes sent in responses", ["request"], bytes)?;
    let times = requests.iter().map(|request| ([(&request.name).into()], &request.total));
    writer.histograms("kastle_request_duration_seconds", STAGES[0].1, ["request"], times)?;
    for (name, help, stage) in STAGES {
        let samples = requests.iter().flat_map(|request| {
            let values = quantiles(&window.requests(request, stage)).collect::<Vec<_>>();
            values.into_iter().map(|(quantile, millis)| ([(&request.name).into(), quantile.into()], millis))
        });
        let help = format!("{help}, in ms; quantiles over the last 1 to 2 minutes");
        let keys = ["request", "quantile"];
        writer.gauges(&format!("kafka_network_requestmetrics_{name}"), &help, keys, samples)?;
    }
    Ok(())
}

/// Writes the connection counts and the idle ratio of the network threads.
pub(super) fn connections(
    open: &BTreeMap<String, usize>,
    idle: f64,
    writer: &mut MetricWriter<'_>,
) -> fmt::Result {
    for name in ["kastle_connections", "kafka_server_socket_server_metrics_connection_count"] {
        let samples = open.iter().map(|(listener, count)| ([listener.into()], saturating_i64(*count)));
        writer.gauges(name, "Open connections", ["listener"], samples)?;
    }
    // Kafka has separate network and request handler threads; here the same threads do both. JMX exporter
    // configurations spell the first metric in two ways.
    for name in [
        "kafka_network_socketserver_networkprocessoravgidlepercent",
        "kafka_network_socketserver_networkprocessoravgidle_percent",
        "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
    ] {
        let help = "Fraction of the last 1 to 2 minutes in which the network threads were idle, from 0 to 1";
        writer.gauge(name, help, idle)?;
    }
    Ok(())
}

/// Writes how often and how long tasks have blocked a network thread.
pub(super) fn blocked(causes: &[(&'static str, BlockedTime)], writer: &mut MetricWriter<'_>) -> fmt::Result {
    let help = "Tasks that blocked a network thread for over 2 ms, so that a new thread took over. The cause is \
                io, lock, cpu or other.";
    let counts = causes.iter().map(|(cause, blocked)| ([(*cause).into()], blocked.count));
    writer.counters("kastle_network_thread_blocked", help, ["cause"], counts)?;
    let help = "Time for which those tasks were blocked, summed over their threads";
    let times = causes.iter().map(|(cause, blocked)| ([(*cause).into()], blocked.total.as_secs_f64().into()));
    writer.family(("kastle_network_thread_blocked_seconds", help, MetricKind::Counter), ["cause"], times)
}

pub(super) fn certificates(expiries: &BTreeMap<String, i64>, writer: &mut MetricWriter<'_>) -> fmt::Result {
    let samples = expiries.iter().map(|(listener, expiry)| ([listener.into()], *expiry));
    let help = "Earliest expiry in a listener's certificate chain, in seconds since the Unix epoch";
    writer.gauges("kastle_certificate_expiry_timestamp_seconds", help, ["listener"], samples)
}
