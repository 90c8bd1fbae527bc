//! The position from which a scan continues: one offset per partition, between two records.
//!
//! ```text
//! TOPIC_ID.PARTITION_COUNT.PARTITION:OFFSET,PARTITION:OFFSET,...
//! ```
//!
//! The topic id shows that a topic was recreated, and the count shows which partitions were added since. A partition
//! whose leader was unavailable has no entry, and starts where the query says.

use std::collections::BTreeMap;

use client::fetch::TopicReader;

/// A parsed cursor.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Cursor {
    pub topic_id: u128,
    partition_count: i32,
    offsets: BTreeMap<i32, i64>,
}

impl Cursor {
    /// Returns the text of a cursor with these offsets.
    pub fn text(reader: &TopicReader, offsets: &BTreeMap<i32, i64>) -> String {
        let entries: Vec<String> =
            offsets.iter().map(|(partition, offset)| format!("{partition}:{offset}")).collect();
        format!("{:x}.{}.{}", reader.id.as_u128(), reader.initial_count, entries.join(","))
    }

    pub fn parse(text: &str) -> Option<Self> {
        let (topic_id, rest) = text.split_once('.')?;
        let (partition_count, entries) = rest.split_once('.')?;
        let offsets = entries.split_terminator(',').map(|entry| {
            let (partition, offset) = entry.split_once(':')?;
            Some((partition.parse().ok()?, offset.parse().ok().filter(|offset| *offset >= 0)?))
        });
        Some(Self {
            topic_id: u128::from_str_radix(topic_id, 16).ok()?,
            partition_count: partition_count.parse().ok()?,
            offsets: offsets.collect::<Option<_>>()?,
        })
    }

    /// Returns the position in a partition. All records of a partition that was added since are newer.
    pub fn offset(&self, partition: i32) -> Option<i64> {
        self.offsets.get(&partition).copied().or((partition >= self.partition_count).then_some(0))
    }
}
