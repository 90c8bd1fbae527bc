//! Recognizes the offset commits that reset a group's offsets.
//!
//! Kafka has no API for a reset: a tool commits offsets without being a member of the group. A consumer that assigns
//! its own partitions sends the same request, but keeps sending it. So the commits of known admin clients are always
//! audited, and of any other client only the first few after a pause.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use auth::RequestContext;
use model::Millis;
use wire::messages::OffsetCommitRequest;

/// The number of consecutive commits of one client and group that are audited.
const COMMITS_MAX: u32 = 3;
/// The pause after which a client's commits are audited again. It is longer than usual commit intervals.
const PAUSE: Duration = Duration::from_secs(600);
/// The limit of tracked clients, which choose their own ids. The commits of further ones are not audited.
const CLIENTS_MAX: usize = 50_000;
/// The client ids of Kastle's tools, and the default prefix of Kafka's admin client.
const ADMIN_CLIENT_IDS: [&str; 2] = ["kastle", "kastle-console"];
const ADMIN_CLIENT_PREFIX: &str = "adminclient-";

/// The recent commits from outside of a group.
#[derive(Default)]
pub(super) struct StandaloneCommits {
    /// The time of the last commit and the number of commits, by a hash of the client and the group.
    clients: BTreeMap<u64, (Millis, u32)>,
    pruned_at: Millis,
}

/// Whether the sender of `request` is not a member of the group.
pub(super) fn is_standalone(request: &OffsetCommitRequest) -> bool {
    request.generation_id_or_member_epoch < 0 && request.member_id.is_empty()
}

impl StandaloneCommits {
    /// Records a commit from outside of `group`, and returns whether to audit it.
    pub(super) fn record(&mut self, now: Millis, ctx: &RequestContext, group: &str) -> bool {
        let client_id = ctx.client_id.as_deref().unwrap_or_default();
        if ADMIN_CLIENT_IDS.contains(&client_id) || client_id.starts_with(ADMIN_CLIENT_PREFIX) {
            return true;
        }
        if now.since(self.pruned_at) >= PAUSE {
            self.clients.retain(|_, (last, _)| now.since(*last) < PAUSE);
            self.pruned_at = now;
        }
        let mut hasher = DefaultHasher::new();
        (&ctx.peer.principal, ctx.peer.address.ip(), client_id, group).hash(&mut hasher);
        let key = hasher.finish();
        if self.clients.len() >= CLIENTS_MAX && !self.clients.contains_key(&key) {
            return false;
        }
        let (last, count) = self.clients.entry(key).or_insert((now, 0));
        *count = if now.since(*last) < PAUSE { count.saturating_add(1) } else { 1 };
        *last = now;
        *count <= COMMITS_MAX
    }
}

#[cfg(test)]
mod tests {
    use auth::{Peer, RequestContext};
    use model::Millis;
    use wire::api::{ApiKey, ListenerKind};
    use wire::messages::text;

    use super::{PAUSE, StandaloneCommits};

    #[test]
    fn a_consumer_that_keeps_committing_is_audited_only_at_first_and_a_tool_always() {
        let mut commits = StandaloneCommits::default();
        let mut audited = |client_id: &str, group: &str, start: Millis| {
            let mut ctx = RequestContext::new(ApiKey::OffsetCommit, 9, Peer::internal(ListenerKind::Broker));
            ctx.client_id = Some(text(client_id));
            (0..100).filter(|step| commits.record(start.after(PAUSE / 10 * *step), &ctx, group)).count()
        };
        let start = Millis::default();
        assert_eq!(audited("flink", "g", start), 3);
        assert_eq!(audited("flink", "g", start.after(PAUSE * 10)), 0);
        assert_eq!(audited("flink", "g", start.after(PAUSE * 21)), 3, "after a pause");
        assert_eq!(audited("flink", "h", start.after(PAUSE * 31)), 3);
        assert_eq!(audited("adminclient-1", "g", start), 100);
    }
}
