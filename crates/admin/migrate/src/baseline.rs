//! The baseline that a node is verified against: its replicas when Kafka stopped.
//!
//! It has a line for each replica that the metadata assigns to the node, whether or not the scan found its log,
//! and it saves Kafka's checkpoints before Kastle overwrites them. `-` stands for an absent value.
//!
//! ```text
//! topic partition  end  segment position crc  epoch epoch-start  topic-id
//!     high-watermark recovery-point log-start  role  base:size,base:size,...
//! ```
//!
//! The lines of earlier releases end after the topic ID.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;
use std::path::Path;
use std::str::FromStr;

use disk::{Disk, read_file, write_atomically};
use metadata::Image;
use model::{NodeId, Offset, PartitionIndex, TopicId, TopicName, TopicPartition};

use crate::assigned::{AssignedReplica, LogState, assigned_replicas};
use crate::directories::{DirectoriesError, journal_dir};
use crate::inventory::{Checkpointed, INVENTORY_FILE, LastBatch};
use crate::migrating_node::MigratingNode;

/// A line has about 400 bytes and 25 more per segment, and a node has far fewer than a million of either.
const BYTES_MAX: u64 = 512 << 20;
const ABSENT: &str = "-";

/// The replicas of a node.
pub type Baseline = BTreeMap<TopicPartition, BaselineEntry>;

/// One replica when Kafka stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BaselineEntry {
    /// The log end offset.
    pub end: Offset,
    /// The last batch.
    pub last: Option<LastBatch>,
    /// The last leader epoch and its start offset.
    pub epoch: Option<(i32, i64)>,
    /// The topic ID, because another topic may reuse the name later.
    pub topic_id: Option<TopicId>,
    /// Kafka's checkpoint entries.
    pub checkpointed: Checkpointed,
    /// The replica's role.
    pub role: ReplicaRole,
    /// The size of each segment, by base offset.
    pub segments: BTreeMap<Offset, u64>,
}

/// The role of a replica when Kafka stopped, which decides how much of its log may be truncated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaRole {
    /// One of this many replicas that had all committed records.
    InSync(usize),
    /// A replica that was not in sync.
    Lagging,
    /// A replica whose log was reported as incomplete, and is replicated again.
    Lost,
}

/// Persists the baseline of `node` next to its journal.
pub fn write(disk: &dyn Disk, node: &MigratingNode, image: &Image) -> Result<(), DirectoriesError> {
    let replicas = assigned_replicas(node, image);
    let text: String = replicas.iter().map(|replica| format_line(node.directories.node, replica)).collect();
    let path = journal_dir(&node.old).join(INVENTORY_FILE);
    write_atomically(disk, &path, text.as_bytes()).map_err(|source| DirectoriesError::Write { path, source })
}

/// Reads the baseline in the log directory `dir`.
pub fn read(disk: &dyn Disk, dir: &Path) -> io::Result<Baseline> {
    let path = dir.join(INVENTORY_FILE);
    let text = String::from_utf8_lossy(&read_file(disk, &path, BYTES_MAX)?).into_owned();
    let parsed = (1..).zip(text.lines()).map(|(number, line)| {
        parse_line(line).ok_or_else(|| {
            let message = format!("{}:{number}: '{line}' is not a valid inventory entry", path.display());
            io::Error::new(io::ErrorKind::InvalidData, message)
        })
    });
    parsed.collect()
}

fn format_line(node: NodeId, replica: &AssignedReplica<'_>) -> String {
    let is_foreign = matches!(replica.state, LogState::Foreign(_));
    let log = replica.log.filter(|_| !is_foreign);
    let (last, epoch) = (log.and_then(|log| log.last), log.and_then(|log| log.epoch));
    let checkpointed = if is_foreign { Checkpointed::default() } else { replica.checkpointed };
    let role = match replica.state {
        LogState::Intact if replica.complete.contains(&node) => replica.complete.len().to_string(),
        LogState::Intact => "lagging".to_owned(),
        _ => "lost".to_owned(),
    };
    let segments = log.iter().flat_map(|log| &log.segments).map(|(base, size)| format!("{base}:{size}"));
    let words = [
        replica.partition.topic.to_string(),
        replica.partition.partition.to_string(),
        replica.end().to_string(),
        word(last.map(|last| last.segment)),
        word(last.map(|last| last.position)),
        word(last.map(|last| last.crc)),
        word(epoch.map(|(epoch, _)| epoch)),
        word(epoch.map(|(_, start)| start)),
        replica.topic.id.to_string(),
        word(checkpointed.high_watermark),
        word(checkpointed.recovery_point),
        word(checkpointed.start),
        role,
        word(Some(segments.collect::<Vec<_>>().join(",")).filter(|list| !list.is_empty())),
    ];
    words.join(" ") + "\n"
}

fn word(value: Option<impl Display>) -> String {
    value.map_or_else(|| ABSENT.to_owned(), |value| value.to_string())
}

fn parse_line(line: &str) -> Option<(TopicPartition, BaselineEntry)> {
    let words: Vec<&str> = line.split(' ').collect();
    let (&[topic, partition, end, segment, position, crc, epoch, epoch_start, id], rest) =
        words.split_first_chunk()?;
    let [high_watermark, recovery_point, start, role, segments] = match rest {
        [] => [ABSENT, ABSENT, ABSENT, "1", ABSENT],
        rest => rest.try_into().ok()?,
    };
    let last = match offset(segment)? {
        None => None,
        Some(segment) => {
            Some(LastBatch { segment, position: position.parse().ok()?, crc: crc.parse().ok()? })
        }
    };
    let parse_segment = |text: &str| {
        let (base, size) = text.split_once(':')?;
        Some((offset(base)??, size.parse().ok()?))
    };
    let entry = BaselineEntry {
        end: offset(end)??,
        last,
        epoch: optional(epoch)?.zip(optional(epoch_start)?),
        topic_id: optional(id)?,
        checkpointed: Checkpointed {
            high_watermark: offset(high_watermark)?,
            recovery_point: offset(recovery_point)?,
            start: offset(start)?,
        },
        role: match role {
            "lagging" => ReplicaRole::Lagging,
            "lost" => ReplicaRole::Lost,
            count => ReplicaRole::InSync(count.parse().ok()?),
        },
        segments: segments
            .split(',')
            .filter(|text| *text != ABSENT)
            .map(parse_segment)
            .collect::<Option<_>>()?,
    };
    let partition = PartitionIndex::from_wire(partition.parse().ok()?)?;
    Some((TopicPartition { topic: TopicName::new(topic).ok()?, partition }, entry))
}

/// Parses a value that may be absent. Returns `None` if it is invalid.
fn optional<T: FromStr>(text: &str) -> Option<Option<T>> {
    if text == ABSENT { Some(None) } else { text.parse().ok().map(Some) }
}

fn offset(text: &str) -> Option<Option<Offset>> {
    optional(text)?.map_or(Some(None), |number| Offset::from_wire(number).map(Some))
}
