//! Replays the metadata log and publishes the resulting images, like Kafka's `MetadataLoader`.
//!
//! [`MetadataLoader`] is the state machine of the quorum or the observer. It applies each committed batch to the
//! image, publishes the new image, and sends the delta to subscribers in log order. It makes no decisions. A
//! batch that cannot be replayed stops the node, because its metadata would otherwise diverge from the
//! cluster's.

use std::sync::Arc;

use locks::{Mutex, watch};
use metadata::{Image, MetadataDelta, ReplayError};
use model::{LeaderEpoch, Offset, Timestamp, TopicId};
use quorum::{CommittedBatch, LoadedSnapshot, StateMachine};
use record_schemas::metadata::MetadataRecord;
use tokio::sync::Notify;

use crate::zookeeper::{DeletionCheck, ZooKeeperView};

/// A metadata image with its position in the log.
#[derive(Clone, Default)]
pub struct VersionedImage {
    /// The metadata.
    pub image: Image,
    /// The offset after the last record in the image.
    pub end_offset: Offset,
    /// The leader epoch of the last batch in the image.
    pub epoch: LeaderEpoch,
    /// The timestamp of that batch, by the controller's clock. In ZooKeeper mode, that of this node's registration.
    pub timestamp: Timestamp,
    /// Present while the metadata comes from ZooKeeper. `end_offset` then counts this node's own updates.
    pub zookeeper: Option<Arc<ZooKeeperView>>,
}

impl VersionedImage {
    /// Whether a topic left the image although it may not have been deleted, so that its data must be kept.
    pub fn has_vanished(&self, topic: TopicId) -> bool {
        self.zookeeper.as_ref().is_some_and(|view| view.vanished.contains(&topic))
    }

    /// Whether clients must not see a topic, because ZooKeeper mode is deleting it.
    pub fn is_deleting(&self, topic: &str) -> bool {
        self.zookeeper.as_ref().is_some_and(|view| view.deleting.contains(topic))
    }
}

/// A handle for reading the published metadata. Cheap to clone.
#[derive(Clone)]
pub struct PublishedMetadata {
    versioned: watch::Receiver<Arc<VersionedImage>>,
    subscribers: Arc<Mutex<MetadataSubscribers>>,
}

/// The subscribers and listeners, and the last image that they received.
#[derive(Default)]
struct MetadataSubscribers {
    versioned: Arc<VersionedImage>,
    subscriptions: Vec<MetadataSubscription>,
    listeners: Vec<MetadataListener>,
    deletion_check: Option<DeletionCheck>,
}

/// A callback that runs for each delta before the new image is published. It blocks the replay.
pub type MetadataListener = Box<dyn Fn(&Image, &MetadataDelta) + Send>;

impl PublishedMetadata {
    /// Subscribes to metadata changes. The first update contains the whole current image.
    pub fn subscribe(&self) -> MetadataSubscription {
        let subscription = MetadataSubscription::default();
        let mut subscribers = self.subscribers.lock().expect("the lock is not poisoned");
        let versioned = subscribers.versioned.clone();
        if versioned.end_offset > Offset::ZERO {
            let changes = MetadataDelta::between(&Image::default(), &versioned.image);
            subscription.push(versioned, changes);
        }
        subscribers.subscriptions.push(subscription.clone());
        subscription
    }

    /// Registers a listener, and calls it with the current image and then with every delta.
    ///
    /// Listeners run before any reader sees the new image. ACLs are applied this way, so a request is never
    /// authorized with ACLs older than the metadata that its sender could have seen.
    pub fn add_listener(&self, listener: MetadataListener) {
        let mut subscribers = self.subscribers.lock().expect("the lock is not poisoned");
        let versioned = subscribers.versioned.clone();
        if versioned.end_offset > Offset::ZERO {
            listener(&versioned.image, &MetadataDelta::between(&Image::default(), &versioned.image));
        }
        subscribers.listeners.push(listener);
    }

    /// Returns the latest image.
    pub fn get(&self) -> Arc<VersionedImage> {
        self.versioned.borrow().clone()
    }

    /// Waits for an image that satisfies `predicate`, starting with the latest one. Returns `None` if the
    /// node stops.
    pub async fn wait_for(
        &mut self,
        mut predicate: impl FnMut(&VersionedImage) -> bool,
    ) -> Option<Arc<VersionedImage>> {
        self.versioned
            .wait_for(|versioned| predicate(versioned))
            .await
            .ok()
            .map(|versioned| versioned.clone())
    }

    /// Whether a partition that is missing from `versioned` is certain to be deleted. In ZooKeeper mode, another broker
    /// may have learned of a new partition long before this one.
    pub async fn confirm_deleted(&self, versioned: &VersionedImage, topic: &str, partition: i32) -> bool {
        let check = self.subscribers.lock().expect("the lock is not poisoned").deletion_check.clone();
        match (&versioned.zookeeper, check) {
            (None, _) => true,
            (Some(_), Some(check)) => check(topic.to_owned(), partition).await,
            (Some(_), None) => false,
        }
    }

    /// Waits for the next image. Returns `None` if the node stops.
    pub async fn changed(&mut self) -> Option<()> {
        self.versioned.changed().await.ok()
    }
}

/// A metadata update. Subscribers receive updates in log order.
pub struct MetadataUpdate {
    /// The image after the update.
    pub versioned: Arc<VersionedImage>,
    /// The resources that changed.
    pub changes: MetadataDelta,
}

/// Delivers updates to one subscriber. The replay cannot wait for it, so a pending update is merged with the
/// next one, which bounds the memory that a slow subscriber needs.
#[derive(Clone, Default)]
pub struct MetadataSubscription {
    pending: Arc<Mutex<Option<MetadataUpdate>>>,
    arrived: Arc<Notify>,
}

impl MetadataSubscription {
    fn push(&self, versioned: Arc<VersionedImage>, changes: MetadataDelta) {
        let mut pending = self.pending.lock().expect("the lock is not poisoned");
        match pending.as_mut() {
            Some(update) => {
                update.versioned = versioned;
                update.changes.merge(changes);
            }
            None => *pending = Some(MetadataUpdate { versioned, changes }),
        }
        drop(pending);
        self.arrived.notify_one();
    }

    /// Whether the subscriber still holds its handle.
    fn is_subscribed(&self) -> bool {
        Arc::strong_count(&self.pending) > 1
    }

    /// Waits until the next update includes `offset`. [`PublishedMetadata`] has it slightly earlier.
    pub async fn wait_for_offset(&self, offset: Offset) {
        let has_offset = |it: &MetadataUpdate| it.versioned.end_offset > offset;
        while !self.pending.lock().expect("the lock is not poisoned").as_ref().is_some_and(has_offset) {
            self.arrived.notified().await;
        }
    }

    /// Waits for the next update, which covers all changes since the last call.
    pub async fn next(&self) -> MetadataUpdate {
        loop {
            let next_update = self.pending.lock().expect("the lock is not poisoned").take();
            match next_update {
                Some(update) => return update,
                None => self.arrived.notified().await,
            }
        }
    }
}

/// The state machine of the metadata log.
pub struct MetadataLoader {
    versioned: VersionedImage,
    published: watch::Sender<Arc<VersionedImage>>,
    subscribers: Arc<Mutex<MetadataSubscribers>>,
    /// Set once, when a record cannot be replayed.
    failed: watch::Sender<Option<String>>,
}

/// The read handles of a [`MetadataLoader`].
pub struct MetadataReaders {
    /// The published metadata.
    pub published: PublishedMetadata,
    /// The error if the replay has failed. The node must then stop.
    pub failed: watch::Receiver<Option<String>>,
}

impl MetadataLoader {
    /// Creates a loader with an empty image.
    pub fn new() -> (Self, MetadataReaders) {
        let (published, versioned) = watch::channel(Arc::default());
        let (failed, failure) = watch::channel(None);
        let subscribers = Arc::<Mutex<MetadataSubscribers>>::default();
        let replay = Self {
            versioned: VersionedImage::default(),
            published,
            subscribers: subscribers.clone(),
            failed,
        };
        (replay, MetadataReaders { published: PublishedMetadata { versioned, subscribers }, failed: failure })
    }

    /// Publishes records that were derived from ZooKeeper, at a position above the last one. Returns their changes. After
    /// an error, the node must stop.
    pub fn apply_from_zookeeper(
        &mut self,
        records: &[MetadataRecord],
        view: ZooKeeperView,
        position: Offset,
        timestamp: Timestamp,
    ) -> Result<MetadataDelta, ReplayError> {
        assert!(position > self.versioned.end_offset, "the position of the metadata only grows");
        let mut changes = MetadataDelta::default();
        records.iter().try_for_each(|record| self.versioned.image.replay(position, record, &mut changes))?;
        (self.versioned.end_offset, self.versioned.timestamp) = (position, timestamp);
        self.versioned.zookeeper = Some(Arc::new(view));
        self.publish(changes.clone());
        Ok(changes)
    }

    /// Sets the check behind [`PublishedMetadata::confirm_deleted`].
    pub fn set_deletion_check(&self, check: DeletionCheck) {
        self.subscribers.lock().expect("the lock is not poisoned").deletion_check = Some(check);
    }

    fn publish(&mut self, changes: MetadataDelta) {
        self.versioned.image.check(&changes);
        let versioned = Arc::new(self.versioned.clone());
        let mut subscribers = self.subscribers.lock().expect("the lock is not poisoned");
        subscribers.listeners.iter().for_each(|listener| listener(&versioned.image, &changes));
        self.published.send_replace(versioned.clone());
        subscribers.versioned = versioned.clone();
        subscribers.subscriptions.retain(MetadataSubscription::is_subscribed);
        if let Some((last, others)) = subscribers.subscriptions.split_last() {
            others.iter().for_each(|subscription| subscription.push(versioned.clone(), changes.clone()));
            last.push(versioned, changes);
        }
    }

    /// Stops the replay. Records after one that could not be applied must not take effect.
    fn fail(&self, offset: Offset, error: impl std::fmt::Display) {
        let message = format!(
            "the metadata record at offset {offset} cannot be replayed: {error}; this node stops to avoid \
             diverging from the cluster's metadata"
        );
        tracing::error!("{message}");
        self.failed.send_replace(Some(message));
    }

    fn has_failed(&self) -> bool {
        self.failed.borrow().is_some()
    }
}

impl StateMachine for MetadataLoader {
    fn apply(&mut self, batch: &CommittedBatch) {
        if self.has_failed() {
            return;
        }
        let mut changes = MetadataDelta::default();
        let mut offset = batch.base_offset;
        for record in &batch.records {
            if let Err(error) = self.versioned.image.replay(offset, record, &mut changes) {
                return self.fail(offset, error);
            }
            offset = offset.next();
        }
        self.versioned.end_offset = batch.last_offset.next();
        self.versioned.epoch = batch.epoch;
        self.versioned.timestamp = batch.timestamp;
        self.publish(changes);
    }

    fn snapshot(&self) -> Box<dyn FnOnce() -> Vec<MetadataRecord> + Send> {
        let image = self.versioned.image.clone();
        Box::new(move || image.to_records())
    }

    fn restore(&mut self, snapshot: &LoadedSnapshot) {
        if self.has_failed() {
            return;
        }
        let mut image = Image::default();
        let last = snapshot.last_offset();
        for record in &snapshot.records {
            // Records in a snapshot have no offsets of their own, so use the snapshot's last offset.
            if let Err(error) = image.replay(last, record, &mut MetadataDelta::default()) {
                return self.fail(last, error);
            }
        }
        let mut changes = MetadataDelta::between(&self.versioned.image, &image);
        let paused = self.versioned.zookeeper.iter().flat_map(|view| &view.paused);
        changes.partitions.extend(paused.filter(|(topic, index)| image.partition(*topic, *index).is_some()));
        self.versioned = VersionedImage {
            image,
            end_offset: snapshot.id.end_offset,
            epoch: snapshot.id.epoch,
            timestamp: snapshot.timestamp,
            zookeeper: None,
        };
        self.publish(changes);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_earlier_update_does_not_end_the_wait_for_an_offset() {
        let subscription = MetadataSubscription::default();
        for (end, has_offset) in [(5, false), (6, true)] {
            let versioned = VersionedImage { end_offset: Offset::new(end), ..VersionedImage::default() };
            subscription.push(Arc::new(versioned), MetadataDelta::default());
            let wait = subscription.wait_for_offset(Offset::new(5));
            assert_eq!(tokio::time::timeout(Duration::from_secs(1), wait).await.is_ok(), has_offset);
        }
        assert_eq!(subscription.next().await.versioned.end_offset, Offset::new(6));
    }
}
