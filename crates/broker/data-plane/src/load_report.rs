//! Reports this broker's disks, and the size and traffic of its replicas, for the controller's balancer.

use std::collections::{BTreeMap, BTreeSet};

use config::{Overrides, TopicConfig};
use private_rpc::diagnosis::{BrokerSetting, DirectoryLoad, LoadReport, ReplicaLoad};

use crate::DataPlane;
use crate::faults::may_lack_records;
use crate::partitions::plane::PlaneState;
use crate::partitions::traffic::TrafficCounter;
use crate::settings::layers;

impl DataPlane {
    /// Returns the current load. Fails if the space of an online directory is unknown. Blocks on the file system.
    pub fn load_report(&self) -> Result<LoadReport, String> {
        let plane = &self.plane;
        let online =
            Vec::from_iter((0..plane.dirs.all.len()).filter(|dir| !plane.dirs.failed.contains(*dir)));
        let directories = online.iter().map(|&dir| {
            directory(plane, dir)
                .map_err(|error| format!("cannot measure {}: {error}", plane.dirs.all[dir].0.display()))
        });
        let directories = directories.collect::<Result<_, _>>()?;
        let moves = BTreeMap::from_iter(plane.moves.all());
        let replicas = plane.partitions().into_iter().map(|partition| {
            let state = partition.peek();
            ReplicaLoad {
                topic_id: partition.key.0,
                partition: partition.key.1.get(),
                directory: online.iter().position(|dir| *dir == state.dir).map_or(-1, |at| at as i16),
                bytes: signed(state.log.as_ref().map_or(0, |log| log.size_bytes())),
                bytes_in: signed(partition.traffic.get(TrafficCounter::BytesIn)),
                bytes_out: signed(partition.traffic.get(TrafficCounter::BytesOut)),
                is_damaged: may_lack_records(&state),
                moved_bytes: moves.get(&partition.key).map_or(-1, |it| signed(it.bytes)),
                copy_error: state.incoming.as_ref().and_then(|it| it.error.clone()),
            }
        });
        let holds_deletions = plane.deletion_gate.as_ref().is_some_and(|gate| gate.is_closed());
        Ok(LoadReport {
            is_migrating: holds_deletions || plane.trash.context.is_migrating(),
            settings: settings(plane),
            directories,
            replicas: replicas.collect(),
        })
    }
}

/// Returns the effective defaults that decide which records this broker keeps, accepts and can read, and who reaches them.
fn settings(plane: &PlaneState) -> Vec<BrokerSetting> {
    let metadata = plane.options.published.get();
    let layers = layers(&metadata.image, plane.options.node, &plane.options.config.file);
    let topic = TopicConfig::resolve(&Overrides::new(), &layers);
    let policies = [(topic.cleanup.compact, "compact"), (topic.cleanup.delete, "delete")];
    let policy = Vec::from_iter(policies.iter().filter(|it| it.0).map(|it| it.1)).join(",");
    let has_remote_storage = plane.remote_logs.is_some() && plane.stalls.location_error().is_none();
    let endpoints = metadata.image.broker(plane.options.node).into_iter().flat_map(|it| &it.listeners);
    let listeners = BTreeSet::from_iter(endpoints.map(|it| it.name.as_str()));
    let authorizer = match &plane.options.config.security.authorizer {
        Some(it) if it.is_open_by_default => "enabled with allow.everyone.if.no.acl.found",
        Some(_) => "enabled",
        None => "disabled",
    };
    let numbers = [
        ("log.retention.ms", topic.retention.map(|it| it.as_millis() as u64)),
        ("log.retention.bytes", topic.retention_bytes),
        ("log.cleaner.delete.retention.ms", Some(topic.tombstone_retention.as_millis() as u64)),
        ("log.cleaner.min.compaction.lag.ms", Some(topic.compaction_lag_min.as_millis() as u64)),
        ("log.flush.interval.messages", Some(topic.flush_records)),
        ("message.max.bytes", Some(topic.batch_bytes_max.into())),
        ("min.insync.replicas", Some(topic.min_insync_replicas.into())),
        ("offsets.retention.minutes", layers.number("offsets.retention.minutes").map(i64::unsigned_abs)),
    ];
    let texts = [
        ("log.cleanup.policy", policy),
        ("log.message.timestamp.type", format!("{:?}", topic.timestamp_type)),
        ("the authorizer", authorizer.to_owned()),
        ("the set of listeners", Vec::from_iter(listeners).join(",")),
        ("the remote storage", if has_remote_storage { "usable" } else { "disabled or failing" }.to_owned()),
    ];
    let numbers = numbers.map(|(name, value)| (name, value.map_or(-1, signed).to_string()));
    numbers
        .into_iter()
        .chain(texts)
        .map(|(name, value)| BrokerSetting { name: name.to_owned(), value })
        .collect()
}

fn directory(plane: &PlaneState, dir: usize) -> std::io::Result<DirectoryLoad> {
    let (disk, (path, id)) = (plane.dirs.disk.as_ref(), &plane.dirs.all[dir]);
    let device = disk.device_id(path);
    let is_same_disk = |&other: &usize| {
        device.is_some()
            && !plane.dirs.failed.contains(other)
            && disk.device_id(&plane.dirs.all[other].0) == device
    };
    Ok(DirectoryLoad {
        id: *id,
        path: path.display().to_string(),
        disk: (0..dir).find(is_same_disk).unwrap_or(dir) as i32,
        is_cordoned: plane.dirs.space.is_cordoned(dir),
        total_bytes: signed(disk.total_bytes(path)?),
        free_bytes: signed(disk.free_bytes(path)?),
        reserve_bytes: plane.dirs.space.reserve(dir),
        trash_bytes: signed(plane.trash.dirs[dir].entries(|it| !it.is_held).iter().map(|it| it.bytes).sum()),
        deleted_bytes: signed(plane.dirs.pending_deletes.bytes_in(disk, path)),
    })
}

fn signed(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}
