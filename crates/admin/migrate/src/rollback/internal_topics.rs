//! Finds the records in `__consumer_offsets` and `__transaction_state` that an older Kafka cannot load.
//!
//! Kastle writes them only after a feature was raised. Kafka before 3.5 stops loading a partition at the first one
//! (KIP-915), and so loses all its groups or transactions. Later releases skip the record types that they do not know.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use disk::{Disk, OpenMode};
use model::{OFFSETS_TOPIC, Offset, TRANSACTIONS_TOPIC};
use record_schemas::offsets::Key;
use records::batch::{BatchRef, DECOMPRESSED_BYTES_MAX};
use zookeeper::{Finding, KafkaRelease};

use super::report::NodeFinding;

/// The bytes of a batch that its length field does not count: the base offset and that field.
const PREFIX_BYTES: usize = 12;
/// The first release that loads every record version that Kastle writes.
const TOLERANT: KafkaRelease = KafkaRelease::new(3, 5);

/// The result of scanning a node's partitions of the internal topics.
#[derive(Default)]
pub(super) struct InternalRecords {
    /// The partitions with a record that is too new, by topic.
    too_new: BTreeMap<&'static str, BTreeSet<i32>>,
    /// The existing groups of newer protocols, each with the first release that has its protocol.
    groups: BTreeMap<String, KafkaRelease>,
}

impl InternalRecords {
    /// Scans the log in `dir` if it belongs to an internal topic. Kafka itself wrote the records below `from`.
    pub fn scan(
        &mut self,
        disk: &dyn Disk,
        dir: &Path,
        (topic, partition): (&str, i32),
        from: Offset,
    ) -> io::Result<()> {
        let Some(topic) = [OFFSETS_TOPIC, TRANSACTIONS_TOPIC].into_iter().find(|name| *name == topic) else {
            return Ok(());
        };
        let names = disk.list(dir)?;
        let bases: Vec<i64> =
            names.iter().filter_map(|it| it.name.strip_suffix(".log")?.parse().ok()).collect();
        let first = bases.partition_point(|base| *base <= from.get()).saturating_sub(1);
        for base in &bases[first..] {
            for_each_record(disk, &dir.join(format!("{base:020}.log")), &mut |key, value| {
                if is_too_new(topic, key, value) {
                    self.too_new.entry(topic).or_default().insert(partition);
                    if topic == OFFSETS_TOPIC {
                        self.track_group(key, value.is_some());
                    }
                }
            })?;
        }
        Ok(())
    }

    pub fn findings(self) -> impl Iterator<Item = NodeFinding> {
        let blockers = self.too_new.into_iter().map(|(topic, partitions)| {
            let partitions: Vec<String> = partitions.iter().map(i32::to_string).collect();
            let (state, feature) = match topic {
                OFFSETS_TOPIC => ("committed offsets", "group.version"),
                _ => ("transactions", "transaction.version"),
            };
            let description = format!(
                "the partitions {} have records of a raised feature, such as {feature}; Kafka before {TOLERANT} cannot \
                 load them, and would lose their {state}",
                partitions.join(", ")
            );
            let remedy = format!("return to Kafka {TOLERANT} or later, and pass its version with --kafka-version");
            NodeFinding::before(TOLERANT, Finding::blocker(format!("topic {topic}"), description, remedy))
        });
        let warnings = self.groups.into_iter().map(|(subject, since)| {
            let remedy = if subject.starts_with("share") {
                "stop its consumers; their progress stays in __share_group_state for a later upgrade"
            } else {
                "set group.protocol=classic in its clients; its committed offsets are kept"
            };
            let description =
                format!("Kafka before {since} does not have its protocol, and ignores its members");
            NodeFinding::before(since, Finding::warning(subject, description, remedy))
        });
        blockers.chain(warnings)
    }

    fn track_group(&mut self, key: &[u8], exists: bool) {
        let (subject, since) = match Key::from_bytes(key) {
            Ok(Key::ConsumerGroupMetadata { group }) => {
                (format!("consumer group {group}"), KafkaRelease::new(4, 0))
            }
            Ok(Key::ShareGroupMetadata { group }) => {
                (format!("share group {group}"), KafkaRelease::new(4, 1))
            }
            Ok(Key::StreamsGroupMetadata { group }) => {
                (format!("streams group {group}"), KafkaRelease::new(4, 2))
            }
            _ => return,
        };
        if exists {
            self.groups.insert(subject, since);
        } else {
            self.groups.remove(&subject);
        }
    }
}

/// Whether the type of a record's key or the version of its value is above the highest one of Kafka 2.8.
fn is_too_new(topic: &str, key: &[u8], value: Option<&[u8]>) -> bool {
    let (type_max, version_max) = if topic == OFFSETS_TOPIC { (2, 3) } else { (0, 0) };
    let number = |bytes: &[u8]| bytes.first_chunk().map(|number| i16::from_be_bytes(*number));
    number(key) > Some(type_max) || value.and_then(number) > Some(version_max)
}

/// Calls `visit` with the key and value of each data record in a segment, up to a torn write. Invalid batches are left to
/// Kafka's recovery.
fn for_each_record(
    disk: &dyn Disk,
    path: &Path,
    visit: &mut impl FnMut(&[u8], Option<&[u8]>),
) -> io::Result<()> {
    let file = disk.open(path, OpenMode::Read)?;
    let (len, mut position, mut prefix, mut bytes) = (file.len()?, 0, [0; PREFIX_BYTES], Vec::new());
    while file.read_at(&mut prefix, position)? == PREFIX_BYTES {
        let size = PREFIX_BYTES + u32::from_be_bytes([prefix[8], prefix[9], prefix[10], prefix[11]]) as usize;
        if size == PREFIX_BYTES || size > DECOMPRESSED_BYTES_MAX || position + size as u64 > len {
            break;
        }
        bytes.resize(size, 0);
        file.read_at(&mut bytes, position)?;
        position += size as u64;
        let Some(batch) = BatchRef::parse(&bytes).ok().filter(|batch| !batch.header.is_control()) else {
            continue;
        };
        let Ok(records) = batch.records(DECOMPRESSED_BYTES_MAX) else { continue };
        records.iter().flatten().for_each(|record| visit(record.key.unwrap_or_default(), record.value));
    }
    Ok(())
}
