//! Checks that a broker's logs cause no report of damage.

use anyhow::{Context, Result, ensure};
use client::ClusterClient;
use model::Uuid;
use needs::wait::{Wait, block_on, eventually};
use private_rpc::diagnosis::fault_kind;
use private_rpc::operations::{DescribeNode, VerifyReplicas};

use crate::node::Node;

const DAMAGE: [i8; 3] = [fault_kind::CORRUPT, fault_kind::SEGMENT_MISSING, fault_kind::REPLICAS_DIFFER];

/// Verifies all logs of a broker through its plaintext listener. Fails if it has reported damage in any of its runs.
pub fn verify_logs(node: &Node) -> Result<()> {
    let mut client = ClusterClient::new(&format!("localhost:{}", node.client_port), &Default::default())?;
    let mut cursor = None;
    loop {
        // A replica cannot be verified while it is being created or removed.
        cursor = eventually(Wait::secs(30), || {
            let request = VerifyReplicas { topic_id: Uuid::ZERO, cursor: cursor.clone() };
            let progress = block_on(client.invoke(request))?.result?;
            ensure!(
                progress.errors.is_empty(),
                "node {} cannot verify its logs: {:?}",
                node.id,
                progress.errors
            );
            Ok(progress.next)
        })?;
        if cursor.is_none() {
            break;
        }
    }
    let mut faults =
        block_on(client.invoke(DescribeNode {}))?.result?.records.context("the node is no broker")?.faults;
    faults.retain(|it| DAMAGE.contains(&it.kind));
    // After a repair, only the node's own log shows a false alarm.
    let log = node.log();
    ensure!(
        faults.is_empty() && !log.contains("a log is damaged"),
        "node {} reports damage: {faults:?}\n{log}",
        node.id
    );
    Ok(())
}
