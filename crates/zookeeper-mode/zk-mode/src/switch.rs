//! The decisions of the switch, which moves the metadata from ZooKeeper into the quorum.
//!
//! ```text
//! requested --check, freeze--> preparing --all reports agree--> switched
//!     |                            |
//!     +----------> aborted <-------+ any node, on a failure or a timeout
//! ```
//!
//! Every transition is a write that is conditional on the version of `/kastle/switch`, so an attempt has one outcome.
//! While it is preparing, the fence fails every other write, and each voter builds the same image from ZooKeeper.
//! In a dry run, each node prepares without a fence, discards the result, and reports whether it would abort.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use metadata::{DIRECTORY_UNASSIGNED, Image, MetadataDelta};
use model::{NodeId, Offset, TopicName};
use record_schemas::metadata::{MetadataRecord, ProducerIdsRecord};

use crate::mirror::{METADATA_VERSION, Mirror};
use crate::znodes::kastle::{Plan, Report, Switch, SwitchBroker};

/// The distance from the zxid of the freeze to the quorum's first offset. The controller compares broker epochs, which
/// are earlier zxids, with offsets. A node's position on ZooKeeper starts at its broker epoch and grows by one with each
/// update, and must not go back.
const FIRST_OFFSET_MARGIN: i64 = 1 << 32;
/// The time after which any node aborts an attempt in a small cluster. Leaders and ISRs cannot change meanwhile.
const ATTEMPT_TIMEOUT_MIN: Duration = Duration::from_secs(30);
/// The additional time for each partition, whose state every voter reads again.
const TIMEOUT_PER_PARTITION: Duration = Duration::from_millis(1);
/// The limit on that timeout, which is below the time for which `kastle migrate switch` waits.
const ATTEMPT_TIMEOUT_MAX: Duration = Duration::from_secs(240);

/// The result of comparing the reports of an attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// These nodes have not reported yet.
    Waiting(Vec<NodeId>),
    /// All nodes are prepared.
    Commit,
    /// The attempt must be aborted, for this reason.
    Abort(String),
}

/// Returns the first offset for a freeze that follows this zxid.
pub fn first_offset(zxid: i64) -> i64 {
    zxid + FIRST_OFFSET_MARGIN
}

/// Returns the time within which all nodes must report.
pub fn attempt_timeout(partitions: usize) -> Duration {
    let extra = TIMEOUT_PER_PARTITION * u32::try_from(partitions).unwrap_or(u32::MAX);
    (ATTEMPT_TIMEOUT_MIN + extra).min(ATTEMPT_TIMEOUT_MAX)
}

/// Returns the reason against a switch while Kafka brokers are registered.
pub fn check_no_kafka(mirror: &Mirror) -> Result<(), String> {
    fail_if_any(mirror.kafka_brokers(), |ids| {
        format!("these brokers still run Kafka: {ids}; replace each with `kastle migrate join`")
    })
}

/// Checks that every broker was started with the voters in this version of `/kastle/plan`. Brokers with different
/// voters could form two quorums.
pub fn check_plan_version(mirror: &Mirror, version: i32) -> Result<(), String> {
    let processes =
        mirror.brokers().iter().filter_map(|(id, it)| Some((id, it.registration.kastle.as_ref()?)));
    let outdated = processes.filter(|(_, process)| process.plan_version.unwrap_or(0) != version);
    fail_if_any(outdated.map(|(id, _)| id), outdated_voters)
}

/// Returns the reason against a switch while the brokers `ids` run with other voters than the planned ones.
pub fn outdated_voters(ids: &str) -> String {
    format!(
        "these brokers were not started with the current voters: {ids}; on one at a time, run `kastle migrate voters` \
         and restart Kastle"
    )
}

/// Checks that no topic is marked for deletion.
pub fn check_no_deletions(mirror: &Mirror) -> Result<(), String> {
    fail_if_any(mirror.markers().iter(), |names| {
        format!("these topics were marked for deletion during the switch: {names}; switch again")
    })
}

/// Checks that the cluster can be switched, and returns the brokers that take part. Topics that are marked for
/// deletion are ignored, because the switch deletes them first.
pub fn check(mirror: &mut Mirror, plan: &Plan) -> Result<Vec<SwitchBroker>, String> {
    check_no_kafka(mirror)?;
    let mut needed = mirror.retained_replica_brokers();
    needed.extend(plan.voters.iter().map(|voter| NodeId::new(voter.id)));
    needed.extend(mirror.brokers().keys());
    fail_if_any(needed.into_iter().filter(|id| !mirror.is_active(*id)), |ids| {
        format!(
            "these brokers are voters or have replicas, but are not running: {ids}; start them as Kastle nodes, or \
             remove them with `kastle brokers drain` and `kastle migrate voters`"
        )
    })?;
    let incomplete = mirror.incomplete_topics();
    let is_retained = |name: &&TopicName| !mirror.markers().contains(name.as_str());
    fail_if_any(incomplete.iter().filter(is_retained), |names| {
        format!(
            "these topics lack their ID or the state of a partition: {names}; wait until they have leaders"
        )
    })?;
    let has_other_id = mirror.topics.iter().filter(|(_, topic)| topic.id != topic.stored_id);
    fail_if_any(has_other_id.map(|(name, _)| name).filter(is_retained), |names| {
        format!(
            "the ID of these topics was changed in ZooKeeper: {names}; restore it from their partition.metadata"
        )
    })?;
    if let Some(problem) = mirror.entities().values().find_map(|entity| entity.problem.clone()) {
        return Err(problem);
    }
    let brokers = mirror.brokers().iter();
    Ok(brokers.map(|(id, broker)| SwitchBroker { id: id.get(), epoch: broker.epoch.get() }).collect())
}

/// Checks that the registrations are still those of the attempt.
pub fn check_brokers(mirror: &Mirror, switch: &Switch) -> Result<(), String> {
    let now: BTreeSet<(i32, i64)> =
        mirror.brokers().iter().map(|(id, it)| (id.get(), it.epoch.get())).collect();
    let then: BTreeSet<(i32, i64)> = switch.brokers.iter().map(|it| (it.id, it.epoch)).collect();
    let changed: BTreeSet<i32> = now.symmetric_difference(&then).map(|(id, _)| *id).collect();
    fail_if_any(changed.into_iter(), |ids| {
        format!(
            "these brokers started or stopped during the switch: {ids}; switch again when all are running"
        )
    })
}

/// Builds the quorum's initial image. Leaders, ISRs, epochs and registrations are those of `image`.
pub fn initial_image(image: &Image, next_producer_id: i64) -> Result<Image, String> {
    let mut records = image.to_records();
    // A broker with several log directories reports where each replica is once the quorum runs.
    let directory = |id: &i32| match image.broker(NodeId::new(*id)).map(|broker| &broker.log_dirs[..]) {
        Some([only]) => *only,
        _ => DIRECTORY_UNASSIGNED,
    };
    for record in &mut records {
        if let MetadataRecord::Partition(partition) = record {
            partition.directories = partition.replicas.iter().map(directory).collect();
        }
    }
    records.push(ProducerIdsRecord { broker_id: -1, broker_epoch: -1, next_producer_id }.into());
    replay(records.into_iter().map(Ok))
}

/// Compares the reports of an attempt, by node.
pub fn verdict(switch: &Switch, plan: &Plan, reports: &BTreeMap<i32, Report>) -> Verdict {
    let report = |id: i32| reports.get(&id).filter(|report| report.attempt == switch.attempt);
    let missing = switch.brokers.iter().filter(|broker| report(broker.id).is_none());
    let missing: Vec<NodeId> = missing.map(|broker| NodeId::new(broker.id)).collect();
    if !missing.is_empty() {
        return Verdict::Waiting(missing);
    }
    let digests: BTreeSet<Option<&String>> =
        plan.voters.iter().map(|voter| report(voter.id)?.digest.as_ref()).collect();
    match digests.first() {
        Some(Some(_)) if digests.len() == 1 => Verdict::Commit,
        _ => Verdict::Abort(
            "the voters read different metadata from ZooKeeper; stop all tools that write to ZooKeeper, and switch again"
                .to_owned(),
        ),
    }
}

/// Encodes the content of the staged file: the first offset, the digest, and each record with its length.
pub fn encode_staged(image: &Image, digest: u128, first_offset: i64) -> Result<Vec<u8>, String> {
    let mut bytes = [&first_offset.to_be_bytes()[..], &digest.to_be_bytes()].concat();
    let mut value = Vec::new();
    for record in image.to_records() {
        value.clear();
        record.to_value(METADATA_VERSION, &mut value).map_err(|error| error.to_string())?;
        bytes.extend_from_slice(&(value.len() as u32).to_be_bytes());
        bytes.extend_from_slice(&value);
    }
    Ok(bytes)
}

/// Decodes the staged file of the attempt with this first offset.
pub fn decode_staged(bytes: &[u8], first_offset: i64) -> Result<Image, String> {
    let truncated = || "it is truncated".to_owned();
    let (offset, rest) = bytes.split_first_chunk().ok_or_else(truncated)?;
    let (digest, mut rest) = rest.split_first_chunk().ok_or_else(truncated)?;
    if i64::from_be_bytes(*offset) != first_offset {
        return Err("it belongs to another attempt".to_owned());
    }
    let image = replay(std::iter::from_fn(|| {
        let (length, after) = rest.split_first_chunk()?;
        let (value, after) = after.split_at_checked(u32::from_be_bytes(*length) as usize)?;
        rest = after;
        Some(MetadataRecord::from_value(value).map_err(|error| error.to_string()))
    }))?;
    if image.digest() == u128::from_be_bytes(*digest) { Ok(image) } else { Err("it is corrupt".to_owned()) }
}

fn replay(records: impl Iterator<Item = Result<MetadataRecord, String>>) -> Result<Image, String> {
    let (mut image, mut changes) = (Image::default(), MetadataDelta::default());
    for record in records {
        image.replay(Offset::ZERO, &record?, &mut changes).map_err(|error| error.to_string())?;
    }
    Ok(image)
}

/// Fails if there are items, with a message that names the first few.
fn fail_if_any<T: ToString>(
    mut items: impl Iterator<Item = T>,
    message: impl FnOnce(&str) -> String,
) -> Result<(), String> {
    const NAMED_MAX: usize = 10;
    let named: Vec<String> = items.by_ref().take(NAMED_MAX).map(|item| item.to_string()).collect();
    match (named.is_empty(), items.count()) {
        (true, _) => Ok(()),
        (false, 0) => Err(message(&named.join(", "))),
        (false, more) => Err(message(&format!("{} and {more} more", named.join(", ")))),
    }
}
