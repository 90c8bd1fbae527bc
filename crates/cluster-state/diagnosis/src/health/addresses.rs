//! Checks that each advertised address leads to the node that advertises it.

use std::collections::BTreeSet;

use core::net::IpAddr;

use crate::health::degraded;
use crate::health::observation::{AddressObservation, AddressOutcome, ClusterObservation, NodeObservation};
use crate::health::report::{Check, HealthReport};
use crate::text;

pub(super) fn check(cluster: &ClusterObservation, report: &mut HealthReport) {
    report.input(Check::Addresses, None, &cluster.other_listeners);
    for node in cluster.nodes.iter().filter(|node| !cluster.is_down(node)) {
        let is_degraded = degraded::reason(cluster, node).is_some();
        // The observer and a broker may both have tried an address.
        let mut reported = BTreeSet::new();
        for address in cluster.addresses.iter().filter(|address| address.node == node.id) {
            if is_degraded && matches!(address.outcome, AddressOutcome::Failed(_)) {
                report.skip(Check::Addresses, Some(node.id), "a degraded node may be too slow to respond");
            } else if address.outcome != AddressOutcome::Reached
                && reported.insert((&address.host, address.port))
            {
                check_outcome(node, address, report);
            }
        }
    }
    check_own_listener(cluster, report);
}

fn check_outcome(node: &NodeObservation, address: &AddressObservation, report: &mut HealthReport) {
    let id = node.id;
    let listener = address.listener.as_ref().map(|name| format!("{name}://")).unwrap_or_default();
    let advertised = format!("node {id} advertises {listener}{}", text::address(&address.host, address.port));
    let origin = match (address.is_from_observer, address.from_broker) {
        (true, Some(broker)) => format!("this machine and from broker {broker}"),
        (false, Some(broker)) => format!("broker {broker}"),
        (_, None) => "this machine".to_owned(),
    };
    let correct = format!("correct advertised.listeners of node {id}");
    match &address.outcome {
        AddressOutcome::Reached => {}
        AddressOutcome::Untested(reason) => report.skip(Check::Addresses, Some(id), reason),
        AddressOutcome::Other(other) => report.error(
            (Check::Addresses, "address-of-another-node"),
            &[id],
            format!("{advertised}, but from {origin} that address leads to {other}"),
            &format!("{correct}, or the DNS entry or proxy behind it: each node needs its own address"),
        ),
        AddressOutcome::Failed(cause) => {
            let message = format!("{advertised}, which is unreachable from {origin}: {cause}");
            let start = if node.is_running { "" } else { "start the node if it is down. Otherwise " };
            let fix = format!("{start}{correct}, or the DNS entry, firewall or certificate on the way");
            // Such a listener may be meant for clients in a third network.
            match address.is_from_observer && address.from_broker.is_some() {
                true => report.warn((Check::Addresses, "address-unreachable"), &[id], message, &fix),
                false => report.error((Check::Addresses, "address-unreachable"), &[id], message, &fix),
            }
        }
    }
}

/// Checks the listener that the observer uses: every broker must have it, at an address that other machines can use.
fn check_own_listener(cluster: &ClusterObservation, report: &mut HealthReport) {
    let own = || cluster.addresses.iter().filter(|it| it.is_from_observer && it.from_broker.is_none());
    for broker in cluster.brokers().filter(|it| it.is_running && !own().any(|own| own.node == it.id)) {
        report.error(
            (Check::Addresses, "listener-missing"),
            &[broker.id],
            format!("broker {} does not advertise the listener of the bootstrap address, so its clients cannot reach it", broker.id),
            "give every broker the same listener names in listeners and advertised.listeners",
        );
    }
    let local = own().filter(|it| it.outcome == AddressOutcome::Reached && is_loopback(&it.host));
    let nodes: Vec<i32> = local.map(|address| address.node).collect();
    if !nodes.is_empty() && !is_loopback(&cluster.bootstrap_host) {
        report.warn(
            (Check::Addresses, "address-loopback"),
            &nodes,
            format!(
                "clients that bootstrap from {} are sent to a loopback address by node {}, which works only on its own machine",
                cluster.bootstrap_host,
                text::list(&nodes)
            ),
            "put a host name that clients can reach in advertised.listeners",
        );
    }
}

fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok_and(|it| it.is_loopback() || it.is_unspecified())
}

#[cfg(test)]
mod tests {
    use private_rpc::diagnosis::DegradedBroker;

    use super::{AddressOutcome, ClusterObservation};
    use crate::health::tests::check;

    #[test]
    fn the_timeout_of_a_degraded_broker_is_not_an_address_problem() {
        let slow = |it: &mut ClusterObservation| {
            let facts = it.nodes[1].facts.as_mut().expect("the node has facts");
            facts.degraded_brokers.push(DegradedBroker { broker_id: 2, reason: "slow".to_owned() });
            it.addresses[1].outcome = AddressOutcome::Failed("timed out".to_owned());
        };
        check(slow, "broker-degraded[2] ?addresses[2]");
    }
}
