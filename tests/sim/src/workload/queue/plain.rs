//! The workload of a run with an operator: only producers and consumers, on the topics that the operator creates.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::{FINAL_WAIT_MS, StopSignal, TopicPlan, Workload};
use crate::workload::client::PartitionName;
use crate::workload::consumer::SimConsumer;
use crate::workload::producer::{SimProducer, SimProducerOptions};
use crate::workload::record::{offsets_partition, txn_state_partition};
use crate::workload::restored::RestoredApplication;
use crate::workload::shared::TopicEntry;
use crate::workload::transaction::TxnClient;

impl Workload {
    /// Starts the producers and consumers, which run until they are aborted.
    pub(crate) fn start_plain(&self) -> Vec<JoinHandle<()>> {
        let mut hosts = (1..).map(|number| format!("c{number}"));
        let mut host = || hosts.next().expect("the range is infinite");
        let stop = StopSignal::new();
        let mut tasks = self.start_producers_and_consumers(&mut host, &stop);
        let options = SimProducerOptions {
            is_idempotent: true,
            think: self.options.producer_think,
            is_short_lived: true,
        };
        tasks.push(self.start_producer(&host(), options, &stop));
        tasks
    }

    pub(super) fn start_producer(
        &self,
        host: &str,
        options: SimProducerOptions,
        stop: &StopSignal,
    ) -> JoinHandle<()> {
        let (client, recorder) = self.client(host);
        let producer =
            SimProducer::new(client, recorder, self.shared.clone(), self.env.clock.clone(), options);
        net::task::spawn(Box::pin(producer.run(stop.clone())))
    }

    /// Makes a topic available to the clients.
    pub(crate) fn add_topic(&self, name: &str, plan: &TopicPlan) {
        self.recorder("administrator").topic(name, plan);
        let TopicPlan { partitions, replicas, .. } = *plan;
        let entry = TopicEntry {
            partitions,
            replicas,
            is_deleting: false,
            has_retention: false,
            is_temporary: false,
        };
        self.lock().add(name, entry);
    }

    /// Returns an application for a topic that the other clients do not use.
    pub(crate) fn restored_application(&self, name: &str, plan: &TopicPlan) -> RestoredApplication {
        let (client, recorder) = self.client(name);
        recorder.topic(name, plan);
        for internal in [offsets_partition(), txn_state_partition()] {
            recorder.topic(internal.topic.as_str(), &TopicPlan::standard());
        }
        let producer = TxnClient::new(name.to_owned(), client, recorder, self.env.clock.clone());
        RestoredApplication::new(producer, self.shared.clone())
    }

    /// Reads every partition from its start to its current end. Returns those that are left after `bound` without progress.
    pub(crate) async fn read_all(&self, bound: Duration) -> Vec<PartitionName> {
        let mut deadline = Instant::now() + bound;
        let (client, recorder) = self.client("verifier");
        let mut reader = SimConsumer::new(client, recorder, self.shared.clone());
        let (mut unread, mut ends) = (self.lock().partitions(), BTreeMap::new());
        reader.assign(unread.iter().cloned());
        while !unread.is_empty() && Instant::now() < deadline {
            if reader.poll(FINAL_WAIT_MS).await {
                deadline = Instant::now() + bound;
            }
            let unknown: Vec<_> = unread.iter().filter(|key| !ends.contains_key(*key)).cloned().collect();
            ends.extend(reader.ends(&unknown).await);
            unread.retain(|key| ends.get(key).zip(reader.position(key)).is_none_or(|(end, at)| at < *end));
            reader.retain(&unread);
        }
        unread
    }
}
