//! The result of an upgrade, as a table and as JSON.

use std::fmt::{self, Display, Formatter};

use serde_json::{Value, json};

use crate::scenarios::chaos::ChaosOutcome;

/// The result of an upgrade.
#[derive(Default)]
pub struct UpgradeReport {
    /// The number of the old binary's commands and flags.
    pub(super) flags: usize,
    pub(super) missing_flags: Vec<String>,
    /// The first one is the reference.
    pub(super) comparisons: Vec<Comparison>,
    pub(super) records: ChaosOutcome,
}

/// The result of one run of the script.
pub(super) struct Comparison {
    pub combination: Combination,
    pub steps: usize,
    pub differences: Vec<String>,
}

/// The releases that take part in one run of the script.
#[derive(Clone, Copy)]
pub(super) struct Combination {
    /// The number of upgraded nodes.
    pub upgraded: usize,
    pub controller: Release,
    pub binary: Release,
    /// The bootstrap server of the commands.
    pub node: Release,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Release {
    Old,
    New,
}

impl Release {
    pub const BOTH: [Self; 2] = [Self::Old, Self::New];
}

impl Display for Release {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        formatter.pad(if *self == Self::Old { "old" } else { "new" })
    }
}

impl UpgradeReport {
    /// Whether nothing differs and all records are intact.
    pub fn has_passed(&self) -> bool {
        self.missing_flags.is_empty()
            && self.comparisons.iter().all(|it| it.differences.is_empty())
            && self.records.is_intact()
    }

    /// Returns the output of `--json`.
    pub fn to_json(&self) -> Value {
        let runs = self.comparisons.iter().map(|Comparison { combination, steps, differences }| {
            json!({
                "upgraded_nodes": combination.upgraded,
                "controller": combination.controller.to_string(),
                "node": combination.node.to_string(),
                "binary": combination.binary.to_string(),
                "steps": steps,
                "differences": differences,
            })
        });
        let ChaosOutcome { sent, acknowledged, failed, read, lost, duplicates, conflicts } = self.records;
        json!({
            "passed": self.has_passed(),
            "flags": { "checked": self.flags, "missing": self.missing_flags },
            "runs": Value::from_iter(runs),
            "records": {
                "sent": sent, "acknowledged": acknowledged, "failed": failed, "read": read,
                "lost": lost, "duplicates": duplicates, "conflicts": conflicts,
            },
        })
    }
}

impl Display for UpgradeReport {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        writeln!(formatter, "UPGRADED  CONTROLLER  NODE  BINARY  STEPS  DIFFERENCES")?;
        for (index, Comparison { combination, steps, differences }) in self.comparisons.iter().enumerate() {
            let Combination { upgraded, controller, binary, node } = combination;
            let count = if index == 0 { "reference".to_owned() } else { differences.len().to_string() };
            writeln!(formatter, "{upgraded:<10}{controller:<12}{node:<6}{binary:<8}{steps:<7}{count}")?;
            differences.iter().try_for_each(|it| writeln!(formatter, "  {it}"))?;
        }
        writeln!(
            formatter,
            "commands and flags: {} checked, {} missing",
            self.flags,
            self.missing_flags.len()
        )?;
        self.missing_flags.iter().try_for_each(|it| writeln!(formatter, "  kastle {it}"))?;
        let ChaosOutcome { acknowledged, failed, lost, duplicates, conflicts, .. } = self.records;
        writeln!(
            formatter,
            "records: {acknowledged} acknowledged, {lost} lost, {duplicates} duplicated, {conflicts} overwritten, \
             {failed} not delivered"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::Release::{New, Old};
    use super::{Combination, Comparison, UpgradeReport};

    fn check(change: impl FnOnce(&mut UpgradeReport), has_passed: bool, text: &str) {
        let comparisons = [Old, New].map(|binary| Comparison {
            combination: Combination { upgraded: 0, controller: Old, binary, node: Old },
            steps: 7,
            differences: Vec::new(),
        });
        let mut report = UpgradeReport { comparisons: comparisons.into(), ..UpgradeReport::default() };
        change(&mut report);
        assert_eq!(report.has_passed(), has_passed);
        assert!(report.to_string().contains(text), "{report}");
    }

    #[test]
    fn a_difference_a_missing_flag_or_a_lost_record_fails_the_upgrade() {
        check(|_| {}, true, "reference\n0         old         old   new     7      0\n");
        check(|it| it.comparisons[1].differences.push("a".into()), false, "7      1\n  a\n");
        check(|it| it.missing_flags.push("logs -x".into()), false, "1 missing\n  kastle logs -x\n");
        check(|it| it.records.lost = 1, false, "1 lost");
    }
}
