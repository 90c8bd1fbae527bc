//! Notes on resolved damage and on the age of the scrub. Current damage is a problem of the check `records`.

use super::observation::ClusterObservation;
use super::report::HealthReport;
use crate::text;

/// The time for which resolved damage is reported, and for which a first scrub may run without a note.
const WEEK_MS: i64 = 7 * 86_400_000;

pub(super) fn check(cluster: &ClusterObservation, report: &mut HealthReport) {
    let brokers = cluster.brokers().filter_map(|node| Some((node.id, node.integrity()?)));
    for (id, facts) in brokers.clone() {
        let resolved = facts.findings.iter().filter(|it| it.is_resolved && it.age_ms < WEEK_MS);
        let mut names: Vec<String> = resolved.map(|it| format!("{}-{}", it.topic, it.partition)).collect();
        names.sort();
        names.dedup();
        if !names.is_empty() {
            report.notes.push(format!(
                "broker {id} had damage that is now resolved, in {}. Check its disks, and run `kastle replicas verify \
                 --broker {id}`",
                text::some_of(&names)
            ));
        }
    }
    let due = brokers.filter(|(_, it)| it.has_scrubbed || it.scrub_age_ms > WEEK_MS);
    if let Some((id, facts)) = due.max_by_key(|(_, it)| it.scrub_age_ms) {
        let age = text::duration(facts.scrub_age_ms.unsigned_abs());
        report.notes.push(match facts.has_scrubbed {
            true => format!("the least recent scrub ended {age} ago, on broker {id}"),
            false => format!(
                "broker {id} has completed no scrub in {age}. Check its log, log.scrub.interval.ms and \
                 log.scrub.max.bytes.per.second"
            ),
        });
    }
}

#[cfg(test)]
mod tests {
    use private_rpc::diagnosis::{DamageFinding, IntegrityFacts, fault_kind};

    use super::WEEK_MS;
    use crate::health::tests::{add_fault, facts, fix, healthy};
    use crate::health::{ClusterObservation, HealthReport};

    fn set(cluster: &mut ClusterObservation, integrity: IntegrityFacts) {
        facts(cluster).records.as_mut().expect("it is a broker").integrity = Some(integrity);
    }

    fn notes(has_scrubbed: bool, scrub_age_ms: i64, findings: Vec<DamageFinding>) -> String {
        let (mut cluster, mut report) = (healthy(), HealthReport::default());
        set(
            &mut cluster,
            IntegrityFacts { has_scrubbed, scrub_age_ms, findings, ..IntegrityFacts::default() },
        );
        super::check(&cluster, &mut report);
        report.notes.concat()
    }

    #[test]
    fn resolved_damage_and_the_age_of_the_scrub_are_notes() {
        let found = |is_resolved, age_ms| DamageFinding { is_resolved, age_ms, ..DamageFinding::default() };
        assert_eq!(notes(false, 1, vec![found(false, 0), found(true, WEEK_MS)]), "");
        assert!(notes(false, 1, vec![found(true, 0)]).starts_with("broker 2 had damage"));
        assert!(notes(true, 1, Vec::new()).ends_with("ago, on broker 2"));
        assert!(notes(false, 2 * WEEK_MS, Vec::new()).contains("no scrub"));
    }

    #[test]
    fn the_commands_in_a_fix_change_no_log() {
        for (kind, code, expected) in [
            (fault_kind::CORRUPT, "log-corrupt", "kastle replicas accept-loss orders:0 --dry-run"),
            (fault_kind::REPLICAS_DIFFER, "replicas-differ", "kastle replicas verify orders"),
        ] {
            let plant = |cluster: &mut ClusterObservation| {
                set(cluster, IntegrityFacts { damaged_replicas: 1, ..IntegrityFacts::default() });
                add_fault(&mut cluster.nodes[1], kind, &[1, 2]);
            };
            assert_eq!(fix(plant, code).split('`').skip(1).step_by(2).collect::<Vec<_>>(), [expected]);
        }
    }
}
