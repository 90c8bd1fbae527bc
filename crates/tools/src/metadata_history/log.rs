//! Reads a metadata log page by page, from a node or from a directory, and replays it into events.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::time::Duration;

use diagnosis::history::{Event, History, ReadPlan, ResourceFilter};
use disk::RealDisk;
use futures_util::future::join_all;
use model::ErrorCode;
use private_rpc::diagnosis::{
    DiagnosisRequest, DiagnosisResponse, MetadataFile, MetadataListing, MetadataPage, operation,
};
use quorum::files;
use record_schemas::control::ControlRecord;

use crate::failure::{CommandResult, Failure};
use crate::legacy::response_error;
use crate::legacy::within;
use crate::progress::Progress;
use client::ClusterClient;

/// The time for which a node may be silent before another one is used.
const NODE_TIMEOUT: Duration = Duration::from_secs(15);
/// The wait for the other brokers' logs, when the bootstrap server's would do.
const ALTERNATIVE_TIMEOUT: Duration = Duration::from_secs(3);
const ACTION: &str = "read the metadata log";

/// Receives an event, and decides whether to continue.
pub(crate) type OnEvent<'a> = &'a mut dyn FnMut(Event) -> CommandResult<ControlFlow<()>>;

/// One node's copy of the metadata log.
pub(crate) struct MetadataLog {
    source: Source,
    listing: MetadataListing,
    extent: LogExtent,
}

enum Source {
    Directory(PathBuf),
    /// A client for one node, and the topic to which the node limits the log, or an empty string.
    Node(Box<ClusterClient>, String),
}

/// The part of the history that a log holds, as far as it has been read.
#[derive(Default)]
pub(crate) struct LogExtent {
    /// Completes "the metadata log ...".
    pub(crate) source: String,
    pub(crate) start_offset: i64,
    /// The time of the first record.
    pub(crate) start_time: Option<i64>,
    /// The offset after the last record that was read.
    pub(crate) end_offset: i64,
    pub(crate) hidden_records: u64,
    pub(crate) unreadable_records: u64,
    /// The offset from which a directory does not show its records to be committed.
    pub(crate) uncommitted_from: Option<i64>,
    /// The last segment of a directory, if a write to it was interrupted or is in progress.
    pub(crate) torn_file: Option<String>,
    /// The corrupt and missing parts.
    pub(crate) damage: Vec<String>,
}

impl LogExtent {
    /// Whether every retained record was seen.
    pub(crate) fn is_complete(&self) -> bool {
        self.damage.is_empty() && self.hidden_records == 0 && self.unreadable_records == 0
    }

    pub(crate) fn check_intact(&self) -> CommandResult {
        if self.damage.is_empty() {
            return Ok(());
        }
        let damage = self.damage.join("; ");
        Err(Failure::rejected(format!(
            "cannot read all of the metadata log {}: {damage}; read another node's copy",
            self.source
        )))
    }
}

impl MetadataLog {
    /// Opens the log in a node's `metadata.log.dir`, or in its `__cluster_metadata-0`.
    pub(crate) fn in_directory(dir: &Path) -> CommandResult<Self> {
        let dir =
            Some(files::directory(dir)).filter(|nested| nested.is_dir()).unwrap_or_else(|| dir.to_owned());
        let fail = |cause: String| {
            Failure::rejected(format!(
                "cannot {ACTION} in {}: {cause}; give --log-dir the node's metadata.log.dir or the first of its \
                 log.dirs, and run as a user who can read it",
                dir.display()
            ))
        };
        // The segments of an ordinary partition have the same names.
        let name = dir.file_name().unwrap_or_default().to_string_lossy();
        let has_index = name.rsplit_once('-').is_some_and(|(_, index)| index.parse::<u32>().is_ok());
        let listing = files::list(&RealDisk, &dir, i64::MAX).map_err(|error| fail(error.to_string()))?;
        if has_index
            && !name.starts_with(model::METADATA_TOPIC)
            && listing.snapshots.is_empty()
            && !dir.join("quorum-state").exists()
            && !listing.segments.is_empty()
        {
            return Err(fail("it is the directory of a topic's partition".to_owned()));
        }
        if listing.segments.is_empty() && listing.snapshots.iter().all(|file| file.offset == 0) {
            return Err(fail("it has no metadata log".to_owned()));
        }
        let extent = LogExtent { source: format!("in {}", dir.display()), ..LogExtent::default() };
        Ok(Self { source: Source::Directory(dir), listing, extent })
    }

    /// Opens the bootstrap server's log, or another broker's if that reaches further back. With `topic`, the log has
    /// only the partitions of that topic, and Describe on it is enough.
    pub(crate) async fn of_cluster(cluster: &mut ClusterClient, topic: Option<&str>) -> CommandResult<Self> {
        let (bootstrap, topic) = (cluster.find_responsive(NODE_TIMEOUT).await?, topic.unwrap_or_default());
        let mut best =
            within(NODE_TIMEOUT, Self::of_node(cluster.for_node(bootstrap.clone()), topic)).await?;
        if best.as_ref().is_none_or(|log| log.start_offset() > 0) {
            let timeout = if best.is_some() { ALTERNATIVE_TIMEOUT } else { NODE_TIMEOUT };
            // A controller listener does not list the brokers.
            let metadata = within(timeout, cluster.for_node(bootstrap).metadata(Some(&[]), false)).await;
            let others = metadata.iter().flat_map(|metadata| &metadata.brokers).map(|broker| {
                let client =
                    cluster.for_node((broker.host.to_string(), u16::try_from(broker.port).unwrap_or(0)));
                within(timeout, Self::of_node(client, topic))
            });
            for other in join_all(others).await.into_iter().flatten().flatten() {
                let is_better = |best: &Self| {
                    other.start_offset() < best.start_offset()
                        && other.listing.end_offset >= best.listing.end_offset
                };
                if best.as_ref().is_none_or(is_better) {
                    best = Some(other);
                }
            }
        }
        best.ok_or_else(|| {
            Failure::rejected(format!(
                "cannot {ACTION}: Kafka and earlier releases of Kastle do not serve it to clients; run `kastle metadata \
                 history --log-dir DIR` on one of the nodes"
            ))
        })
    }

    /// Returns `None` if the node does not serve its log.
    async fn of_node(mut client: ClusterClient, topic: &str) -> CommandResult<Option<Self>> {
        let request =
            DiagnosisRequest { topic: topic.to_owned(), ..DiagnosisRequest::new(operation::LIST_LOG) };
        let Some(response) = client.diagnose(&request).await?.response else { return Ok(None) };
        check(&response)?;
        let extent = LogExtent { source: format!("of node {}", response.node_id), ..LogExtent::default() };
        Ok(response.listing.map(|listing| Self {
            source: Source::Node(Box::new(client), topic.to_owned()),
            listing,
            extent,
        }))
    }

    pub(crate) fn extent(&self) -> &LogExtent {
        &self.extent
    }

    /// Passes each event of the selected resources to `on_event`. Damage is recorded in the extent, and skipped.
    pub(crate) async fn replay(&mut self, filter: ResourceFilter, on_event: OnEvent<'_>) -> CommandResult {
        let plan = ReadPlan::new(&self.listing);
        (self.extent.start_offset, self.extent.end_offset) = (plan.start_offset, plan.start_offset);
        let segments = self.listing.segments.clone();
        let bytes = segments.iter().chain(&plan.snapshot).map(|file| file.bytes.unsigned_abs()).sum();
        let progress = Progress::bytes("reading the metadata log", bytes);
        let mut history = History::new(filter.clone(), &plan);
        if let Some(snapshot) = &plan.snapshot
            && let Err(damage) = self.load_snapshot(snapshot, &mut history, &progress).await?
        {
            self.extent.damage.push(format!("{} is corrupt: {damage}", snapshot.name()));
            history = History::new(filter, &ReadPlan { snapshot: None, ..plan });
        }
        for segment in &segments {
            if self.replay_segment(segment, &mut history, &progress, on_event).await?.is_break() {
                break;
            }
        }
        self.extent.unreadable_records = history.unreadable_records();
        if let Source::Directory(dir) = &self.source {
            self.extent.uncommitted_from = last_committed(dir).filter(|end| *end < self.extent.end_offset);
        }
        Ok(())
    }

    fn start_offset(&self) -> i64 {
        ReadPlan::new(&self.listing).start_offset
    }

    /// The inner error says why the snapshot is corrupt.
    async fn load_snapshot(
        &mut self,
        file: &MetadataFile,
        history: &mut History,
        progress: &Progress,
    ) -> CommandResult<Result<(), String>> {
        // A node has validated its snapshots, and may not pass on their control records.
        let (mut position, mut has_footer) = (0, matches!(self.source, Source::Node(..)));
        loop {
            let page = self.read(file, position, progress).await?;
            for batch in &page.batches {
                history.load_snapshot(batch);
                let mut controls = batch.records.iter().filter(|record| !record.key.is_empty());
                has_footer |= controls.any(|it| {
                    matches!(
                        ControlRecord::from_key_value(&it.key, &it.value),
                        Ok(ControlRecord::SnapshotFooter(_))
                    )
                });
            }
            position = page.next_position;
            match (page.is_last, page.corruption.is_empty()) {
                (false, _) => {}
                (true, false) => return Ok(Err(page.corruption)),
                (true, true) => {
                    return Ok(if has_footer { Ok(()) } else { Err("it has no footer".to_owned()) });
                }
            }
        }
    }

    async fn replay_segment(
        &mut self,
        file: &MetadataFile,
        history: &mut History,
        progress: &Progress,
        on_event: OnEvent<'_>,
    ) -> CommandResult<ControlFlow<()>> {
        let (mut position, mut events) = (0, Vec::new());
        loop {
            let page = self.read(file, position, progress).await?;
            let extent = &mut self.extent;
            if page.first_offset >= 0 {
                if page.first_offset != extent.end_offset {
                    let expected = extent.end_offset;
                    extent.damage.push(format!(
                        "the records from offset {expected} up to {} are missing",
                        page.first_offset
                    ));
                    history.skip_to(page.first_offset);
                }
                extent.end_offset = page.next_offset;
            }
            extent.hidden_records += u64::from(page.hidden_records.unsigned_abs());
            for batch in &page.batches {
                extent.start_time = extent.start_time.or(Some(batch.timestamp).filter(|time| *time > 0));
                history.replay(batch, &mut events);
                for event in events.drain(..) {
                    if on_event(event)?.is_break() {
                        return Ok(ControlFlow::Break(()));
                    }
                }
            }
            position = page.next_position;
            if !page.corruption.is_empty() {
                extent.damage.push(format!(
                    "{} is corrupt at byte {position}: {}",
                    file.name(),
                    page.corruption
                ));
            } else if page.is_torn && matches!(self.source, Source::Directory(_)) {
                extent.torn_file = Some(file.name());
            }
            if page.is_last {
                return Ok(ControlFlow::Continue(()));
            }
        }
    }

    async fn read(
        &mut self,
        file: &MetadataFile,
        position: i64,
        progress: &Progress,
    ) -> CommandResult<MetadataPage> {
        let page = match &mut self.source {
            Source::Directory(dir) => files::read(&RealDisk, dir, file, position.unsigned_abs(), i64::MAX)
                .map_err(|error| {
                    let path = dir.join(file.name());
                    Failure::rejected(format!(
                        "cannot read {}: {error}; run as the node's user or group",
                        path.display()
                    ))
                })?,
            Source::Node(client, topic) => {
                let request = DiagnosisRequest {
                    topic: topic.clone(),
                    file: file.clone(),
                    position,
                    ..DiagnosisRequest::new(operation::READ_LOG)
                };
                let response = client.diagnose(&request).await?.response.unwrap_or_default();
                check(&response)?;
                // Positions differ between nodes, and a load balancer may lead to another one after a reconnect.
                let is_same_node = self.extent.source == format!("of node {}", response.node_id);
                let page = response
                    .page
                    .filter(|page| is_same_node && (page.is_last || page.next_position > position));
                page.ok_or_else(|| {
                    Failure::rejected(format!("cannot {ACTION}: the node changed while it was read; retry"))
                })?
            }
        };
        progress.advance(page.next_position.saturating_sub(position).unsigned_abs());
        Ok(page)
    }
}

fn check(response: &DiagnosisResponse) -> CommandResult {
    match ErrorCode::from_code(response.error_code) {
        ErrorCode::None => Ok(()),
        ErrorCode::UnsupportedVersion => {
            Err(Failure::rejected(format!("cannot {ACTION}: {}", response.error_message)))
        }
        code => Err(response_error(ACTION, code, Some(&response.error_message))),
    }
}

/// Returns the end of the records that a Kastle node knew to be committed, from the second line of its checkpoint.
fn last_committed(dir: &Path) -> Option<i64> {
    let bytes = disk::read_file(&RealDisk, &dir.join("last-committed"), 1 << 10).ok()?;
    std::str::from_utf8(&bytes).ok()?.lines().nth(1)?.parse().ok()
}
