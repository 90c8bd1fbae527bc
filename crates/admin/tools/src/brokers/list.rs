//! `kastle brokers list`: lists each broker with its state and load.

use clap::Args;
use client::reassignments::layout;
use model::NodeId;
use reassignment::{BrokerAvailability, BrokerLayout, BrokerLoad};
use serde_json::{Value, json};

use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::CommandResult;
use crate::{output, size};

#[derive(Args)]
pub struct Arguments {
    #[command(flatten)]
    target: ConnectionArguments,
}

type BrokerRow<'a> = ((NodeId, BrokerLoad), &'a BrokerLayout);

pub fn run(arguments: &Arguments) -> CommandResult {
    run_with_client(&arguments.target, async |mut cluster| {
        let layout = layout::read(&mut cluster).await?;
        let listed = layout.loads().into_iter().zip(layout.brokers.values());
        if arguments.target.json {
            return output::json(&listed.map(to_json).collect());
        }
        output::table(
            &["NODE", "RACK", "STATE", "REPLICAS", "LEADERS", "SIZE", "FREE"],
            listed.map(row).collect(),
        )
    })
}

fn row(((node, load), broker): BrokerRow<'_>) -> Vec<String> {
    vec![
        node.to_string(),
        broker.rack.as_deref().unwrap_or("-").to_owned(),
        state_name(broker.state).to_owned(),
        load.replicas.to_string(),
        load.leaders.to_string(),
        size::text(load.bytes),
        broker.free_bytes.map_or_else(|| "-".to_owned(), size::text),
    ]
}

fn to_json(((node, load), broker): BrokerRow<'_>) -> Value {
    // Scripts rely on the released value.
    let state = if broker.state == BrokerAvailability::Active { "serves" } else { state_name(broker.state) };
    json!({
        "node": node.get(), "rack": broker.rack, "state": state, "replicas": load.replicas,
        "leaders": load.leaders, "bytes": load.bytes, "freeBytes": broker.free_bytes,
    })
}

fn state_name(state: BrokerAvailability) -> &'static str {
    match state {
        BrokerAvailability::Active => "active",
        BrokerAvailability::Cordoned => "cordoned",
        BrokerAvailability::Down => "down",
    }
}
