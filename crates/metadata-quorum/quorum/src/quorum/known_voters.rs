//! `.kastle_voters`: the dynamic voter set, while this controller is one of several voters.
//!
//! The file is beside `meta.properties`, so it distinguishes a voter that lost `__cluster_metadata-0` from a controller
//! that waits to be added. It has the value of a VotersRecord, or is empty.

use std::sync::Arc;
use std::time::Duration;

use disk::{read_file, write_atomically};

use super::catch_up::logged_voters;
use crate::eligibility::VoterEligibility;
use crate::options::QuorumOptions;
use crate::store::{record_of_voters, voters_of_record};
use crate::transport::Raft;
use crate::voters::Voters;

const FILE: &str = ".kastle_voters";
/// Far larger than any valid file.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// The longest time between two comparisons with the log.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Returns the stored voters, if this controller's directory is among them.
pub(super) fn read(options: &QuorumOptions) -> Option<Voters> {
    let bytes = read_file(options.disk.as_ref(), &options.log_dir.join(FILE), FILE_BYTES_MAX).ok()?;
    voters_of_record(&bytes).ok().filter(|voters| is_one_of_several(options, voters))
}

/// Updates the file until the quorum ends.
pub(super) async fn maintain(options: QuorumOptions, raft: Raft, eligibility: Arc<VoterEligibility>) {
    let (mut changes, mut stored) = (raft.server_metrics(), read(&options));
    while let Ok(voters) = logged_voters(&raft).await {
        let voters = is_one_of_several(&options, &voters).then_some(voters);
        if voters != stored && eligibility.is_complete() {
            let bytes = voters.as_ref().map(record_of_voters).unwrap_or_default();
            let (disk, path) = (options.disk.clone(), options.log_dir.join(FILE));
            match options.blocking.run(move || write_atomically(disk.as_ref(), &path, &bytes)).await {
                Ok(()) => stored = voters,
                // The log reports a failing disk.
                Err(error) => tracing::debug!(%error, "cannot write {FILE}; retrying"),
            }
        }
        if let Ok(Err(_)) = tokio::time::timeout(CHECK_INTERVAL, changes.changed()).await {
            return;
        }
    }
}

fn is_one_of_several(options: &QuorumOptions, voters: &Voters) -> bool {
    voters.0.len() > 1 && !voters.are_static() && voters.contains(options.node, options.directory)
}
