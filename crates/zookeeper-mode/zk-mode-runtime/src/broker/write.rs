//! Writes decisions to ZooKeeper.
//!
//! Every write is one multi with a check of `/controller_epoch`, changes that are conditional on what the decision saw,
//! and their notifications. No write is ever resent: whatever its outcome, its znodes become stale, and the caller
//! decides again on what it then reads.

use std::collections::BTreeMap;

use metadata::Image;
use record_schemas::metadata::MetadataRecord;
use wire::messages::{AllocateProducerIdsResponse, ProducerId};
use zk_mode::{ProducerIdBlock, Write, WriteBatch, paths};
use zookeeper::entity::{self, EntityEdit};
use zookeeper::{CreateMode, ZkOp};

use super::ZooKeeperBroker;
use crate::error::Interruption;
use crate::session::put;

/// The size at which a new multi of entities starts. ZooKeeper closes the connection on a request above 1 MiB.
const ENTITY_MULTI_BYTES: usize = 200 << 10;
/// The largest entity, which fits into any multi that is not full.
const ENTITY_BYTES_MAX: usize = 700 << 10;
/// The size of an entity's two operations, without its path and data.
const ENTITY_OVERHEAD_BYTES: usize = 384;

impl ZooKeeperBroker {
    /// Writes the records of a decision on the published image, and publishes their effect.
    pub(super) async fn write_records(&mut self, records: &[MetadataRecord]) -> Result<(), Interruption> {
        if records.is_empty() {
            return Ok(());
        }
        let versioned = self.options.published.get();
        let plan = self.mirror.plan_writes(&versioned.image, records, self.controller_epoch()?.0);
        let plan = plan.map_err(Interruption::Unsupported)?;
        let edits =
            self.entity_edits(&versioned.image, &plan.entity_records).map_err(Interruption::Unsupported)?;
        self.write_entities(edits).await?;
        self.write_batches(plan.batches).await?;
        let is_unclean = |record: &&MetadataRecord| matches!(record, MetadataRecord::PartitionChange(change) if change.leader_recovery_state == 1);
        self.options.unclean_elections.add(records.iter().filter(is_unclean).count() as u64);
        Ok(())
    }

    /// Writes batches in order, and publishes their effect. The interim controller announces each to the other nodes.
    pub(super) async fn write_batches(&mut self, batches: Vec<WriteBatch>) -> Result<(), Interruption> {
        let is_controller = self.term.is_some();
        for WriteBatch { mut writes, mut change } in batches {
            self.stale.markers |= writes.iter().any(|write| write.path().starts_with(paths::DELETE_TOPICS));
            let sequence = self.last_change.wrapping_add(1);
            if is_controller {
                change.sequence = sequence;
                writes.push(Write::Set(paths::CHANGES.to_owned(), Vec::new(), self.last_change));
                writes.push(Write::Put(paths::change(sequence), change.to_bytes()));
            }
            self.stale.add_change(change);
            let operations = self.resolve(writes).await?;
            self.commit(operations).await?;
            if is_controller {
                self.last_change = sequence;
            }
        }
        self.refresh().await
    }

    /// Allocates a block of producer IDs by compare-and-set, as Kafka's brokers and controller do.
    pub(super) async fn allocate_producer_ids(
        &mut self,
    ) -> Result<AllocateProducerIdsResponse, Interruption> {
        let (start, version) = self.next_producer_id().await?;
        let (block, length) = ProducerIdBlock::starting_at(start, self.node);
        self.commit(vec![put(paths::PRODUCER_IDS.to_owned(), block.to_bytes(), version)]).await?;
        let response = AllocateProducerIdsResponse::default();
        Ok(response.with_producer_id_start(ProducerId(start)).with_producer_id_len(length))
    }

    /// Returns the first producer ID that is not allocated, and the version of the znode that says so.
    pub(super) async fn next_producer_id(&self) -> Result<(i64, Option<i32>), Interruption> {
        let Some((data, stat)) = self.session.get(paths::PRODUCER_IDS).await? else { return Ok((0, None)) };
        let next = ProducerIdBlock::next_id(&data).map_err(|error| {
            Interruption::Unsupported(format!("the znode {} cannot be read: {error}", paths::PRODUCER_IDS))
        })?;
        Ok((next, Some(stat.version)))
    }

    /// Applies operations, unless the controller has changed or a switch has started.
    pub(super) async fn commit(&mut self, mut operations: Vec<ZkOp>) -> Result<(), Interruption> {
        let (_, version) = self.controller_epoch()?;
        operations.insert(0, ZkOp::Check { path: paths::CONTROLLER_EPOCH.to_owned(), version });
        let written = self.session.multi(&operations).await;
        if written.is_err() {
            (self.stale.sync, self.stale.controller, self.stale.changes) = (true, true, true);
        }
        written
    }

    /// Returns the epoch in which this node may write, and the version of its znode.
    pub(super) fn controller_epoch(&self) -> Result<(i32, i32), Interruption> {
        let epoch = self.control.epoch.filter(|_| !self.is_frozen());
        epoch.ok_or_else(|| Interruption::Conflict(paths::CONTROLLER_EPOCH.to_owned()))
    }

    /// Converts writes to operations, according to which znodes exist.
    pub(super) async fn resolve(&self, writes: Vec<Write>) -> Result<Vec<ZkOp>, Interruption> {
        let is_open = |write: &&Write| !matches!(write, Write::Create(..) | Write::Set(..));
        let open: Vec<String> = writes.iter().filter(is_open).map(|write| write.path().to_owned()).collect();
        let mut stats = self.session.stat_many(&open).await?.into_iter();
        let mut version = || stats.next().flatten().map(|stat| stat.version);
        let operations = writes.into_iter().filter_map(|write| match write {
            Write::Create(path, data) => Some(put(path, data, None)),
            Write::Set(path, data, version) => Some(put(path, data, Some(version))),
            Write::Put(path, data) => Some(put(path, data, version())),
            Write::Ensure(path) => version().is_none().then(|| put(path, Vec::new(), None)),
            Write::Remove(path) => version().map(|version| ZkOp::Delete { path, version: Some(version) }),
        });
        Ok(operations.collect())
    }

    /// Groups the edits for `records` by znode.
    fn entity_edits(
        &mut self,
        image: &Image,
        records: &[MetadataRecord],
    ) -> Result<BTreeMap<String, Vec<EntityEdit>>, String> {
        let mut random = [0; 32];
        self.rng.fill(&mut random);
        let mut edits: BTreeMap<String, Vec<EntityEdit>> = BTreeMap::new();
        for record in records {
            let edit = match record {
                MetadataRecord::RemoveAccessControlEntry(removed) => self
                    .session
                    .codec
                    .edit_acl(image.acl(removed.id).ok_or("the ACL does not exist")?, false)?,
                record => self.session.codec.edit(record, &random)?,
            };
            edits.entry(edit.path.clone()).or_default().push(edit);
        }
        Ok(edits)
    }

    async fn write_entities(&mut self, edits: BTreeMap<String, Vec<EntityEdit>>) -> Result<(), Interruption> {
        let wanted: Vec<String> = edits.keys().cloned().collect();
        let Some(first) = wanted.first() else { return Ok(()) };
        let znodes = self.session.get_many(first, &wanted).await?;
        self.stale.entities.extend(wanted);
        let (mut multis, mut bytes) = (vec![Vec::new()], 0);
        for ((path, edits), znode) in edits.into_iter().zip(znodes) {
            if znode.as_ref().map(|(_, stat)| stat.mzxid) != self.mirror.mzxid(&path) {
                return Err(Interruption::Conflict(path));
            }
            let (data, version) = znode.map_or((Vec::new(), None), |(data, stat)| (data, Some(stat.version)));
            let unsupported =
                |reason| Interruption::Unsupported(format!("cannot change the znode {path}: {reason}"));
            let data = entity::apply_edits(&data, &edits).map_err(unsupported)?;
            let size = data.as_ref().map_or(0, Vec::len);
            if size > ENTITY_BYTES_MAX {
                return Err(unsupported("it would be too large for ZooKeeper".to_owned()));
            }
            let (prefix, notification) = entity::notification(&path);
            for child in [&path, &prefix] {
                self.session.ensure(child.rsplit_once('/').map_or("/", |(parent, _)| parent)).await?;
            }
            if bytes >= ENTITY_MULTI_BYTES {
                multis.push(Vec::new());
                bytes = 0;
            }
            bytes += size + 2 * path.len() + ENTITY_OVERHEAD_BYTES;
            let change = match data {
                Some(data) => put(path, data, version),
                None => ZkOp::Delete { path, version },
            };
            let notify =
                ZkOp::Create { path: prefix, data: notification, mode: CreateMode::PersistentSequential };
            multis.last_mut().expect("there is a first multi").extend([change, notify]);
        }
        for operations in multis {
            self.commit(operations).await?;
        }
        Ok(())
    }
}
