//! `kastle replicas verify`: has the brokers read their replicas now, and compares the replicas with each other.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use clap::Args;
use client::ClusterClient;
use client::replicas::{self, Difference, FoundDamage, SkipReason, Skipped, VerifyReport, VerifyStep};
use serde_json::{Value, json};

use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, Failure, print_line, print_note};
use crate::progress::Progress;
use crate::{output, size};

/// The interval between progress lines without a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Args)]
pub struct Arguments {
    /// Topic to verify.
    #[arg(required_unless_present_any = ["broker", "all"])]
    topic: Option<String>,
    /// Read only the replicas on this broker.
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    /// Verify all topics on all brokers. The reads are not throttled.
    #[arg(long, conflicts_with_all = ["topic", "broker"])]
    all: bool,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

struct ProgressView {
    bar: Progress,
    /// The read and the total bytes of each broker.
    brokers: BTreeMap<i32, (u64, u64)>,
    printed_at: Instant,
}

pub async fn run(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let bar = Progress::bytes("verifying", 0);
    let view = RefCell::new(ProgressView { bar, brokers: BTreeMap::new(), printed_at: Instant::now() });
    let on_step = |step: VerifyStep| view.borrow_mut().update(step);
    let report =
        Box::pin(replicas::verify(&mut cluster, arguments.topic.as_deref(), arguments.broker, &on_step))
            .await?;
    drop(view);
    let status = match (report.damage.is_empty() && report.differences.is_empty(), report.skipped.is_empty())
    {
        (false, _) => "problems",
        (true, false) => "incomplete",
        (true, true) => "intact",
    };
    if arguments.target.json {
        output::json(&to_json(&report, status))?;
    } else {
        print_report(&report)?;
    }
    // The report is printed already; only the exit status remains.
    if status == "intact" { Ok(()) } else { Err(Failure::rejected("")) }
}

impl ProgressView {
    fn update(&mut self, step: VerifyStep) {
        let line = match step {
            VerifyStep::Reading { broker, done, total } => {
                self.brokers.insert(broker, (done, total));
                let (done, total) =
                    self.brokers.values().fold((0, 0), |sum, it| (sum.0 + it.0, sum.1 + it.1));
                self.bar.set_total(total);
                self.bar.set_position(done);
                format!("read {} of {}", size::text(done), size::text(total))
            }
            VerifyStep::Comparing { done, total } => {
                let line = format!("compared {done} of {total} partitions");
                self.bar.set_message(&line);
                line
            }
        };
        if !self.bar.is_visible() && self.printed_at.elapsed() >= LINE_INTERVAL {
            self.printed_at = Instant::now();
            print_note(line);
        }
    }
}

fn print_report(report: &VerifyReport) -> CommandResult {
    for FoundDamage { partition: (topic, index), broker, offsets, cause, is_resolved, repair } in
        &report.damage
    {
        let state =
            repair.as_deref().unwrap_or(if *is_resolved { "now resolved" } else { "not repaired yet" });
        let offsets = output::offsets(offsets);
        print_line(format_args!("damage: {topic}-{index} on broker {broker}, {offsets} ({cause}): {state}"))?;
    }
    for Difference { partition: (topic, index), brokers: [one, other], offsets } in &report.differences {
        print_line(format_args!(
            "difference: {topic}-{index} on brokers {one} and {other}, first in the batch with {}. Keep both, \
             and see docs/operations/repair.md",
            output::offsets(offsets)
        ))?;
    }
    for Skipped { broker, partition, reason } in &report.skipped {
        let name =
            partition.as_ref().map(|(topic, index)| format!("{topic}-{index} on ")).unwrap_or_default();
        print_line(format_args!("not checked: {name}broker {broker}: {}", describe(reason)))?;
    }
    if report.compacted_partitions > 0 {
        let count = output::count(report.compacted_partitions, "partition");
        print_line(format_args!(
            "note: the compacted part of {count} was compared by samples, because replicas compact independently"
        ))?;
    }
    print_line(format_args!(
        "read {} of local segments in {}: {}, {}{}",
        size::text(report.verified_bytes),
        output::count(report.partitions, "partition"),
        output::count(report.damage.len(), "damaged range"),
        output::count(report.differences.len(), "difference"),
        if report.skipped.is_empty() { "" } else { "; the verification is incomplete" }
    ))
}

fn describe(reason: &SkipReason) -> String {
    match reason {
        SkipReason::Failed(error) => error.to_string(),
        SkipReason::Interrupted => "it became unreachable, so its remaining replicas were skipped".to_owned(),
        SkipReason::NotInIsr => "it cannot be compared until it is in the ISR".to_owned(),
        SkipReason::Damaged => "it cannot be compared until it is repaired".to_owned(),
        SkipReason::NotComparable(other) => {
            format!(
                "it or the replica on broker {other} is unverified or changing; verify the topic on all brokers"
            )
        }
        SkipReason::HiddenTopics(count) => {
            format!("a comparison needs Describe on {}", output::count(count, "more topic"))
        }
        SkipReason::FindingsDropped => {
            "it restarted or found more damage than it lists; read its log".to_owned()
        }
    }
}

fn to_json(report: &VerifyReport, status: &str) -> Value {
    let damage = report.damage.iter().map(|it| {
        json!({
            "topic": it.partition.0, "partition": it.partition.1, "broker": it.broker, "startOffset": it.offsets.start,
            "endOffset": it.offsets.end, "cause": it.cause, "resolved": it.is_resolved, "repair": it.repair,
        })
    });
    let differences = report.differences.iter().map(|it| {
        json!({
            "topic": it.partition.0, "partition": it.partition.1, "brokers": it.brokers,
            "startOffset": it.offsets.start, "endOffset": it.offsets.end,
        })
    });
    let skipped = report.skipped.iter().map(|it| {
        let (topic, partition) = it.partition.clone().unzip();
        json!({"topic": topic, "partition": partition, "broker": it.broker, "reason": describe(&it.reason)})
    });
    json!({
        "status": status, "verifiedBytes": report.verified_bytes, "partitions": report.partitions,
        "compactedPartitions": report.compacted_partitions, "damage": damage.collect::<Value>(),
        "differences": differences.collect::<Value>(), "skipped": skipped.collect::<Value>(),
    })
}
