//! Follows a node's metadata log as one user, and reads only what was appended since that user's last request.
//!
//! The node filters the log by the user's ACLs. So every request is authorized again, a cache belongs to one principal
//! and address, and it is rebuilt after any ACL change. A request may be canceled between any two pages.

use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use client::ClusterClient;
use diagnosis::history::{Event, History, ReadPlan, ResourceFilter, ResourceKind};
use locks::Mutex;
use model::ErrorCode;
use private_rpc::diagnosis::{
    DiagnosisRequest, DiagnosisResponse, MetadataFile, MetadataListing, MetadataPage, operation,
};

use super::events::EventStore;
use crate::caller::{CacheKey, Caller};
use crate::error::{ApiError, ApiResult, Notice};

/// The number of users whose events are cached. Another user's request replaces the least recently used.
const USERS_MAX: usize = 4;
/// The idle time after which the next request frees a user's cache.
const IDLE_MAX: Duration = Duration::from_secs(900);
const ACTION: &str = "read the metadata log";

/// The lock makes concurrent requests of a user wait for one read, instead of each repeating it.
type SharedReplay = Arc<tokio::sync::Mutex<Option<Replay>>>;

/// The replays of the most recent users, oldest first.
#[derive(Default)]
pub(super) struct LogCache(Mutex<Vec<(CacheKey, Instant, SharedReplay)>>);

/// The events that a user may see.
#[derive(Default)]
pub(super) struct LogView {
    /// In the order of the log.
    pub(super) events: Vec<Arc<Event>>,
    /// The time from which all administrative changes are included.
    pub(super) start_time: Option<i64>,
    pub(super) is_from_beginning: bool,
    /// The time from which leader and ISR changes are included, if that is later.
    pub(super) partitions_start_time: Option<i64>,
    /// The time of the oldest snapshot. Before it, a deleted topic may be known only by its id.
    pub(super) unnamed_until: i64,
    pub(super) notices: Vec<Notice>,
}

struct Replay {
    node_id: i32,
    plan: ReadPlan,
    history: History,
    store: EventStore,
    /// The base offset of the segment, and the position in it, at which reading continues.
    segment: i64,
    position: i64,
    end_offset: i64,
    /// The end of the log when the replay began. An ACL change after it makes the replay stale.
    authorized_at: i64,
    is_stale: bool,
    start_time: Option<i64>,
    unnamed_until: i64,
    has_hidden_records: bool,
    damage: BTreeSet<String>,
}

impl LogCache {
    /// Returns the caller's events up to the end of the log.
    pub(super) async fn read(&self, caller: &Caller) -> ApiResult<LogView> {
        let mut client = caller.client();
        let response = match diagnose(&mut client, DiagnosisRequest::new(operation::LIST_LOG)).await {
            // The metadata is in ZooKeeper, or the node is of an earlier release. The audit logs remain.
            Err(error) if error.code == ErrorCode::UnsupportedVersion.name() => {
                return Ok(LogView { notices: vec![error.into()], ..LogView::default() });
            }
            response => response?,
        };
        let (node_id, listing) = (response.node_id, response.listing.unwrap_or_default());
        let shared = self.replay_of(caller.cache_key());
        let mut cached = shared.lock().await;
        if let Some(replay) = cached.as_mut().filter(|it| it.can_continue(node_id, &listing)) {
            replay.advance(&mut client, &listing).await?;
            if !replay.is_stale {
                return Ok(replay.view());
            }
        }
        *cached = None;
        let replay = cached.insert(Replay::start(&mut client, node_id, &listing).await?);
        replay.advance(&mut client, &listing).await?;
        Ok(replay.view())
    }

    fn replay_of(&self, key: CacheKey) -> SharedReplay {
        let mut users = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let own = users.iter().position(|(other, ..)| *other == key).map(|index| users.remove(index).2);
        users.retain(|(_, used, _)| used.elapsed() < IDLE_MAX);
        if users.len() >= USERS_MAX {
            users.remove(0);
        }
        let replay = own.unwrap_or_default();
        users.push((key, Instant::now(), replay.clone()));
        replay
    }
}

impl Replay {
    async fn start(client: &mut ClusterClient, node_id: i32, listing: &MetadataListing) -> ApiResult<Self> {
        let (mut plan, mut damage) = (ReadPlan::new(listing), BTreeSet::new());
        let mut history = History::new(ResourceFilter::default(), &plan);
        let mut position = 0;
        while let Some(snapshot) = &plan.snapshot {
            let page = read_page(client, node_id, snapshot, position).await?;
            page.batches.iter().for_each(|batch| history.load_snapshot(batch));
            position = page.next_position;
            if !page.corruption.is_empty() {
                damage.insert(format!("{} is corrupt: {}", snapshot.name(), page.corruption));
                plan.snapshot = None;
                history = History::new(ResourceFilter::default(), &plan);
            } else if page.is_last {
                break;
            }
        }
        Ok(Self {
            node_id,
            history,
            store: EventStore::default(),
            segment: plan.start_offset,
            position: 0,
            end_offset: plan.start_offset,
            authorized_at: listing.end_offset,
            is_stale: false,
            start_time: None,
            unnamed_until: 0,
            has_hidden_records: false,
            damage,
            plan,
        })
    }

    /// Whether the log still has the place at which reading stopped. Positions differ between nodes.
    fn can_continue(&self, node_id: i32, listing: &MetadataListing) -> bool {
        !self.is_stale
            && self.node_id == node_id
            && listing.segments.iter().any(|file| file.offset == self.segment)
    }

    async fn advance(&mut self, client: &mut ClusterClient, listing: &MetadataListing) -> ApiResult<()> {
        for file in &listing.segments {
            while file.offset >= self.segment && self.end_offset < listing.end_offset {
                if file.offset > self.segment {
                    (self.segment, self.position) = (file.offset, 0);
                }
                let page = read_page(client, self.node_id, file, self.position).await?;
                self.apply(file, &page);
                if page.is_last {
                    break;
                }
            }
        }
        Ok(())
    }

    fn apply(&mut self, file: &MetadataFile, page: &MetadataPage) {
        if page.first_offset >= 0 {
            if page.first_offset != self.end_offset {
                self.damage
                    .insert(format!("offsets {} up to {} are missing", self.end_offset, page.first_offset));
                self.history.skip_to(page.first_offset);
            }
            self.end_offset = page.next_offset;
        }
        let named_from = self.plan.snapshot.as_ref().map_or(i64::MAX, |snapshot| snapshot.offset);
        let mut events = Vec::new();
        for batch in &page.batches {
            self.start_time = self.start_time.or(Some(batch.timestamp).filter(|time| *time > 0));
            self.history.replay(batch, &mut events);
            for event in events.drain(..) {
                self.is_stale |=
                    event.change.resource.kind == ResourceKind::Acl && event.offset >= self.authorized_at;
                if event.offset < named_from {
                    self.unnamed_until = self.unnamed_until.max(event.time);
                }
                self.store.add(event);
            }
        }
        self.has_hidden_records |= page.hidden_records > 0;
        self.position = page.next_position;
        if !page.corruption.is_empty() {
            self.damage.insert(format!(
                "{} is corrupt at byte {}: {}",
                file.name(),
                self.position,
                page.corruption
            ));
        }
    }

    fn view(&self) -> LogView {
        let (changes_dropped, partitions_dropped) = self.store.dropped_until();
        let mut notices = Vec::new();
        for damage in &self.damage {
            let message = format!(
                "The metadata log of node {} is incomplete: {damage}. Open another node's console.",
                self.node_id
            );
            notices.push(Notice::new("LOG_DAMAGED", message));
        }
        if self.has_hidden_records {
            notices.push(Notice::new(
                "RECORDS_HIDDEN",
                "Changes of resources that you may not describe are hidden.",
            ));
        }
        if self.history.unreadable_records() > 0 {
            notices.push(Notice::new(
                "RECORDS_UNREADABLE",
                "Some changes are of a later release, and are not shown.",
            ));
        }
        LogView {
            events: self.store.to_vec(),
            start_time: changes_dropped.map(|time| time + 1).or(self.start_time),
            is_from_beginning: self.plan.start_offset == 0 && changes_dropped.is_none(),
            partitions_start_time: partitions_dropped.map(|time| time + 1),
            unnamed_until: self.unnamed_until,
            notices,
        }
    }
}

async fn read_page(
    client: &mut ClusterClient,
    node_id: i32,
    file: &MetadataFile,
    position: i64,
) -> ApiResult<MetadataPage> {
    let request =
        DiagnosisRequest { file: file.clone(), position, ..DiagnosisRequest::new(operation::READ_LOG) };
    let response = diagnose(client, request).await?;
    let page = response
        .page
        .filter(|page| response.node_id == node_id && (page.is_last || page.next_position > position));
    page.ok_or_else(|| {
        ApiError::unavailable(format!("cannot {ACTION}: node {node_id} became unavailable; retry"))
    })
}

async fn diagnose(client: &mut ClusterClient, request: DiagnosisRequest) -> ApiResult<DiagnosisResponse> {
    let Some(response) = client.diagnose(&request).await?.response else {
        return Err(ApiError::kafka(
            ACTION,
            ErrorCode::UnsupportedVersion,
            Some("the node does not serve it"),
        ));
    };
    ApiError::check(ACTION, response.error_code, Some(&response.error_message))?;
    Ok(response)
}
