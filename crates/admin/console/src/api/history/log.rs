//! Follows a node's metadata log as one user, and reads only what was appended since that user's last request.
//!
//! The node filters the log by the user's ACLs. So every request is authorized again, a cache belongs to one principal
//! and address, and it is rebuilt after any ACL change. A request may be canceled between any two pages.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use client::history::NodeLog;
use diagnosis::history::{Event, ResourceFilter, ResourceKind};
use diagnosis::replay::Replay;
use locks::Mutex;
use model::ErrorCode;

use super::events::EventStore;
use crate::caller::{CacheKey, Caller};
use crate::error::{ApiError, ApiResult, Notice};
use crate::sync::lock;

/// The number of users whose events are cached. Another user's request replaces the least recently used.
const USERS_MAX: usize = 4;
/// The idle time after which the next request frees a user's cache.
const IDLE_MAX: Duration = Duration::from_secs(900);
const ACTION: &str = "read the metadata log";

/// The lock makes concurrent requests of a user wait for one read, instead of each repeating it.
type SharedReplay = Arc<tokio::sync::Mutex<Option<UserReplay>>>;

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

struct UserReplay {
    node_id: i32,
    replay: Replay,
    store: EventStore,
    /// The end of the log when the replay began. An ACL change after it makes the replay stale.
    authorized_at: i64,
    is_stale: bool,
    unnamed_until: i64,
}

impl LogCache {
    /// Returns the caller's events up to the end of the log.
    pub(super) async fn read(&self, caller: &Caller) -> ApiResult<LogView> {
        let unsupported = ErrorCode::UnsupportedVersion;
        let opened = NodeLog::open(caller.client(), None).await.map_err(ApiError::from).and_then(|log| {
            log.ok_or_else(|| ApiError::kafka(ACTION, unsupported, Some("the node does not serve it")))
        });
        let mut log = match opened {
            // The metadata is in ZooKeeper, or the node is of an earlier release. The audit logs remain.
            Err(error) if error.code == unsupported.name() => {
                return Ok(LogView { notices: vec![error.into()], ..LogView::default() });
            }
            log => log?,
        };
        let shared = self.replay_of(caller.cache_key());
        let mut cached = shared.lock().await;
        // Positions differ between nodes.
        if let Some(user) = cached.as_mut().filter(|it| !it.is_stale && it.node_id == log.node_id)
            && user.replay.resume(&log.listing)
        {
            user.advance(&mut log).await?;
            if !user.is_stale {
                return Ok(user.view());
            }
        }
        let user = cached.insert(UserReplay::new(&log));
        user.advance(&mut log).await?;
        Ok(user.view())
    }

    fn replay_of(&self, key: CacheKey) -> SharedReplay {
        let mut users = lock(&self.0);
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

impl UserReplay {
    fn new(log: &NodeLog) -> Self {
        Self {
            node_id: log.node_id,
            replay: Replay::new(ResourceFilter::default(), &log.listing, false),
            store: EventStore::default(),
            authorized_at: log.listing.end_offset,
            is_stale: false,
            unnamed_until: 0,
        }
    }

    async fn advance(&mut self, log: &mut NodeLog) -> ApiResult<()> {
        while self.replay.extent().end_offset < log.listing.end_offset
            && let Some((file, position)) = self.replay.next_page(&log.listing)
        {
            let page = log.read(&file, position).await?.ok_or_else(|| {
                ApiError::unavailable(format!(
                    "cannot {ACTION}: node {} became unavailable; retry",
                    self.node_id
                ))
            })?;
            let named_from = self.replay.snapshot().map_or(i64::MAX, |snapshot| snapshot.offset);
            let _ = self.replay.apply(&file, &page, |event| {
                self.is_stale |=
                    event.change.resource.kind == ResourceKind::Acl && event.offset >= self.authorized_at;
                if event.offset < named_from {
                    self.unnamed_until = self.unnamed_until.max(event.time);
                }
                self.store.add(event);
                ControlFlow::<()>::Continue(())
            });
        }
        Ok(())
    }

    fn view(&self) -> LogView {
        let (changes_dropped, partitions_dropped) = self.store.dropped_until();
        let (extent, mut notices) = (self.replay.extent(), Vec::new());
        for damage in &extent.damage {
            let message = format!(
                "The metadata log of node {} is incomplete: {damage}. Open another node's console.",
                self.node_id
            );
            notices.push(Notice::new("LOG_DAMAGED", message));
        }
        if extent.hidden_records > 0 {
            notices.push(Notice::new(
                "RECORDS_HIDDEN",
                "Changes of resources that you may not describe are hidden.",
            ));
        }
        if extent.unreadable_records > 0 {
            notices.push(Notice::new(
                "RECORDS_UNREADABLE",
                "Some changes are of a later release, and are not shown.",
            ));
        }
        LogView {
            events: self.store.to_vec(),
            start_time: changes_dropped.map(|time| time + 1).or(extent.start_time),
            is_from_beginning: extent.start_offset == 0 && changes_dropped.is_none(),
            partitions_start_time: partitions_dropped.map(|time| time + 1),
            unnamed_until: self.unnamed_until,
            notices,
        }
    }
}
