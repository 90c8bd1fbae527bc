//! Sums up the status of mirrored partitions, for the commands and the metrics.

use private_rpc::diagnosis::{MirrorPartitionStatus, MirrorStatus};
use record_schemas::metadata::MirrorState;

/// The results of [`state_name`], with those that need the most attention first.
pub const STATES: [&str; 7] =
    ["failed", "stalled", "comparing", "promoting", "paused", "mirroring", "promoted"];

/// The note of a status from which topics were removed.
pub const HIDDEN_TOPICS: &str = "some topics are hidden, because you lack Describe on them";

/// The sum of some partitions.
pub struct Summary {
    /// The state that needs the most attention.
    pub state: &'static str,
    /// The offsets that remain to be copied, if every partition's lag is known.
    pub lag: Option<i64>,
    pub lag_ms: Option<i64>,
    /// The sum of the last known lags, and the time of the oldest among them.
    pub last_contact: Option<(i64, i64)>,
    /// The transactions that a failover would abort, counted in each partition.
    pub open_transactions: i32,
}

impl Summary {
    pub fn of(partitions: &[MirrorPartitionStatus]) -> Self {
        let state = STATES.into_iter().find(|state| partitions.iter().any(|it| state_name(it) == *state));
        let copying = || partitions.iter().filter(|it| is_copying(it));
        let is_known = copying().next().is_some() && copying().all(|it| it.is_current);
        Self {
            state: state.unwrap_or("empty"),
            lag: is_known.then(|| copying().filter_map(lag).sum()),
            lag_ms: copying()
                .map(|it| it.lag_ms)
                .max()
                .filter(|_| is_known && copying().all(|it| it.lag_ms >= 0)),
            last_contact: copying()
                .map(lag)
                .sum::<Option<i64>>()
                .zip(copying().map(|it| it.contact_at).min()),
            open_transactions: copying().map(|it| it.open_transactions).sum(),
        }
    }
}

/// Returns the partitions of each topic.
pub fn by_topic(status: &MirrorStatus) -> impl Iterator<Item = &[MirrorPartitionStatus]> {
    status.partitions.chunk_by(|one, next| one.topic == next.topic)
}

/// Returns the names of the topics that have a matching partition.
pub fn topics_with(status: &MirrorStatus, matches: impl Fn(&MirrorPartitionStatus) -> bool) -> Vec<String> {
    by_topic(status).filter(|all| all.iter().any(&matches)).map(|all| all[0].topic.clone()).collect()
}

pub fn state(partition: &MirrorPartitionStatus) -> MirrorState {
    MirrorState::from_code(partition.state)
}

/// Whether the partition's promotion has not begun.
pub fn is_copying(partition: &MirrorPartitionStatus) -> bool {
    state(partition) < MirrorState::Promoting
}

pub fn state_name(partition: &MirrorPartitionStatus) -> &'static str {
    match state(partition) {
        MirrorState::Mirroring | MirrorState::Paused if !partition.failure.is_empty() => "failed",
        MirrorState::Mirroring if !partition.error.is_empty() => "stalled",
        MirrorState::Mirroring if partition.needs_comparison => "comparing",
        state => state.name(),
    }
}

/// Returns the lag at the last contact with the source.
pub fn lag(partition: &MirrorPartitionStatus) -> Option<i64> {
    (partition.source_end_offset >= 0).then(|| (partition.source_end_offset - partition.end_offset).max(0))
}
