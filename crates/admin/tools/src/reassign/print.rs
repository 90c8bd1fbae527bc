//! Prints plans and the reassignments in progress, as tables or as JSON.

use client::ClusterClient;
use client::reassignments::{self, layout};
use model::{NodeId, TopicPartition};
use reassignment::{BrokerLoad, ClusterLayout, PartitionMove};
use serde_json::{Value, json};

use crate::failure::{CommandResult, print_line};
use crate::output::{self, list};
use crate::size;

/// Prints the effect of `moves` on `layout`.
pub fn plan(layout: &ClusterLayout, moves: &[PartitionMove], as_json: bool) -> CommandResult {
    if as_json {
        return output::json(&plan_json(moves));
    }
    if moves.is_empty() {
        return print_line("no reassignments are needed");
    }
    let cells =
        |load: BrokerLoad| [load.replicas.to_string(), load.leaders.to_string(), size::text(load.bytes)];
    let change = |(before, after)| if before == after { before } else { format!("{before} -> {after}") };
    let rows = layout.loads().into_iter().zip(layout.after(moves).loads().into_values()).map(
        |((node, before), after)| {
            [node.to_string()]
                .into_iter()
                .chain(cells(before).into_iter().zip(cells(after)).map(change))
                .collect()
        },
    );
    output::table(&["NODE", "REPLICAS", "LEADERS", "SIZE"], rows.collect())?;
    print_totals(moves)
}

/// Prints one row per move.
pub fn by_partition(moves: &[PartitionMove], as_json: bool) -> CommandResult {
    if as_json {
        return output::json(&plan_json(moves));
    }
    if moves.is_empty() {
        return print_line("no reassignments are needed");
    }
    let row = |it: &PartitionMove| {
        vec![it.partition.to_string(), list(&it.from), list(&it.to), size::text(it.copy_bytes())]
    };
    output::table(&["PARTITION", "FROM", "TO", "COPY"], moves.iter().map(row).collect())?;
    print_totals(moves)
}

fn print_totals(moves: &[PartitionMove]) -> CommandResult {
    let copy_bytes: u64 = moves.iter().map(PartitionMove::copy_bytes).sum();
    let copies = moves.iter().flat_map(PartitionMove::adding).count();
    print_line(format_args!(
        "partitions to change: {}, replicas to copy: {copies} ({})",
        moves.len(),
        size::text(copy_bytes)
    ))
}

/// Prints the reassignments in progress, with the bytes that each has copied.
pub async fn ongoing(
    cluster: &mut ClusterClient,
    mut moves: Vec<PartitionMove>,
    as_json: bool,
) -> CommandResult {
    if moves.is_empty() {
        return print_line(if as_json { "[]" } else { "no reassignments in progress" });
    }
    let layout = layout::read(cluster).await?;
    for it in &mut moves {
        it.bytes = layout.partitions.get(&it.partition).map_or(0, |partition| partition.bytes);
    }
    let described = moves.iter().zip(reassignments::copied_bytes_per_move(cluster, &moves).await?);
    if as_json {
        let objects = described.map(|(it, copied)| {
            let mut object = to_json(it);
            object["copiedBytes"] = copied.into();
            object
        });
        return output::json(&objects.collect());
    }
    let rows = described.map(|(it, copied)| {
        vec![
            it.partition.to_string(),
            list(&it.from),
            list(&it.to),
            size::text(copied),
            size::text(it.copy_bytes()),
        ]
    });
    output::table(&["PARTITION", "FROM", "TO", "COPIED", "TOTAL"], rows.collect())
}

/// Converts a plan to the input format of Kafka's tool, plus fields that it ignores.
pub fn plan_json(moves: &[PartitionMove]) -> Value {
    let copy_bytes: u64 = moves.iter().map(PartitionMove::copy_bytes).sum();
    let mut plan = json!({ "version": 1, "copyBytes": copy_bytes });
    plan["partitions"] = moves.iter().map(to_json).collect();
    plan
}

/// Formats a plan for editing, with one line per partition.
pub fn plan_file(moves: &[PartitionMove]) -> String {
    let line = |it: &PartitionMove| {
        let (TopicPartition { topic, partition }, from, to) = (&it.partition, list(&it.from), list(&it.to));
        format!(
            "\n  {{\"topic\":\"{topic}\",\"partition\":{partition},\"from\":[{from}],\"replicas\":[{to}]}}"
        )
    };
    format!("{{\"version\":1,\"partitions\":[{}\n]}}\n", list(moves.iter().map(line)))
}

/// Converts one move to JSON.
pub fn to_json(it: &PartitionMove) -> Value {
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.get()).collect::<Vec<_>>();
    json!({
        "topic": it.partition.topic.as_str(), "partition": it.partition.partition.get(),
        "from": ids(&it.from), "replicas": ids(&it.to), "copyBytes": it.copy_bytes(),
    })
}
