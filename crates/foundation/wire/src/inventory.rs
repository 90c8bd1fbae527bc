//! Kastle's tagged fields in which a broker reports its logs to the controller. Kafka ignores them.
//!
//! ```text
//! BrokerRegistration     tags { is complete bool | (topic | partitions { i32 }) up to the field's end }
//!                        tags { previous broker epoch i64 | damaged logs, encoded as in the line above }
//!                        tags { (topic | topic id | logs { partition i32 | epoch i32 | end offset i64 }) up to the end }
//!                        tags { stopped uncleanly }
//! AssignReplicasToDirs   directories { topics { partitions { index | tags { has records } } } }
//! ```
//!
//! The metadata lists the replicas that a broker should have, but only its disks show which ones it has. An empty log
//! that replaces a missing one must not become leader, so the broker reports its logs before it creates any.

use bytes::{Buf, Bytes};
use model::{BrokerEpoch, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName, TopicPartition};

use crate::codec::{Format, Value};
use crate::messages::assign_replicas_to_dirs_request::PartitionData;
use crate::messages::{BrokerRegistrationRequest, StrBytes, WireUuid, from_wire_uuid, text, to_wire_uuid};

model::private_tags! {
    /// The logs that a broker found when it started.
    INVENTORY_LOGS: i32 = 0x4b49 in ["BrokerRegistrationRequest"];
    /// The broker's previous epoch, and its damaged logs.
    INVENTORY_DAMAGE: i32 = 0x4b4a in ["BrokerRegistrationRequest"];
    /// The ends of the broker's logs.
    INVENTORY_ENDS: i32 = 0x4b4b in ["BrokerRegistrationRequest"];
    /// Marks a start without the clean shutdown marker of a log directory.
    UNCLEAN_STOP: i32 = 19343 in ["BrokerRegistrationRequest"];
    /// Marks a log as non-empty.
    HAS_RECORDS: i32 = 0x4b49 in ["AssignReplicasToDirsRequest.PartitionData"];
}

/// The logs that a broker found when it started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inventory {
    logs: Bytes,
    damage: Option<Bytes>,
    ends: Option<Bytes>,
    is_unclean_stop: bool,
}

/// The end of one log of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReportedLogEnd {
    /// The partition.
    pub partition: PartitionIndex,
    /// The topic ID, which a log without records may lack.
    pub topic_id: Option<TopicId>,
    /// The epoch of the last record, or the latest epoch if no record is left.
    pub epoch: Option<LeaderEpoch>,
    /// The log end offset.
    pub offset: Offset,
}

/// Whether the broker could read all its log directories.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coverage {
    /// All directories were read. The broker recreates every log that the inventory does not list.
    Complete,
    /// Some directories could not be read and may hold more logs.
    Partial,
}

impl Inventory {
    /// Encodes `logs`. The result is smallest if they are sorted by topic.
    pub fn new(logs: &[&TopicPartition], coverage: Coverage) -> Self {
        Self {
            logs: write_logs(vec![u8::from(coverage == Coverage::Complete)], logs),
            damage: None,
            ends: None,
            is_unclean_stop: false,
        }
    }

    /// Reports that only the `damaged` logs lost records since the broker ran with `previous_epoch`. A broker has no
    /// such epoch after an unclean shutdown, or after a migration from ZooKeeper.
    ///
    /// The request's own `previous_broker_epoch` must stay unset, so that a controller that ignores this field
    /// assumes a loss in every log.
    pub fn with_damage(self, previous_epoch: Option<BrokerEpoch>, damaged: &[&TopicPartition]) -> Self {
        let previous_epoch = previous_epoch.map_or(-1, BrokerEpoch::get);
        Self { damage: Some(write_logs(previous_epoch.to_be_bytes().to_vec(), damaged)), ..self }
    }

    /// Reports the ends of the logs that could be opened. The result is smallest if they are sorted by topic.
    pub fn with_ends(self, ends: &[(&TopicName, ReportedLogEnd)]) -> Self {
        let mut field = Vec::new();
        for logs in ends.chunk_by(|one, other| (one.0, one.1.topic_id) == (other.0, other.1.topic_id)) {
            let (topic, id) =
                (text(logs[0].0.as_str()), to_wire_uuid(logs[0].1.topic_id.unwrap_or_default()));
            let mut packed = Vec::new();
            for (_, log) in logs {
                packed.extend(log.partition.get().to_be_bytes());
                packed.extend(log.epoch.map_or(-1, LeaderEpoch::get).to_be_bytes());
                packed.extend(log.offset.get().to_be_bytes());
            }
            (topic.write(&mut field, Format::TAGGED))
                .and_then(|()| id.write(&mut field, Format::TAGGED))
                .and_then(|()| Bytes::from(packed).write(&mut field, Format::TAGGED))
                .expect("names and lists are far below 4 GiB");
        }
        Self { ends: Some(field.into()), ..self }
    }

    /// Reports whether a log directory had no clean shutdown marker. It may then be a snapshot of the previous run.
    pub fn with_unclean_stop(self, is_unclean_stop: bool) -> Self {
        Self { is_unclean_stop, ..self }
    }

    /// Adds the inventory to `request`.
    pub fn add_to(&self, mut request: BrokerRegistrationRequest) -> BrokerRegistrationRequest {
        request.unknown_tagged_fields.insert(INVENTORY_LOGS, self.logs.clone());
        request.unknown_tagged_fields.extend(self.damage.clone().map(|field| (INVENTORY_DAMAGE, field)));
        request.unknown_tagged_fields.extend(self.ends.clone().map(|field| (INVENTORY_ENDS, field)));
        request.unknown_tagged_fields.extend(self.is_unclean_stop.then_some((UNCLEAN_STOP, Bytes::new())));
        request
    }
}

/// Calls `each` for every log in a registration's inventory. Returns `None` if the inventory is missing or invalid.
pub fn read(request: &BrokerRegistrationRequest, each: impl FnMut(&str, PartitionIndex)) -> Option<Coverage> {
    let mut field = request.unknown_tagged_fields.get(&INVENTORY_LOGS)?.clone();
    let is_complete = bool::read(&mut field, Format::TAGGED).ok()?;
    read_logs(field, each)?;
    Some(if is_complete { Coverage::Complete } else { Coverage::Partial })
}

/// Calls `each` for every log that a registration reports as damaged, and returns the broker's previous epoch. Returns
/// `None` if the report is missing or invalid, or has no epoch.
pub fn read_damage(
    request: &BrokerRegistrationRequest,
    each: impl FnMut(&str, PartitionIndex),
) -> Option<BrokerEpoch> {
    let mut field = request.unknown_tagged_fields.get(&INVENTORY_DAMAGE)?.clone();
    let epoch = i64::read(&mut field, Format::TAGGED).ok()?;
    read_logs(field, each)?;
    BrokerEpoch::from_wire(epoch)
}

/// Calls `each` for every log end that a registration reports. Returns `None` if the report is missing or invalid.
pub fn read_ends(
    request: &BrokerRegistrationRequest,
    mut each: impl FnMut(&str, ReportedLogEnd),
) -> Option<()> {
    let mut field = request.unknown_tagged_fields.get(&INVENTORY_ENDS)?.clone();
    while !field.is_empty() {
        let topic = StrBytes::read(&mut field, Format::TAGGED).ok()?;
        let id = from_wire_uuid(WireUuid::read(&mut field, Format::TAGGED).ok()?);
        let mut packed = Bytes::read(&mut field, Format::TAGGED).ok()?;
        while !packed.is_empty() {
            let partition = PartitionIndex::from_wire(packed.try_get_i32().ok()?)?;
            let epoch = LeaderEpoch::from_wire(packed.try_get_i32().ok()?);
            let offset = Offset::from_wire(packed.try_get_i64().ok()?)?;
            each(
                &topic,
                ReportedLogEnd { partition, topic_id: (!id.is_zero()).then_some(id), epoch, offset },
            );
        }
    }
    Some(())
}

/// Whether a registration reports a log directory without a clean shutdown marker.
pub fn is_unclean_stop(request: &BrokerRegistrationRequest) -> bool {
    request.unknown_tagged_fields.contains_key(&UNCLEAN_STOP)
}

fn write_logs(mut field: Vec<u8>, logs: &[&TopicPartition]) -> Bytes {
    for logs in logs.chunk_by(|one, other| one.topic == other.topic) {
        let partitions: Vec<i32> = logs.iter().map(|log| log.partition.get()).collect();
        let written = text(logs[0].topic.as_str()).write(&mut field, Format::TAGGED);
        written
            .and_then(|()| partitions.write(&mut field, Format::TAGGED))
            .expect("names and lists are far below 4 GiB");
    }
    field.into()
}

fn read_logs(mut field: Bytes, mut each: impl FnMut(&str, PartitionIndex)) -> Option<()> {
    while !field.is_empty() {
        let topic = StrBytes::read(&mut field, Format::TAGGED).ok()?;
        let partitions = Vec::<i32>::read(&mut field, Format::TAGGED).ok()?;
        partitions.into_iter().for_each(|index| each(&topic, PartitionIndex::new(index)));
    }
    Some(())
}

/// Marks the log of `replica` as non-empty. If it is in a new directory, it was therefore copied there.
pub fn with_records(mut replica: PartitionData) -> PartitionData {
    replica.unknown_tagged_fields.insert(HAS_RECORDS, Bytes::new());
    replica
}

/// Whether the broker marked the log of `replica` as non-empty.
pub fn has_records(replica: &PartitionData) -> bool {
    replica.unknown_tagged_fields.contains_key(&HAS_RECORDS)
}

#[cfg(test)]
mod tests {
    use model::{PartitionIndex, TopicName, TopicPartition};

    use super::{Coverage, Inventory, read};
    use crate::messages::BrokerRegistrationRequest;

    fn of(logs: &[(&str, i32)], coverage: Coverage) -> Inventory {
        let log = |&(topic, index): &(&str, i32)| TopicPartition {
            topic: TopicName::new(topic).expect("a name"),
            partition: PartitionIndex::new(index),
        };
        let logs: Vec<TopicPartition> = logs.iter().map(log).collect();
        Inventory::new(&logs.iter().collect::<Vec<_>>(), coverage)
    }

    fn round_trip(inventory: &Inventory) -> Option<String> {
        let mut logs = Vec::new();
        let request = inventory.add_to(BrokerRegistrationRequest::default());
        let coverage = read(&request, |topic, index| logs.push(format!("{topic}-{index}")))?;
        Some(format!("{coverage:?} {}", logs.join(" ")))
    }

    #[test]
    fn an_inventory_round_trips() {
        let three = of(&[("a", 0), ("a", 7), ("b", 1)], Coverage::Complete);
        assert_eq!(round_trip(&three).as_deref(), Some("Complete a-0 a-7 b-1"));
        assert_eq!(round_trip(&of(&[], Coverage::Partial)).as_deref(), Some("Partial "));
        assert_eq!(read(&BrokerRegistrationRequest::default(), |_, _| ()), None);
    }

    #[test]
    fn a_truncated_inventory_is_ignored() {
        let whole = of(&[("orders", 0), ("orders", 7)], Coverage::Complete).logs;
        for length in (0..whole.len()).filter(|&length| length != 1) {
            assert_eq!(
                round_trip(&Inventory {
                    logs: whole.slice(..length),
                    damage: None,
                    ends: None,
                    is_unclean_stop: false
                }),
                None,
                "{length} bytes"
            );
        }
    }
}
