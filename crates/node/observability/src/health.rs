//! Readiness checks for `/readyz`.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use server::{NodeInspection, PartitionRole};

/// Returns the first reason why the node is not ready, as one line.
pub(crate) fn not_ready_reason(inspection: &NodeInspection, is_serving: bool) -> Option<String> {
    let status = &inspection.quorum.status;
    if let Some(failure) = &status.failure {
        return Some(format!("the metadata log failed: {failure}"));
    }
    if !inspection.quorum.has_live_leader && inspection.metadata.zookeeper.is_some() {
        return Some(
            "the cluster has no controller in ZooKeeper; one is being elected, or a switch is in progress"
                .to_owned(),
        );
    }
    if !inspection.quorum.has_live_leader {
        return Some(
            "the metadata quorum has no known leader; check that a majority of the controllers is running and \
             reachable, and that their disks respond. Only if they are lost for good, rebuild the quorum with \
             `kastle quorum recover`"
                .to_owned(),
        );
    }
    let is_broker = inspection.was_clean.is_some();
    if is_broker && !inspection.broker.unfenced {
        return Some(match inspection.broker.epoch {
            None => "this broker has not registered with the controller yet".to_owned(),
            Some(_) => {
                "this broker is fenced: it is starting or stopping, or its session with the controller \
                 timed out"
                    .to_owned()
            }
        });
    }
    if !is_serving {
        return Some("this node has not caught up with the metadata log yet".to_owned());
    }
    let mut offline =
        inspection.partitions.iter().filter(|partition| partition.role == PartitionRole::Offline);
    let first = offline.next()?;
    Some(format!(
        "{} partitions on this node are offline (no leader or no log), including {}",
        1 + offline.count(),
        first.name
    ))
}

/// Reports the first listener whose certificate has expired. Clients refuse to connect to it.
pub(crate) fn expired_certificate(expiries: &BTreeMap<String, i64>, now: SystemTime) -> Option<String> {
    let now = now.duration_since(UNIX_EPOCH).map_or(0, |now| now.as_secs());
    let (listener, _) = expiries.iter().find(|(_, expiry)| u64::try_from(**expiry).unwrap_or(0) < now)?;
    Some(format!(
        "the certificate of listener {listener} has expired; replace the file at its ssl.keystore.location"
    ))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::time::{Duration, UNIX_EPOCH};

    use super::expired_certificate;

    #[test]
    fn an_expired_certificate_is_reported_with_its_listener() {
        let expiries = BTreeMap::from([("CLIENTS".to_owned(), 2_000), ("INTERNAL".to_owned(), 1_000)]);
        let at = |seconds| expired_certificate(&expiries, UNIX_EPOCH + Duration::from_secs(seconds));
        assert_eq!(at(1_000), None);
        assert!(at(1_001).is_some_and(|reason| reason.contains("listener INTERNAL has expired")));
    }
}
