//! Follows the advice of errors and of the manual, where a mistake or a loss leaves the cluster waiting.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use checker::coverage::Event;
use disk::Disk;
use log::LogEnd;
use log::dirs::log_dir::DirName;
use model::{NodeId, Offset, TopicPartition};
use server::{Stall, StallCause};
use tiering::names::ObjectName;
use tokio::time::{Instant, sleep};

use super::elections::UNCLEAN;
use super::{Operator, RESUME_TIMEOUT, RETRY_INTERVAL, Step, inventory};
use crate::remote_storage;

/// Following the advice of one error may lead to another.
const ADVICE_ATTEMPTS: u32 = 2;

impl Operator<'_> {
    /// If `node` refused to start with two logs of a partition, renames the one with the earlier leader epoch.
    pub(super) fn follow_refusal(&mut self, node: NodeId) {
        let machine = self.cluster.machine(node);
        if !machine.exit_error().is_some_and(|error| error.contains("in two log directories")) {
            return;
        }
        self.coverage.count(Event::AdviceFollowed);
        let (disk, mut logs) = (machine.disk.raw(), BTreeMap::<_, Vec<(LogEnd, PathBuf)>>::new());
        for dir in machine.layout.borrow().all_dirs() {
            for entry in disk.list(&dir).expect("the directory is formatted") {
                let DirName::Current(partition) = DirName::parse(&entry.name) else { continue };
                let path = dir.join(&entry.name);
                let end = LogEnd::read(disk, &path, Offset::ZERO).expect("the log is intact");
                logs.entry(partition).or_default().push((end, path));
            }
        }
        for mut copies in logs.into_values() {
            copies.sort();
            copies.pop();
            for (end, path) in copies {
                self.note(format!("renames {} of node {node}, which ends at {end:?}", path.display()));
                let names = (0..)
                    .map(|count| path.with_added_extension(format!("{}-stray", "old".repeat(count + 1))));
                let mut unused = names.filter(|name| !disk.exists(name).expect("memory"));
                disk.rename(&path, &unused.next().expect("the range is infinite")).expect("memory");
                disk.sync_dir(path.parent().expect("a log is in a directory")).expect("memory");
            }
        }
    }

    /// Gives up the records of `partitions`, whose only replica was on a lost disk. The caller checks the result.
    pub async fn give_up(mut self, partitions: BTreeSet<TopicPartition>) {
        self.abandoned = partitions;
        self.wait_until(|this| this.cluster.spec.nodes().all(|node| this.is_available(node))).await;
        // The clients may delete a topic meanwhile.
        _ = self.elect_abandoned().await;
    }

    /// Permits an unclean election for the abandoned partitions that have no leader although all nodes run.
    pub(super) async fn elect_abandoned(&mut self) -> Step {
        if !self.cluster.spec.nodes().all(|node| self.is_available(node)) {
            return Ok(());
        }
        for partition in std::mem::take(&mut self.abandoned) {
            let has_leader = |this: &Self| this.has_leader(&partition);
            if has_leader(self) {
                continue;
            }
            self.coverage.count(Event::AdviceFollowed);
            let topic = Some(partition.topic.as_str());
            self.alter(topic, &[(UNCLEAN, Some("true"))]).await;
            self.request_unclean_election(&partition).await;
            self.wait_until(has_leader).await;
            if !self.alter(topic, &[(UNCLEAN, None)]).await {
                return Err(format!("cannot delete {UNCLEAN} although all nodes run"));
            }
        }
        Ok(())
    }

    /// Waits until no upload is stalled, which shows that the advice works.
    pub(super) async fn await_uploads(&mut self) -> Step {
        for _ in 0..ADVICE_ATTEMPTS {
            if self.resolve_stalls().await.is_empty() {
                return Ok(());
            }
            let deadline = Instant::now() + RESUME_TIMEOUT;
            while !remote_storage::stalls(&self.cluster).is_empty() && Instant::now() < deadline {
                sleep(RETRY_INTERVAL).await;
            }
        }
        let stalls = self.resolve_stalls().await;
        if stalls.is_empty() { Ok(()) } else { Err(format!("uploads stay stalled: {stalls:?}")) }
    }

    /// Resolves the stalled uploads that a restore causes, and returns the reasons of all stalls.
    pub(super) async fn resolve_stalls(&mut self) -> Vec<String> {
        let stalls = remote_storage::stalls(&self.cluster);
        let was_restored = self.restored_at.is_some();
        for stall in stalls.iter().filter(|_| was_restored) {
            match stall.cause {
                StallCause::Fenced => self.remove_manifests(stall).await,
                StallCause::Gap(_) => {}
                _ => continue,
            }
            self.request_rebuild(&stall.partition).await;
            self.note(format!("follows this advice: {}", stall.reason));
            self.coverage.count(Event::AdviceFollowed);
        }
        stalls.into_iter().map(|stall| stall.reason).collect()
    }

    /// Removes the manifests that the lost history wrote from the leader's epoch on. Some arrive after the restore.
    async fn remove_manifests(&self, stall: &Stall) {
        let store = self.cluster.store.client("administrator");
        let epoch = self.state(&stall.partition).map_or(stall.epoch, |state| state.leader_epoch);
        for object in inventory::objects(&self.cluster, &stall.partition) {
            let name = object.name.rsplit('/').next().and_then(|name| name.parse().ok());
            let Some(ObjectName::Manifest(generation)) = name else { continue };
            let is_foreign = Some(object.at) < self.restored_at || stall.reason.contains(&object.name);
            if generation.epoch > epoch || generation.epoch == epoch && is_foreign {
                store.remove(&object.name).await.expect("the remote storage is healthy");
            }
        }
    }

    async fn request_rebuild(&self, partition: &TopicPartition) {
        let objects = inventory::objects(&self.cluster, partition);
        let Some((folder, _)) = objects.first().and_then(|object| object.name.rsplit_once('/')) else {
            return;
        };
        let store = self.cluster.store.client("administrator");
        store
            .put(&format!("{folder}/{}", tiering::RECOVER), Vec::new())
            .await
            .expect("the remote storage is healthy");
    }
}
