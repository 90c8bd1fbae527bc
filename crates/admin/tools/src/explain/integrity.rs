//! The damage, the repairs and the last scrub of the replicas in `kastle explain partition`.

use config::units::format_millis;
use private_rpc::diagnosis::{RecordFacts, fault_kind};
use serde_json::{Value, json};

use crate::output;

const KINDS: [i8; 4] = [
    fault_kind::CORRUPT,
    fault_kind::SEGMENT_MISSING,
    fault_kind::GAP_UNDECIDED,
    fault_kind::REPLICAS_DIFFER,
];

/// Returns the lines and the JSON for one partition or for all.
pub(super) fn describe(
    brokers: &[(i32, RecordFacts)],
    topic: &str,
    index: Option<i32>,
) -> (Vec<String>, Value) {
    let is_selected = |name: &str, partition: i32| name == topic && index.is_none_or(|it| it == partition);
    let (mut lines, mut all) = (Vec::new(), Vec::new());
    for (broker, facts) in brokers {
        let current =
            facts.faults.iter().filter(|it| KINDS.contains(&it.kind) && is_selected(&it.topic, it.partition));
        let findings = facts.integrity.iter().flat_map(|it| &it.findings);
        let resolved =
            findings.filter(|it| it.is_resolved && is_selected(&it.topic, it.partition)).map(|it| {
                let (offsets, age) =
                    (output::offsets(&(it.start..it.end)), format_millis(it.age_ms.unsigned_abs()));
                (
                    it.partition,
                    true,
                    format!("the damage at {offsets} ({}), found {age} ago, is resolved", it.cause),
                )
            });
        let mut faults = Vec::new();
        for (partition, is_resolved, message) in
            resolved.chain(current.map(|it| (it.partition, false, it.error.clone())))
        {
            lines.push(format!("{topic}-{partition}  on broker {broker}: {message}"));
            faults.push(json!({"partition": partition, "resolved": is_resolved, "message": message}));
        }
        let age =
            facts.integrity.as_ref().filter(|it| it.has_scrubbed).map(|it| it.scrub_age_ms.unsigned_abs());
        lines.extend(
            age.map(|it| format!("the last scrub of broker {broker} ended {} ago", format_millis(it))),
        );
        all.push(json!({"broker": broker, "scrub_age_ms": age, "faults": faults}));
    }
    (lines, all.into())
}
