//! `kastle brokers list`: lists each broker with its state and load.

use client::ClusterClient;
use client::reassignments::layout;
use model::NodeId;
use reassignment::{BrokerAvailability, BrokerLayout, BrokerLoad};
use serde_json::{Value, json};

use crate::failure::CommandResult;
use crate::{output, size};

type BrokerRow<'a> = ((NodeId, BrokerLoad), &'a BrokerLayout);

pub async fn run(mut cluster: ClusterClient, as_json: bool) -> CommandResult {
    let layout = layout::read(&mut cluster).await?;
    let listed = layout.loads().into_iter().zip(layout.brokers.values());
    let header = ["NODE", "RACK", "STATE", "REPLICAS", "LEADERS", "SIZE", "FREE"];
    output::json_or_table(as_json, listed, to_json, &header, row)
}

fn row(((node, load), broker): BrokerRow<'_>) -> Vec<String> {
    vec![
        node.to_string(),
        output::or_dash(broker.rack.as_deref()),
        state_name(broker.state).to_owned(),
        load.replicas.to_string(),
        load.leaders.to_string(),
        size::text(load.bytes),
        output::or_dash(broker.free_bytes.map(size::text)),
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
