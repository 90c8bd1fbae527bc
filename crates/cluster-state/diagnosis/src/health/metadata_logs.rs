//! Reports the nodes whose metadata log is damaged, or was replaced for that reason.

use super::observation::ClusterObservation;
use super::report::{Check, HealthReport};

pub(super) fn check(cluster: &ClusterObservation, report: &mut HealthReport) {
    for node in &cluster.nodes {
        let (id, Ok(facts)) = (node.id, &node.facts) else { continue };
        for cause in &facts.metadata_damage {
            report.error(
                (Check::Disks, "metadata-log-damaged"),
                &[id],
                format!("the metadata log of controller {id} is damaged: {cause}"),
                "do not stop this controller, and start the voters that are down. See \"A metadata log is damaged\" in \
                 docs/operations/controllers.md",
            );
        }
        for path in &facts.damaged_metadata_copies {
            report.warn(
                (Check::Disks, "metadata-log-replaced"),
                &[id],
                format!("node {id} found its metadata log damaged, and set it aside in {path}"),
                "the node repairs the log by itself. Check its disk and kernel log. Once the quorum is healthy, \
                 move that directory elsewhere to clear this warning",
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::health::tests::{check, facts};

    #[test]
    fn damage_and_its_repair_are_reported() {
        check(|it| facts(it).metadata_damage.push("cause".to_owned()), "metadata-log-damaged[2]");
        check(|it| facts(it).damaged_metadata_copies.push("path".to_owned()), "metadata-log-replaced[2]");
    }
}
