//! `kastle brokers remove NODE`: unregisters a broker. A stale registration would block feature upgrades.

use clap::Args;
use model::NodeId;
use reassignment::{BrokerAvailability, ClusterLayout};
use serde_json::json;
use wire::messages::{BrokerId, UnregisterBrokerRequest};

use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure, print_note};
use crate::legacy::check;
use crate::reassign::{cordon, layout};
use client::{ClusterClient, Destination, PropagationWait};

#[derive(Args)]
pub struct Arguments {
    /// Node id of the broker.
    node: i32,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    let (node, change) = (NodeId::new(arguments.node), arguments.change);
    let action = format!("remove broker {node}");
    run_with_client(&arguments.target, async |mut cluster| {
        if let Some(reason) = removal_blocker(&layout::layout(&mut cluster).await?, node) {
            return Err(Failure::rejected(format!("cannot {action}: {reason}")));
        }
        change.confirm(&format!("Unregister broker {node}?"))?;
        if !change.dry_run {
            unregister(&mut cluster, node, &action).await?;
        }
        let json = arguments.target.json.then(|| json!({ "removed": node.get() }));
        change.print_result(&format!("{} broker {node}", change.verb("removed", "would remove")), json)
    })
}

async fn unregister(cluster: &mut ClusterClient, node: NodeId, action: &str) -> CommandResult {
    // An Apache Kafka broker does not forward a change to another broker's configs.
    if let Err(failure) = cordon::clear(cluster, node).await {
        print_note(failure);
        print_note("a future broker with this id may need `kastle brokers uncordon`");
    }
    let id = BrokerId(node.get());
    let request = UnregisterBrokerRequest::default().with_broker_id(id);
    let response = cluster.call(Destination::Any, request).await?;
    check(action, response.error_code, response.error_message.as_deref())?;
    let propagation = PropagationWait::start();
    while cluster.registered_brokers().await?.iter().any(|it| it.broker_id == id)
        && propagation.next_poll().await
    {}
    Ok(())
}

fn removal_blocker(layout: &ClusterLayout, node: NodeId) -> Option<String> {
    match layout.brokers.get(&node) {
        None => Some("it is not registered; see `kastle brokers list`".to_owned()),
        Some(_) if layout.loads()[&node].replicas > 0 => {
            Some(format!("it still has replicas; reassign them with `kastle brokers drain {node}`"))
        }
        Some(broker) if broker.state != BrokerAvailability::Down => {
            Some("it is running; stop it first".to_owned())
        }
        Some(_) => None,
    }
}
