//! Asks the brokers whether they have the disk space for a restore.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use model::{ErrorCode, NodeId};
use private_rpc::diagnosis::{RestorePlan, TrashListing, TrashQuery};
use private_rpc::operations::{CheckCopySpace, Done, OperationError, OperationResult, Rejection};
use tokio::time::timeout;

use super::{BrokerCall, BrokerHandler, Cluster};

/// The time for a broker to measure its free space.
const SPACE_TIMEOUT: Duration = Duration::from_secs(5);
const ALLOW_EVICTION: &str =
    "If you allow it (--allow-missing), the broker erases its oldest entries, of any topic.";

impl BrokerHandler for CheckCopySpace {
    async fn handle(self, call: BrokerCall<'_>) -> OperationResult<Done> {
        Cluster::of(call).check_local_space(self).await
    }
}

impl Cluster<'_> {
    /// Rejects a restore whose replication would evict trash entries, or returns a warning of that.
    ///
    /// One full disk must not keep a topic from getting its own records back. Such a restore is therefore rejected only
    /// if it could make another deletion final.
    pub(super) async fn check_space(
        &self,
        listing: &TrashListing,
        plan: &RestorePlan,
        query: &TrashQuery,
    ) -> Result<Option<String>, Rejection> {
        let shortages = self.find_shortages(listing, plan, query.is_dry_run).await;
        if shortages.is_empty() {
            return Ok(None);
        }
        let mut message = Vec::from_iter(shortages.values().map(String::as_str)).join(" ");
        let all = self.list(&TrashQuery::default()).await;
        let image = &self.context.published.get().image;
        let is_final = restore::has_last_copies(image, &all, plan, |it| shortages.contains_key(&it));
        if is_final {
            message.push_str(" No broker with enough space has a copy of some of those entries.");
        }
        let is_copy = !plan.is_deleted_topic && !plan.is_in_place;
        if (is_final || is_copy) && !query.allows_missing {
            return Err((ErrorCode::PolicyViolation, format!("{message} {ALLOW_EVICTION}")));
        }
        Ok(Some(message))
    }

    /// Describes each broker that would evict trash entries to replicate the restored records.
    async fn find_shortages(
        &self,
        listing: &TrashListing,
        plan: &RestorePlan,
        is_dry_run: bool,
    ) -> BTreeMap<NodeId, String> {
        let versioned = self.context.published.get();
        let image = &versioned.image;
        let checks =
            restore::replicated_bytes(image, listing, plan).into_iter().map(|(node, bytes)| async move {
                let query = TrashQuery { target: plan.target.clone(), is_dry_run, ..TrashQuery::default() };
                let request = CheckCopySpace { query, bytes };
                let checked = match node == self.context.node {
                    true => timeout(SPACE_TIMEOUT, self.check_local_space(request)).await.ok(),
                    false => self.call_broker(image, node, request, SPACE_TIMEOUT).await,
                };
                let error = checked?.err().filter(|it| it.code() == ErrorCode::PolicyViolation)?;
                Some((node, error.to_string()))
            });
        join_all(checks).await.into_iter().flatten().collect()
    }

    async fn check_local_space(
        &self,
        CheckCopySpace { query, bytes }: CheckCopySpace,
    ) -> OperationResult<Done> {
        // Only a broker may omit the topic.
        let reserves = query.topic.is_empty() && !query.is_dry_run;
        let checked = self.broker.data.check_copy_space(&query.target, bytes.unsigned_abs(), reserves).await;
        checked.map(|()| Done {}).map_err(|error| {
            let message =
                format!("Broker {} cannot store the copy: {error}. Add disk space.", self.context.node);
            OperationError::Failed(ErrorCode::PolicyViolation, message)
        })
    }
}
