//! The selection of trash entries in a request, and the amounts and notices of the response.

use client::trash::TrashAmount;
use model::{ErrorCode, TopicId, TrashCause};
use private_rpc::diagnosis::{TrashListing, TrashQuery};
use serde::{Deserialize, Serialize};

use crate::error::{ApiError, ApiResult, Notice};

/// The entries to list or restore, and the options of a restore. An absent field selects all.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Selection {
    pub topic: String,
    pub topic_id: Option<String>,
    pub cause: String,
    pub entry_id: String,
    pub since: i64,
    pub target: String,
    pub allow_missing: bool,
}

/// The JSON form of a [`TrashAmount`].
#[derive(Serialize)]
pub(super) struct Amount {
    entries: usize,
    partitions: usize,
    records: u64,
    size_bytes: u64,
}

impl From<TrashAmount> for Amount {
    fn from(TrashAmount { entries, partitions, records, size_bytes }: TrashAmount) -> Self {
        Self { entries, partitions, records, size_bytes }
    }
}

impl Selection {
    /// Validates the selection, so that a mistyped ID or cause never selects all entries.
    pub(super) fn query(&self) -> ApiResult<TrashQuery> {
        let parse = |text: &str| {
            let id = text.parse::<TopicId>().ok().filter(|id| !id.is_zero());
            id.ok_or_else(|| ApiError::invalid(format!("{text} is not a topic ID")))
        };
        if !self.cause.is_empty() && TrashCause::from_name(&self.cause).is_none() {
            let causes = TrashCause::ALL.map(TrashCause::name).join(", ");
            return Err(ApiError::invalid(format!("{} is not a cause: use one of {causes}", self.cause)));
        }
        Ok(TrashQuery {
            topic: self.topic.clone(),
            topic_id: self.topic_id.as_deref().map_or(Ok(TopicId::ZERO), parse)?,
            entry_id: self.entry_id.clone(),
            cause: self.cause.clone(),
            since: self.since,
            target: self.target.trim().to_owned(),
            allows_missing: self.allow_missing,
            ..TrashQuery::default()
        })
    }
}

/// Names the brokers and the remote storage whose entries a listing lacks.
pub(super) fn notices(listing: &TrashListing) -> Vec<Notice> {
    let unreachable = listing.unreachable.iter().map(|id| {
        let message = format!("Broker {id} is unreachable, so its entries are not listed.");
        Notice::new(ErrorCode::BrokerNotAvailable.name(), message)
    });
    let outdated = listing.outdated.iter().map(|id| {
        let message = format!("Broker {id} runs an earlier release, which has no trash.");
        Notice::new(ErrorCode::UnsupportedVersion.name(), message)
    });
    let unread = (!listing.unread_topics.is_empty()).then(|| {
        let topics = listing.unread_topics.join(", ");
        let message =
            format!("The remote storage of {topics} cannot be read, so its entries are not listed.");
        Notice::new(ErrorCode::KafkaStorageError.name(), message)
    });
    unreachable.chain(outdated).chain(unread).collect()
}
