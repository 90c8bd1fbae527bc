//! What a broker tells the controller of its logs, in tagged fields that Kafka skips.
//!
//! ```text
//! BrokerRegistration     tags { is complete bool | (topic | partitions { i32 }) up to the field's end }
//! AssignReplicasToDirs   directories { topics { partitions { index | tags { has records } } } }
//! ```
//!
//! The metadata says which replicas a broker should have, and only its disks which ones it has. An empty log that is made
//! in the place of a missing one must not lead, so the controller hears of it with the registration: before it is made.

use bytes::Bytes;
use model::{PartitionIndex, TopicPartition};

use crate::compact::Value;
use crate::messages::assign_replicas_to_dirs_request::PartitionData;
use crate::messages::{BrokerRegistrationRequest, StrBytes, text};

/// Kafka's own tags are counted from 0.
const TAG: i32 = 0x4b49;

/// The logs that a broker found when it started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inventory(Bytes);

/// How much of its disks a broker saw.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coverage {
    /// Every log directory: what it does not name it makes anew.
    Complete,
    /// Some could not be read, and may hold more.
    Partial,
}

impl Inventory {
    /// Of these logs. Those of a topic take least room where they follow one another.
    pub fn new(logs: &[&TopicPartition], coverage: Coverage) -> Self {
        let mut field = vec![u8::from(coverage == Coverage::Complete)];
        for logs in logs.chunk_by(|one, other| one.topic == other.topic) {
            let partitions: Vec<i32> = logs.iter().map(|log| log.partition.get()).collect();
            let written = text(logs[0].topic.as_str()).write(&mut field, 0);
            written
                .and_then(|()| partitions.write(&mut field, 0))
                .expect("names and lists are far below 4 GiB");
        }
        Self(field.into())
    }

    /// `request` with it.
    pub fn told_in(&self, mut request: BrokerRegistrationRequest) -> BrokerRegistrationRequest {
        request.unknown_tagged_fields.insert(TAG, self.0.clone());
        request
    }
}

/// Goes over the logs that a registration names. `None` where it has no inventory, or none that can be read to its end.
pub fn read(
    request: &BrokerRegistrationRequest,
    mut each: impl FnMut(&str, PartitionIndex),
) -> Option<Coverage> {
    let mut field = request.unknown_tagged_fields.get(&TAG)?.clone();
    let is_complete = bool::read(&mut field, 0).ok()?;
    while !field.is_empty() {
        let topic = StrBytes::read(&mut field, 0).ok()?;
        let partitions = Vec::<i32>::read(&mut field, 0).ok()?;
        partitions.into_iter().for_each(|index| each(&topic, PartitionIndex::new(index)));
    }
    Some(if is_complete { Coverage::Complete } else { Coverage::Partial })
}

/// `replica`, whose log is not empty: where it lies in a new directory, it was copied there.
pub fn with_records(mut replica: PartitionData) -> PartitionData {
    replica.unknown_tagged_fields.insert(TAG, Bytes::new());
    replica
}

/// Whether its broker says so.
pub fn has_records(replica: &PartitionData) -> bool {
    replica.unknown_tagged_fields.contains_key(&TAG)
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

    fn told(inventory: &Inventory) -> Option<String> {
        let mut logs = Vec::new();
        let request = inventory.told_in(BrokerRegistrationRequest::default());
        let coverage = read(&request, |topic, index| logs.push(format!("{topic}-{index}")))?;
        Some(format!("{coverage:?} {}", logs.join(" ")))
    }

    #[test]
    fn an_inventory_is_read_as_it_was_written() {
        let three = of(&[("a", 0), ("a", 7), ("b", 1)], Coverage::Complete);
        assert_eq!(told(&three).as_deref(), Some("Complete a-0 a-7 b-1"));
        assert_eq!(told(&of(&[], Coverage::Partial)).as_deref(), Some("Partial "));
        assert_eq!(read(&BrokerRegistrationRequest::default(), |_, _| ()), None);
    }

    #[test]
    fn one_that_ends_within_a_topic_counts_as_none() {
        let Inventory(whole) = of(&[("orders", 0), ("orders", 7)], Coverage::Complete);
        for length in (0..whole.len()).filter(|&length| length != 1) {
            assert_eq!(told(&Inventory(whole.slice(..length))), None, "{length} bytes");
        }
    }
}
