//! openraft's settings, and why each differs from its default.

use std::sync::Arc;
use std::time::Duration;

use openraft::{Config, ConfigError, SnapshotPolicy, StepDownPolicy};

use crate::options::QuorumTuning;

/// The maximum number of entries in one replication request. The byte limit in `store::raft_storage` usually
/// applies first.
const ENTRIES_MAX: u64 = 512;
/// The timeout for transferring and installing a snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(600);

/// Builds the openraft configuration for `tuning`.
pub(crate) fn config(tuning: &QuorumTuning) -> Result<Arc<Config>, ConfigError> {
    let timeout = u64::try_from(tuning.election_timeout.as_millis()).unwrap_or(u64::MAX);
    let config = Config {
        cluster_name: "__cluster_metadata".to_owned(),
        // A follower becomes a candidate after the leader's lease (`max`) plus a random time in `min..max`,
        // that is, after 1.45 to 1.9 times the configured timeout. If the leader can send but not receive, it
        // takes one more `max`, still less than 3 times in total. A leader whose process died is replaced
        // immediately (`transport::watchdog`).
        election_timeout_min: (timeout / 2).max(2),
        election_timeout_max: (timeout * 19 / 20).max(4),
        heartbeat_interval: (timeout / 7).max(1),
        install_snapshot_timeout: u64::try_from(SNAPSHOT_TIMEOUT.as_millis()).unwrap_or(u64::MAX),
        max_payload_entries: ENTRIES_MAX,
        // `quorum::driver` triggers snapshots by size, which openraft does not track.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: tuning.batches_behind_snapshot,
        // Send a snapshot only if the entries that a follower needs were purged.
        replication_lag_threshold: u64::MAX,
        // One more heartbeat informs the followers that the change which removed the leader is committed.
        removed_leader_step_down: StepDownPolicy::After((timeout / 7).max(1)),
        // A leader that can send but not receive commits nothing, yet its heartbeats would prevent an
        // election forever. So it pauses them long enough for the others to elect a new leader.
        quorum_loss_probe_interval: Some(2 * timeout.max(4)),
        // A node that cannot win must not disrupt the leader.
        enable_pre_vote: Some(true),
        // The default, `true`, starts an election at startup despite `enable_elect`, before the log is known to
        // be complete.
        enable_leader_restore: Some(false),
        // A voter whose log has shrunk lost its disk, so the leader replicates everything again.
        // `eligibility` restricts the voter until then.
        allow_log_reversion: Some(true),
        // Enabled once the log is known to be complete (`quorum::open`).
        enable_elect: false,
        ..Config::default()
    };
    Ok(Arc::new(config.validate()?))
}
