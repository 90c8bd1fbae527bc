//! Finds the brokers that are up, but must get no replicas or leaderships. The moves among the others continue.

use std::collections::BTreeMap;

use metadata::Image;
use model::NodeId;
use private_rpc::diagnosis::{BrokerSetting, LoadReport};

use crate::view::is_active;

/// The reason why a broker is not a target of moves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Exclusion {
    /// The controller has no load report from it, for example because its inter-broker address is wrong.
    Unreported,
    /// It differs from most brokers in the setting with this name.
    Setting(String),
    /// Its disk hangs, or its metadata stalls.
    Degraded,
    /// Another broker advertises the same address. It is not known which of them the clients reach.
    SharedAddress { address: String, other: NodeId },
    /// It does not reach itself at an advertised address, with this error.
    WrongAddress(String),
    /// One of its log directories has failed. If that returns with a second log of a partition, the broker cannot start.
    FailedDirectory,
}

impl Exclusion {
    /// Whether the broker is still a reliable follower, so that it may get a repair that no other broker can.
    pub fn allows_repairs(&self) -> bool {
        matches!(self, Self::SharedAddress { .. } | Self::WrongAddress(_) | Self::FailedDirectory)
    }
}

/// Returns the excluded brokers. `reports` are those of the brokers that are up.
pub fn find(image: &Image, reports: &BTreeMap<NodeId, &LoadReport>) -> BTreeMap<NodeId, Exclusion> {
    let dissenters = |own: &LoadReport| reports.values().filter(|it| difference(own, it).is_some()).count();
    let reference = reports.values().copied().min_by_key(|it| dissenters(it));
    let failed = reports.iter().filter(|(_, report)| report.has_failed_directory);
    let mut exclusions = BTreeMap::from_iter(failed.map(|(node, _)| (*node, Exclusion::FailedDirectory)));
    exclusions.extend(wrong_addresses(reports));
    exclusions.extend(shared_addresses(image, reports));
    for broker in image.brokers().filter(|it| is_active(it)) {
        let exclusion =
            match reports.get(&broker.id).zip(reference).map(|(own, other)| difference(own, other)) {
                Some(Some((setting, _))) => Exclusion::Setting(setting.name.clone()),
                _ if broker.is_degraded() => Exclusion::Degraded,
                None => Exclusion::Unreported,
                Some(None) => continue,
            };
        exclusions.insert(broker.id, exclusion);
    }
    exclusions
}

/// Returns the first setting of `own` that has another value in `other`, as each of them reports it.
pub fn difference<'a>(
    own: &'a LoadReport,
    other: &'a LoadReport,
) -> Option<(&'a BrokerSetting, &'a BrokerSetting)> {
    own.settings.iter().find_map(|ours| {
        let theirs = other.settings.iter().find(|it| it.name == ours.name && it.value != ours.value)?;
        Some((ours, theirs))
    })
}

/// Finds the addresses that fail on a minority of the brokers. Otherwise the listener is probably for another network.
fn wrong_addresses(reports: &BTreeMap<NodeId, &LoadReport>) -> BTreeMap<NodeId, Exclusion> {
    let failures = |listener: &str| {
        reports.values().flat_map(|it| &it.address_errors).filter(|it| it.listener == listener).count()
    };
    let wrong = reports.iter().filter_map(|(&node, report)| {
        let found = report.address_errors.iter().find(|it| 2 * failures(&it.listener) < reports.len())?;
        Some((node, Exclusion::WrongAddress(found.error.clone())))
    });
    wrong.collect()
}

/// Finds the addresses that several brokers advertise. One that all have is deliberate, like `localhost` for local tools.
fn shared_addresses(image: &Image, reports: &BTreeMap<NodeId, &LoadReport>) -> BTreeMap<NodeId, Exclusion> {
    let mut advertisers: BTreeMap<String, Vec<NodeId>> = BTreeMap::new();
    for broker in image.brokers().filter(|it| reports.contains_key(&it.id)) {
        for it in &broker.listeners {
            advertisers.entry(format!("{}://{}:{}", it.name, it.host, it.port)).or_default().push(broker.id);
        }
    }
    let mut exclusions = BTreeMap::new();
    for (address, nodes) in advertisers.iter().filter(|(_, nodes)| (2..reports.len()).contains(&nodes.len()))
    {
        for (&node, &other) in nodes.iter().zip(nodes.iter().cycle().skip(1)) {
            exclusions.insert(node, Exclusion::SharedAddress { address: address.clone(), other });
        }
    }
    exclusions
}
