//! Evaluates alerts on given series, without a cluster.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::prometheus::{INSTALL_HINT, deployed};

#[test]
#[ignore = "needs Prometheus (apt-get install prometheus); run with --include-ignored"]
fn the_alert_names_the_nodes_whose_clocks_are_ahead_or_behind() -> Result<()> {
    let input = [("ahead", 600), ("behind", -600), ("close", 1)].map(|(instance, skew)| {
        let series = format!(r#"kastle_clock_skew_seconds{{instance="{instance}"}}"#);
        json!({"series": series, "values": format!("{skew}+0x5")})
    });
    let firing =
        ["ahead", "behind"].map(|it| json!({"labels": format!(r#"{{instance="{it}"}}"#), "value": 1}));
    let query = r#"count by (instance) (ALERTS{alertname="KastleClockSkew",alertstate="firing"})"#;
    let check = json!({"expr": query, "eval_time": "4m", "exp_samples": firing});
    evaluate(&input, &check)
}

#[test]
#[ignore = "needs Prometheus (apt-get install prometheus); run with --include-ignored"]
fn alerts_name_the_brokers_with_damage_a_difference_or_an_old_scrub() -> Result<()> {
    for (alert, metric, bad, good) in [
        ("KastleReplicaDamaged", "kastle_damaged_replicas", "1+0x200", "0+0x178 1+0x5"),
        ("KastleDamageFound", "kastle_damage_detections_total", "_x170 1+0x20", "1+0x200"),
        ("KastleDamageFound", "kastle_damage_detections_total", "1+0x170 2+0x20", "1+0x170 0+0x20"),
        ("KastleReplicasDiffer", "kastle_replica_differences_total", "0 1+0x200", "0+0x200"),
        ("KastleScrubOverdue", "kastle_scrub_age_seconds", "2600000+60x200", "700000+60x200"),
    ] {
        let input = [("bad", bad), ("good", good)].map(|(instance, values)| {
            json!({"series": format!(r#"{metric}{{instance="{instance}"}}"#), "values": values})
        });
        let query = format!(r#"count by (instance) (ALERTS{{alertname="{alert}",alertstate="firing"}})"#);
        let firing = json!({"labels": r#"{instance="bad"}"#, "value": 1});
        evaluate(&input, &json!({"expr": query, "eval_time": "3h", "exp_samples": [firing]}))?;
    }
    Ok(())
}

fn evaluate(input: &[Value], check: &Value) -> Result<()> {
    needs::program(Path::new("promtool"), &["--version"], INSTALL_HINT)?;
    let test = json!({"interval": "1m", "input_series": input, "promql_expr_test": [check]});
    let dir = tempfile::tempdir()?;
    fs::write(dir.path().join("rules.yml"), deployed("kastle.rules.yml")?)?;
    fs::write(
        dir.path().join("test.yml"),
        json!({"rule_files": ["rules.yml"], "tests": [test]}).to_string(),
    )?;
    let output = Command::new("promtool").args(["test", "rules", "test.yml"]).current_dir(&dir).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
    Ok(())
}
