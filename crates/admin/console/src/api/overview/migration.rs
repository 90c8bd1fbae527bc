//! Detects a live migration from Kafka, and its phase as `kastle migrate status` names it.
//!
//! A migration runs while ZooKeeper or Kafka's controllers store the metadata.

use std::time::Duration;

use client::ClusterClient;
use client::health::{self, Software, Survey};
use locks::Mutex;
use serde::Serialize;
use tokio::time::Instant;

use crate::sync::lock;

/// The time after which an active controller that could not be identified is tried again.
const RETRY_AFTER: Duration = Duration::from_secs(300);

#[derive(Serialize)]
pub(super) struct Migration {
    /// `zookeeper`, `kraft`, or `unknown` if this may also be a rolling upgrade.
    source: &'static str,
    /// `mixed` while some brokers run Kafka, and then `brokers`.
    phase: &'static str,
    kafka_brokers: Vec<i32>,
    kastle_brokers: Vec<i32>,
}

/// The program of the last active controller. It cannot change within an epoch, and is the same for every user.
#[derive(Default)]
pub(super) struct ControllerSoftware(Mutex<Option<Identified>>);

#[derive(Clone, Copy)]
struct Identified {
    epoch: i32,
    /// `None` if the controller did not respond.
    software: Option<Software>,
    at: Instant,
}

pub(super) async fn of(
    survey: &Survey,
    client: &ClusterClient,
    known: &ControllerSoftware,
) -> Option<Migration> {
    let summary = survey.summary.as_ref()?;
    let source = match summary.is_on_zookeeper {
        true => "zookeeper",
        false => match identify_controller(survey, client, known).await? {
            Software::Kastle => return None,
            Software::Kafka => "kraft",
            Software::KafkaOrEarlierRelease => "unknown",
        },
    };
    let (mut kastle_brokers, mut kafka_brokers) = (Vec::new(), Vec::new());
    for broker in summary.brokers.iter().filter(|it| !it.is_fenced || it.replicas > 0) {
        let is_kastle =
            broker.is_kastle || survey.probe_of(broker.node_id).is_some_and(|it| !it.node.lacks_diagnostics);
        if is_kastle { &mut kastle_brokers } else { &mut kafka_brokers }.push(broker.node_id);
    }
    Some(Migration {
        source,
        phase: if kafka_brokers.is_empty() { "brokers" } else { "mixed" },
        kafka_brokers,
        kastle_brokers,
    })
}

async fn identify_controller(
    survey: &Survey,
    client: &ClusterClient,
    known: &ControllerSoftware,
) -> Option<Software> {
    let quorum = survey.quorum.as_ref().ok()?.as_ref()?;
    let epoch = quorum.description.epoch.get();
    let last = *lock(&known.0);
    if let Some(last) =
        last.filter(|it| it.epoch == epoch && (it.software.is_some() || it.at.elapsed() < RETRY_AFTER))
    {
        return last.software;
    }
    let mut controller = client.for_node(quorum.address_of(quorum.description.leader.get())?);
    let software = health::identify_controller(&mut controller).await;
    *lock(&known.0) = Some(Identified { epoch, software, at: Instant::now() });
    software
}
