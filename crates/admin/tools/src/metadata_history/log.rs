//! Reads a metadata log page by page, from a node or from a directory, and replays it into events.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use client::history::NodeLog;
use client::{ClusterClient, Error};
use diagnosis::history::{Event, ResourceFilter};
use diagnosis::replay::{LogExtent, Replay};
use disk::RealDisk;
use model::ErrorCode;
use private_rpc::diagnosis::{MetadataFile, MetadataListing, MetadataPage};
use quorum::files;

use crate::failure::{CommandResult, Failure};
use crate::progress::Progress;

const ACTION: &str = "read the metadata log";

/// Receives an event, and decides whether to continue.
pub(crate) type OnEvent<'a> = &'a mut dyn FnMut(Event) -> CommandResult<ControlFlow<()>>;

/// One node's copy of the metadata log.
pub(crate) struct MetadataLog {
    source: Source,
    listing: MetadataListing,
    pub(crate) extent: LogExtent,
    /// The offset from which a directory does not show its records to be committed.
    pub(crate) uncommitted_from: Option<i64>,
}

enum Source {
    Directory(PathBuf),
    Node(Box<NodeLog>),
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
        Ok(Self::new(Source::Directory(dir), listing))
    }

    /// Opens the log of a running cluster. With `topic`, it has only the partitions of that topic.
    pub(crate) async fn of_cluster(cluster: &mut ClusterClient, topic: Option<&str>) -> CommandResult<Self> {
        let log = NodeLog::longest(cluster, topic).await.map_err(failure)?.ok_or_else(|| {
            Failure::rejected(format!(
                "cannot {ACTION}: Kafka and earlier releases of Kastle do not serve it to clients; run `kastle metadata \
                 history --log-dir DIR` on one of the nodes"
            ))
        })?;
        let listing = log.listing.clone();
        Ok(Self::new(Source::Node(Box::new(log)), listing))
    }

    fn new(source: Source, listing: MetadataListing) -> Self {
        Self { source, listing, extent: LogExtent::default(), uncommitted_from: None }
    }

    /// Completes "the metadata log ...".
    pub(crate) fn location(&self) -> String {
        match &self.source {
            Source::Directory(dir) => format!("in {}", dir.display()),
            Source::Node(log) => format!("of node {}", log.node_id),
        }
    }

    /// Returns the last segment of a directory, if a write to it was interrupted or is in progress.
    pub(crate) fn torn_file(&self) -> Option<&String> {
        self.extent.torn_file.as_ref().filter(|_| matches!(self.source, Source::Directory(_)))
    }

    pub(crate) fn check_intact(&self) -> CommandResult {
        if self.extent.damage.is_empty() {
            return Ok(());
        }
        let (location, damage) = (self.location(), self.extent.damage.join("; "));
        Err(Failure::rejected(format!(
            "cannot read all of the metadata log {location}: {damage}; read another node's copy"
        )))
    }

    /// Passes each event of the selected resources to `on_event`. Damage is recorded in the extent, and skipped.
    pub(crate) async fn replay(&mut self, filter: ResourceFilter, on_event: OnEvent<'_>) -> CommandResult {
        let mut replay = Replay::new(filter, &self.listing, matches!(self.source, Source::Directory(_)));
        let outcome = self.read_all(&mut replay, on_event).await;
        self.extent = replay.extent().clone();
        if let Source::Directory(dir) = &self.source {
            self.uncommitted_from = last_committed(dir).filter(|end| *end < self.extent.end_offset);
        }
        outcome
    }

    async fn read_all(&mut self, replay: &mut Replay, on_event: OnEvent<'_>) -> CommandResult {
        let files = self.listing.segments.iter().chain(replay.snapshot());
        let progress =
            Progress::bytes("reading the metadata log", files.map(|it| it.bytes.unsigned_abs()).sum());
        while let Some((file, position)) = replay.next_page(&self.listing) {
            let page = self.read(&file, position).await?;
            progress.advance(page.next_position.saturating_sub(position).unsigned_abs());
            let flow = replay.apply(&file, &page, |event| match on_event(event) {
                Ok(flow) => flow.map_break(Ok),
                Err(failure) => ControlFlow::Break(Err(failure)),
            });
            if let ControlFlow::Break(outcome) = flow {
                return outcome;
            }
        }
        Ok(())
    }

    async fn read(&mut self, file: &MetadataFile, position: i64) -> CommandResult<MetadataPage> {
        match &mut self.source {
            Source::Directory(dir) => files::read(&RealDisk, dir, file, position.unsigned_abs(), i64::MAX)
                .map_err(|error| {
                    let path = dir.join(file.name());
                    Failure::rejected(format!(
                        "cannot read {}: {error}; run as the node's user or group",
                        path.display()
                    ))
                }),
            Source::Node(log) => log.read(file, position).await.map_err(failure)?.ok_or_else(|| {
                Failure::rejected(format!("cannot {ACTION}: the node changed while it was read; retry"))
            }),
        }
    }
}

/// A node without a metadata log gives its own advice.
fn failure(error: Error) -> Failure {
    let unsupported = error.response().filter(|it| it.code == ErrorCode::UnsupportedVersion);
    match unsupported.and_then(|it| it.message.as_ref()) {
        Some(message) => Failure::rejected(format!("cannot {ACTION}: {message}")),
        None => error.into(),
    }
}

/// Returns the end of the records that a Kastle node knew to be committed, from the second line of its checkpoint.
fn last_committed(dir: &Path) -> Option<i64> {
    let bytes = disk::read_file(&RealDisk, &dir.join("last-committed"), 1 << 10).ok()?;
    std::str::from_utf8(&bytes).ok()?.lines().nth(1)?.parse().ok()
}
