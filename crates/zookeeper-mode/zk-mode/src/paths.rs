//! The paths of znodes, relative to the cluster's chroot.

/// The cluster ID.
pub const CLUSTER_ID: &str = "/cluster/id";
/// The parent of the broker registrations.
pub const BROKERS: &str = "/brokers/ids";
/// The parent of the topics.
pub const TOPICS: &str = "/brokers/topics";
/// The parent of the topics' configs.
pub const TOPIC_CONFIGS: &str = "/config/topics";
/// The parent of the markers of topics that are to be deleted.
pub const DELETE_TOPICS: &str = "/admin/delete_topics";
/// The controller, or the fence.
pub const CONTROLLER: &str = "/controller";
/// The controller epoch. Every write of a Kastle node is conditional on this znode's version.
pub const CONTROLLER_EPOCH: &str = "/controller_epoch";
/// The last block of producer IDs.
pub const PRODUCER_IDS: &str = "/latest_producer_id_block";
/// The parent of Kastle's own znodes.
pub const KASTLE: &str = "/kastle";
/// See [`Plan`](crate::Plan).
pub const PLAN: &str = "/kastle/plan";
/// See [`Switch`](crate::Switch).
pub const SWITCH: &str = "/kastle/switch";
/// The parent of each [`RecordedTopicId`](crate::RecordedTopicId).
pub const TOPIC_IDS: &str = "/kastle/topic_ids";
/// The parent of each [`Report`](crate::Report).
pub const REPORTS: &str = "/kastle/reports";
/// The parent of each [`Change`](crate::Change). Its version is the sequence number of the latest one.
pub const CHANGES: &str = "/kastle/changes";

/// The number of changes that are retained. A node that has missed more reads all metadata again.
pub const CHANGES_MAX: i32 = 256;

/// Returns the path of a broker's registration.
pub fn broker(id: impl std::fmt::Display) -> String {
    format!("{BROKERS}/{id}")
}

/// Returns the path of a topic.
pub fn topic(name: &str) -> String {
    format!("{TOPICS}/{name}")
}

/// Returns the path of a topic's recorded ID.
pub fn topic_id(name: &str) -> String {
    format!("{TOPIC_IDS}/{name}")
}

/// Returns the path of the parent of a topic's partitions.
pub fn partitions(topic: &str) -> String {
    format!("{TOPICS}/{topic}/partitions")
}

/// Returns the path of a partition's state.
pub fn state(topic: &str, partition: i32) -> String {
    format!("{TOPICS}/{topic}/partitions/{partition}/state")
}

/// Returns the path of a topic's configs.
pub fn topic_config(name: &str) -> String {
    format!("{TOPIC_CONFIGS}/{name}")
}

/// Returns the topic whose configs are at `path`.
pub fn topic_of_config(path: &str) -> Option<&str> {
    path.strip_prefix(TOPIC_CONFIGS)?.strip_prefix('/')
}

/// Returns the path of a topic's deletion marker.
pub fn delete_marker(name: &str) -> String {
    format!("{DELETE_TOPICS}/{name}")
}

/// Returns the path of a node's report.
pub fn report(id: impl std::fmt::Display) -> String {
    format!("{REPORTS}/{id}")
}

/// Returns the path of the change with this sequence number.
pub fn change(sequence: i32) -> String {
    format!("{CHANGES}/{}", sequence.rem_euclid(CHANGES_MAX))
}
