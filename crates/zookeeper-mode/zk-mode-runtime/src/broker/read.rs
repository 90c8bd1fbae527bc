//! Reads the stale znodes into the mirror, and sets the watches that make them stale again.
//!
//! A watch or a sequence number is always read before the znodes that it covers, so no change is missed.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::try_join_all;
use model::{BrokerEpoch, NodeId, Timestamp};
use zk_mode::{
    Change, ControllerKind, ControllerZnode, Entity, LiveBroker, Registration, StaleZnodes, Switch, paths,
};
use zookeeper::{ZkError, entity};

use super::{Connection, ControlZnodes, ZooKeeperBroker};
use crate::error::{Interruption, at};
use crate::session::{Znode, invalid};

/// The number of digits that ZooKeeper appends to the name of a sequential znode.
const SEQUENCE_DIGITS: usize = 10;

impl ZooKeeperBroker {
    /// Reads all stale znodes, and publishes the result.
    pub(super) async fn refresh(&mut self) -> Result<(), Interruption> {
        if self.stale.sync {
            // The events of all earlier changes arrive before the response.
            self.session.sync().await?;
        }
        while let Ok(event) = self.session.events.try_recv() {
            self.handle_event(Some(event));
        }
        if self.connection == Connection::Expired {
            return Err(at("/")(ZkError::SessionEnded("the session expired".to_owned())));
        }
        if !self.stale.is_empty() {
            let stale = std::mem::take(&mut self.stale);
            self.has_read = true;
            // Some watches may be gone without their znodes having been read.
            Box::pin(self.read(stale)).await.inspect_err(|_| self.stale.everything = true)?;
        }
        self.publish()
    }

    /// Reads the znodes as they are now.
    pub(super) async fn sync_and_refresh(&mut self) -> Result<(), Interruption> {
        self.stale.sync = true;
        self.refresh().await
    }

    async fn read(&mut self, mut stale: StaleZnodes) -> Result<(), Interruption> {
        let followed_epoch = self.followed_epoch;
        if stale.controller || stale.everything {
            stale.everything |= !self.read_controller().await?;
        }
        if stale.changes && !stale.everything {
            stale.everything = !self.read_changes(&mut stale).await?;
        }
        for parent in std::mem::take(&mut stale.notifications) {
            if entity::NOTIFICATIONS.contains(&parent.as_str()) && !stale.everything {
                stale.everything = !self.read_notifications(&parent, &mut stale).await?;
            }
        }
        if stale.everything {
            self.start_reading_everything(&mut stale).await?;
        }
        if stale.brokers {
            self.read_brokers().await?;
        }
        let has_topic_work = stale.brokers || stale.markers || stale.topic_list || !stale.topics.is_empty();
        self.read_topics(&mut stale).await?;
        self.read_entities(stale.entities, stale.everything).await?;
        if self.followed_epoch.is_some() {
            self.mirror.start_deletions();
            if (self.followed_epoch != followed_epoch || stale.everything) && self.mirror.is_activated() {
                self.mirror.activate();
            }
        }
        self.update_term(has_topic_work);
        Ok(())
    }

    /// Reads the controller and the switch. Returns `false` if the mirror may lack changes: a Kafka controller may
    /// have died between a write and its requests, and the interim controller sends none.
    async fn read_controller(&mut self) -> Result<bool, Interruption> {
        // The epoch comes first: a node that can write in the epoch of a fence has also seen that fence.
        let epoch = self.session.watch(paths::CONTROLLER_EPOCH).await?.map(|(data, stat)| {
            let epoch = std::str::from_utf8(&data).ok().and_then(|text| text.trim().parse::<i32>().ok());
            epoch
                .map(|epoch| (epoch, stat.version))
                .ok_or_else(|| invalid(paths::CONTROLLER_EPOCH, "it is not a number"))
        });
        let epoch = epoch.transpose()?;
        if epoch < self.control.epoch {
            return Err(Interruption::Fatal(format!(
                "{} has gone back, so ZooKeeper has lost data or was restored from a backup; check that it has all \
                 topics, and start the node again",
                paths::CONTROLLER_EPOCH
            )));
        }
        let controller = self.session.watch(paths::CONTROLLER).await?;
        let switch = self.read_switch().await?;
        let znode = controller.as_ref().and_then(|(data, _)| ControllerZnode::parse(data).ok());
        let interim_epoch = znode.as_ref().and_then(|znode| znode.epoch);
        let is_own_session = |(_, stat): &Znode| stat.ephemeral_owner == self.session.client.session_id();
        let is_own = controller.as_ref().is_some_and(is_own_session) && interim_epoch == epoch.map(|it| it.0);
        let holder = controller.map(|_| znode.map_or(ControllerKind::Kafka(-1), |znode| znode.kind()));
        if holder != self.control.holder {
            log_controller(self.node, holder);
        }
        if epoch != self.control.epoch || !is_own {
            self.term = None;
        }
        self.mirror.observe_controller_epoch(epoch.map_or(0, |(epoch, _)| epoch));
        self.control = ControlZnodes { epoch, holder, is_own, switch };
        let followed = self.followed_epoch;
        match holder {
            Some(ControllerKind::Interim(_)) => self.followed_epoch = interim_epoch,
            Some(ControllerKind::Kafka(_)) => self.followed_epoch = None,
            Some(ControllerKind::Fence) | None => {}
        }
        Ok(self
            .followed_epoch
            .is_none_or(|now| followed.is_some_and(|before| (before..=before + 1).contains(&now))))
    }

    /// Reads the switch and the version of its znode. Invalid data must not stop every node at once.
    async fn read_switch(&self) -> Result<Option<(Switch, i32)>, Interruption> {
        let Some((data, stat)) = self.session.watch(paths::SWITCH).await? else { return Ok(None) };
        match Switch::parse(&data) {
            Ok(switch) => Ok(Some((switch, stat.version))),
            Err(reason) => {
                let error = invalid(paths::SWITCH, reason);
                tracing::error!(node = %self.node, %error, "ignoring a change in ZooKeeper");
                Ok(self.control.switch.clone())
            }
        }
    }

    /// Adds what the interim controller has changed. Returns `false` if some changes are no longer retained.
    async fn read_changes(&mut self, stale: &mut StaleZnodes) -> Result<bool, Interruption> {
        let latest = self.session.watch(paths::CHANGES).await?.map_or(0, |(_, stat)| stat.version);
        let last = std::mem::replace(&mut self.last_change, latest);
        if !(0..=paths::CHANGES_MAX).contains(&latest.wrapping_sub(last)) {
            return Ok(false);
        }
        let sequences: Vec<i32> =
            (1..=latest.wrapping_sub(last)).map(|step| last.wrapping_add(step)).collect();
        let wanted: Vec<String> = sequences.iter().copied().map(paths::change).collect();
        for (sequence, znode) in
            sequences.into_iter().zip(self.session.get_many(paths::CHANGES, &wanted).await?)
        {
            match znode.and_then(|(data, _)| Change::parse(&data).ok()) {
                Some(change) if change.sequence == sequence => stale.add_change(change),
                _ => return Ok(false),
            }
        }
        Ok(true)
    }

    /// Adds the entities that new notifications announce. Returns `false` if one has expired unread.
    async fn read_notifications(
        &mut self,
        parent: &str,
        stale: &mut StaleZnodes,
    ) -> Result<bool, Interruption> {
        let new = self.list_notifications(parent).await?;
        for znode in self.session.get_many(parent, &new).await? {
            let Some((data, _)) = znode else { return Ok(false) };
            stale.entities.extend(entity::notified_path(parent, &data));
        }
        Ok(true)
    }

    /// Returns the paths of the notifications that are new since the last call.
    async fn list_notifications(&mut self, parent: &str) -> Result<Vec<String>, Interruption> {
        let names = self.session.watch_children(parent).await?.unwrap_or_default();
        let sequence = |name: &str| name.get(name.len().checked_sub(SEQUENCE_DIGITS)?..)?.parse::<i64>().ok();
        let Some(latest) = names.iter().filter_map(|name| sequence(name)).max() else {
            return Ok(Vec::new());
        };
        // The numbers start over if the parent was created again.
        let last = self.last_notifications.insert(parent.to_owned(), latest).filter(|last| *last <= latest);
        Ok(names.iter().filter(|name| sequence(name) > last).map(|name| format!("{parent}/{name}")).collect())
    }

    /// Skips all changes and notifications so far, and marks everything else as stale.
    async fn start_reading_everything(&mut self, stale: &mut StaleZnodes) -> Result<(), Interruption> {
        self.session.sync().await?;
        self.last_change = self.session.watch(paths::CHANGES).await?.map_or(0, |(_, stat)| stat.version);
        for parent in entity::NOTIFICATIONS {
            self.list_notifications(parent).await?;
        }
        (stale.sync, stale.brokers, stale.topic_list, stale.markers) = (true, true, true, true);
        self.invalid_topic = None;
        Ok(())
    }

    /// Reads all registrations. A broker that registered again has the same name, so the list alone is not enough.
    async fn read_brokers(&mut self) -> Result<(), Interruption> {
        let names = self.session.watch_children(paths::BROKERS).await?.unwrap_or_default();
        let ids: Vec<NodeId> =
            names.iter().filter_map(|name| NodeId::from_wire(name.parse().ok()?)).collect();
        let wanted: Vec<String> = ids.iter().map(paths::broker).collect();
        let znodes = try_join_all(wanted.iter().map(|path| self.session.watch(path))).await?;
        let brokers = ids.into_iter().zip(znodes).filter_map(|(id, znode)| {
            let (data, stat) = znode?;
            // An unreadable registration counts as a Kafka broker without listeners.
            let registration = Registration::parse(&data).unwrap_or_default();
            Some((
                id,
                LiveBroker {
                    epoch: BrokerEpoch::new(stat.czxid),
                    time: Timestamp::new(stat.mtime),
                    session: stat.ephemeral_owner,
                    registration,
                },
            ))
        });
        self.mirror.set_brokers(brokers.collect());
        Ok(())
    }

    /// Reads the entities at these paths, or all of them.
    async fn read_entities(&mut self, stale: BTreeSet<String>, all: bool) -> Result<(), Interruption> {
        let mut found: BTreeMap<String, Option<Znode>> = BTreeMap::new();
        let is_entity = |path: &String| entity::ROOTS.iter().any(|root| path.starts_with(root));
        let mut level: Vec<String> = stale.into_iter().filter(is_entity).collect();
        if all {
            found.extend(self.mirror.entities().keys().map(|path| (path.clone(), None)));
            level = self.session.child_paths(&entity::ROOTS.map(str::to_owned)).await?;
        }
        while let Some(first) = level.first() {
            let znodes = self.session.get_many(first, &level).await?;
            let has_children =
                |znode: &Option<Znode>| all && znode.as_ref().is_some_and(|(_, it)| it.num_children > 0);
            let parents = level.iter().zip(&znodes).filter(|(_, znode)| has_children(znode));
            let parents: Vec<String> = parents.map(|(path, _)| path.clone()).collect();
            found.extend(level.into_iter().zip(znodes));
            level = self.session.child_paths(&parents).await?;
        }
        found.into_iter().try_for_each(|(path, znode)| self.set_entity(&path, znode))
    }

    fn set_entity(&mut self, path: &str, znode: Option<Znode>) -> Result<(), Interruption> {
        let known = self.mirror.entities().get(path);
        let Some((data, stat)) = znode else {
            self.mirror.set_entity(path, None);
            return Ok(());
        };
        if known.is_some_and(|known| known.mzxid == stat.mzxid) {
            return Ok(());
        }
        // Without an ACL that denies, a principal could get more access than Kafka gives it. Without a broker's configs,
        // a shorter default retention could delete records.
        let is_required = entity::is_acl(path)
            || (path.starts_with("/config/brokers/") && entity::read_configs(&data).is_err());
        let (mut records, problem) =
            if data.is_empty() { (Vec::new(), None) } else { self.session.codec.read(path, data) };
        // Each broker may encrypt its passwords with its own secret.
        let is_foreign =
            path.strip_prefix("/config/brokers/").and_then(|id| id.parse().ok()).map(NodeId::new);
        if let Some(problem) = problem.as_ref().filter(|_| is_foreign.is_none_or(|id| id == self.node)) {
            if is_required && !self.membership.was_registered() {
                return Err(Interruption::Fatal(problem.clone()));
            }
            tracing::error!(node = %self.node, problem, "ignoring the unreadable part of a znode");
            if let Some(known) = known.filter(|_| is_required) {
                records.clone_from(&known.records);
            }
        }
        self.mirror.set_entity(path, Some(Entity { mzxid: stat.mzxid, records, problem }));
        Ok(())
    }
}

fn log_controller(node: NodeId, holder: Option<ControllerKind>) {
    match holder {
        Some(ControllerKind::Kafka(broker)) => {
            tracing::info!(%node, broker, "a Kafka broker is the controller")
        }
        Some(ControllerKind::Interim(broker)) => {
            tracing::info!(%node, broker, "a Kastle node is the interim controller")
        }
        Some(ControllerKind::Fence) => {
            tracing::info!(%node, "a fence in ZooKeeper prevents controller elections")
        }
        None => tracing::info!(%node, "the cluster has no controller"),
    }
}
