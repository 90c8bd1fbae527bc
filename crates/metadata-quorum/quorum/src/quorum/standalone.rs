//! Keeps a controller that was formatted with `--standalone` from starting a second quorum for an existing cluster.
//!
//! That happens when a playbook formats the first controller again after it lost its disk. Before such a controller writes
//! its first entry, it asks the other `controller.quorum.bootstrap.servers` whether they know a leader epoch. Controllers
//! that are unreachable then stop it later, when they contact it as a voter (`transport::server`).

use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use model::LeaderEpoch;

use super::catch_up::initialize;
use crate::eligibility::VoterEligibility;
use crate::observer::{ObserverOptions, probe_epoch};
use crate::options::QuorumOptions;
use crate::transport::Raft;
use crate::voters::Voters;

/// Election timeouts that an unresponsive address may delay the first start: enough for TLS and SASL between regions.
pub(super) const WAIT_TIMEOUTS_MAX: u32 = 4;

/// The bootstrap servers other than the only voter's own address.
pub(super) fn other_controllers(options: &QuorumOptions, voters: &Voters) -> Vec<(String, u16)> {
    let own = || voters.0.values().flat_map(|voter| &voter.endpoints);
    let is_other = |(host, port): &&(String, u16)| !own().any(|it| it.host == *host && it.port == *port);
    options.bootstrap.iter().filter(is_other).cloned().collect()
}

/// Starts the metadata log, unless one of the `others` has one for this cluster.
pub(super) async fn initialize_unless_cluster_exists(
    options: ObserverOptions,
    others: Vec<(String, u16)>,
    voters: Voters,
    raft: Raft,
    eligibility: Arc<VoterEligibility>,
) {
    let wait = options.tuning.election_timeout * WAIT_TIMEOUTS_MAX;
    if let Ok(Some(evidence)) = tokio::time::timeout(wait, find_quorum(&options, others)).await {
        return eligibility.stop_as_second_quorum(options.node, &evidence);
    }
    match initialize(&raft, options.node, &voters).await {
        Ok(()) => {
            eligibility.complete();
            raft.runtime_config().elect(true);
        }
        Err(error) => eligibility.stop(error.to_string()),
    }
}

/// Describes a controller among `others` that knows a leader epoch.
async fn find_quorum(options: &ObserverOptions, others: Vec<(String, u16)>) -> Option<String> {
    let probe = |(host, port): (String, u16)| async move {
        let epoch = probe_epoch(options, &host, port).await.filter(|epoch| *epoch > LeaderEpoch::new(0))?;
        Some(format!("the controller at {host}:{port} is in epoch {epoch} of this cluster's quorum"))
    };
    let mut probes: FuturesUnordered<_> = others.into_iter().map(probe).collect();
    loop {
        if let Some(evidence) = probes.next().await? {
            return Some(evidence);
        }
    }
}
