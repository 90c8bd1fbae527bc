//! Queries one broker for the ends of its logs.
//!
//! The request is ListOffsets with the debugging replica ID, which Kafka's brokers also serve for partitions that they
//! do not lead. It carries the current leader epoch, so a broker that may still be fetching returns an error, and the
//! query is retried.

use std::collections::BTreeMap;
use std::time::Duration;

use controller::replica_logs::{LogQuery, LogQueryError, ReportedLogEnd};
use model::{ErrorCode, LeaderEpoch, Offset, TopicName};
use net::Dialer;
use tokio::time::{Instant, sleep, timeout_at};
use wire::list_offsets::log_ends_request;
use wire::messages::{ListOffsetsResponse, ResponseKind};

use super::Reports;

/// The time after which an election goes on without a broker's report, as in KIP-966.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The first delay before a retry, which is enough for a broker to replay the latest metadata. It then doubles.
const BACKOFF_MIN: Duration = Duration::from_millis(10);
const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// The first version of ListOffsets with leader epochs.
const VERSION: i16 = 4;
/// The errors of a broker that has yet to apply the metadata of a query.
const BEHIND: [ErrorCode; 3] =
    [ErrorCode::UnknownTopicOrPartition, ErrorCode::NotLeaderOrFollower, ErrorCode::UnknownLeaderEpoch];

/// Returns a result for each of `queries`, which are sorted by topic. `dialer` is `None` if the broker has no address.
pub(super) async fn log_ends(dialer: Option<Dialer>, mut queries: Vec<(TopicName, LogQuery)>) -> Reports {
    let (mut reports, mut error) = (failed(&queries), "no response".to_owned());
    let attempts = async {
        let Some(dialer) = dialer else { return };
        let mut backoff = BACKOFF_MIN;
        loop {
            let result = send(&dialer, &queries).await;
            reports.extend(failed(&queries));
            match result {
                Ok(response) => {
                    if let Some(code) = take_reports(&response, &mut queries, &mut reports) {
                        error = code.name().to_owned();
                    }
                }
                Err(failure) => error = failure,
            }
            if queries.is_empty() {
                return;
            }
            sleep(backoff).await;
            backoff = BACKOFF_MAX.min(backoff * 2);
        }
    };
    drop(timeout_at(Instant::now() + TIMEOUT, attempts).await);
    if let Some((topic, LogQuery { broker, index, .. })) = queries.first() {
        tracing::warn!(
            %broker, partitions = queries.len(), first = format!("{topic}-{index}"), error,
            "controller: cannot get a broker's log ends, so an election cannot compare them; check that the \
             broker is upgraded, and that the controller can connect to its inter-broker listener"
        );
    }
    reports
}

fn failed(queries: &[(TopicName, LogQuery)]) -> Reports {
    queries.iter().map(|(_, query)| (*query, Err(LogQueryError::Failed))).collect()
}

async fn send(dialer: &Dialer, queries: &[(TopicName, LogQuery)]) -> Result<ListOffsetsResponse, String> {
    let replicas: Vec<_> =
        queries.iter().map(|(topic, it)| (topic.as_str(), it.index, Some(it.leader_epoch))).collect();
    let request = log_ends_request(&replicas);
    let connection = dialer.connection().await.map_err(|error| error.to_string())?;
    match connection.send(VERSION, request, TIMEOUT).await.map_err(|error| error.to_string())? {
        ResponseKind::ListOffsets(response) => Ok(response),
        _ => Err("the response is for another API".to_owned()),
    }
}

/// Stores the results in `reports`, and removes the completed queries. Returns an error of those that remain.
fn take_reports(
    response: &ListOffsetsResponse,
    queries: &mut Vec<(TopicName, LogQuery)>,
    reports: &mut Reports,
) -> Option<ErrorCode> {
    let results = response.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|result| ((topic.name.as_str(), result.partition_index), result))
    });
    let (results, mut error): (BTreeMap<_, _>, _) = (results.collect(), None);
    queries.retain(|(topic, query)| {
        let Some(result) = results.get(&(topic.as_str(), query.index.get())) else { return true };
        let epoch = LeaderEpoch::from_wire(result.leader_epoch);
        let end = Offset::from_wire(result.offset).map(|offset| ReportedLogEnd { epoch, offset });
        let code = ErrorCode::from_code(result.error_code);
        let report = match code {
            ErrorCode::None => end.ok_or(LogQueryError::Failed),
            ErrorCode::KafkaStorageError => Err(LogQueryError::Offline),
            _ if BEHIND.contains(&code) => Err(LogQueryError::Behind),
            _ => Err(LogQueryError::Failed),
        };
        reports.insert(*query, report);
        // After a fenced epoch, the partition has changed, so no election waits for this report.
        let is_retried = !matches!(code, ErrorCode::None | ErrorCode::FencedLeaderEpoch);
        if is_retried {
            error = Some(code);
        }
        is_retried
    });
    error
}
