//! The access of one request to the records of a topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use client::fetch::{Bounds, TopicReader};

use super::decoder::{ChosenFormats, Decoder};
use super::limits::{Limits, Slot, Work};
use crate::caller::Caller;
use crate::error::ApiResult;
use crate::policy::Capability;

/// A reader that acts as the user, with the node's shared resources.
pub(super) struct Source {
    pub reader: TopicReader,
    pub limits: Arc<Limits>,
    pub decoder: Arc<Decoder>,
    _slot: Slot,
}

impl Source {
    /// Fails if record contents are hidden, if too many requests of this kind are running, or if the user cannot
    /// describe the topic.
    pub async fn open(
        caller: &Caller,
        work: Work,
        topic: &str,
        is_read_committed: bool,
        formats: ChosenFormats,
    ) -> ApiResult<Self> {
        caller.require(Capability::Records)?;
        // Without authentication, only the address distinguishes users.
        let user = match caller.principal() {
            "User:ANONYMOUS" => caller.address().to_string(),
            principal => principal.to_owned(),
        };
        let limits = caller.console.shared::<Limits>();
        let slot = limits.acquire(work, user).await?;
        let decoder = Arc::new(Decoder::new(caller, topic, formats));
        let reader = TopicReader::open(caller.client(), topic, is_read_committed).await?;
        Ok(Self { reader, limits, decoder, _slot: slot })
    }

    /// Returns the bounds of the available partitions. Fails unless the user may read them.
    pub async fn authorized_bounds(&mut self, partitions: &[i32]) -> ApiResult<BTreeMap<i32, Bounds>> {
        let bounds = self.reader.bounds(partitions).await?;
        self.reader.authorize(&bounds).await?;
        Ok(bounds)
    }
}
