//! The controller mutation quota, which limits the rate of partition creation and deletion
//! (`controller_mutation_rate`, KIP-599).
//!
//! Usage is soft state of the active controller and resets on failover. A client over its quota gets
//! THROTTLING_QUOTA_EXCEEDED for each remaining topic. Request versions that predate this error are processed
//! in full and throttled afterwards.

use std::time::Duration;

use auth::RequestContext;
use auth::quota::{QuotaType, Quotas, Window};
use metadata::{Image, MetadataDelta};
use model::{ErrorCode, is_internal_topic};
use wire::messages::{RequestKind, ResponseKind, from_wire_uuid};

use crate::authorize;
use crate::decision::Decision;
use crate::view::ControllerView;

/// The first request versions that support THROTTLING_QUOTA_EXCEEDED.
const CREATE_TOPICS_STRICT: i16 = 6;
const DELETE_TOPICS_STRICT: i16 = 5;
const CREATE_PARTITIONS_STRICT: i16 = 3;

/// The mutation quotas and recent usage of all clients.
#[derive(Debug, Default)]
pub struct MutationQuotas {
    quotas: Quotas,
}

/// One client's quota during a request.
struct ClientMutationQuota<'a> {
    quotas: &'a mut Quotas,
    view: &'a ControllerView<'a>,
    ctx: &'a RequestContext,
    is_strict: bool,
    throttle_time: Duration,
}

impl ClientMutationQuota<'_> {
    fn record(&mut self, partitions: usize) -> Duration {
        let user = &self.ctx.peer.principal.name;
        let client = self.ctx.client_id.as_deref().unwrap_or_default();
        let amount = partitions as f64;
        let usage = self.quotas.record(self.view.now, QuotaType::ControllerMutation, user, client, amount);
        usage.map_or(Duration::ZERO, |usage| usage.throttle_time)
    }

    /// Whether the client may create or delete `partitions` more. As in Kafka, the last accepted mutation may
    /// exceed the quota.
    fn try_acquire(&mut self, partitions: usize) -> bool {
        if partitions == 0 {
            return true;
        }
        if !self.is_strict {
            self.throttle_time = self.record(partitions);
            return true;
        }
        let delay = self.record(0);
        if delay.is_zero() {
            self.record(partitions);
        }
        self.throttle_time = self.throttle_time.max(delay);
        delay.is_zero()
    }
}

impl MutationQuotas {
    /// Loads the quotas from `image`, with no recorded usage.
    pub fn new((samples, size): (u32, Duration), image: &Image) -> Self {
        let mut quotas = Quotas::new(Window { samples, size });
        for (entity, values) in image.quotas() {
            quotas.set(&entity.0, values);
        }
        Self { quotas }
    }

    /// Applies the quota changes in a metadata delta.
    pub fn apply_delta(&mut self, image: &Image, changes: &MetadataDelta) {
        for entity in &changes.quotas {
            self.quotas.set(&entity.0, image.quotas_of(entity));
        }
    }

    /// Passes the part of a request that is within the client's quota to `decide`, and adds throttling errors
    /// for the rest.
    pub fn decide(
        &mut self,
        view: &ControllerView<'_>,
        ctx: &RequestContext,
        request: &RequestKind,
        decide: impl FnOnce(&RequestKind) -> Option<Decision<ResponseKind>>,
    ) -> Option<Decision<ResponseKind>> {
        let is_strict = match request {
            RequestKind::CreateTopics(_) => ctx.version >= CREATE_TOPICS_STRICT,
            RequestKind::DeleteTopics(_) => ctx.version >= DELETE_TOPICS_STRICT,
            RequestKind::CreatePartitions(_) => ctx.version >= CREATE_PARTITIONS_STRICT,
            _ => return decide(request),
        };
        if self.quotas.is_empty() {
            return decide(request);
        }
        let mut quota = ClientMutationQuota {
            quotas: &mut self.quotas,
            view,
            ctx,
            is_strict,
            throttle_time: Duration::ZERO,
        };
        let mut allowed = request.clone();
        let throttled = remove_throttled(&mut quota, &mut allowed);
        let throttle_time = quota.throttle_time.as_millis();
        let mut decision = decide(&allowed)?;
        if let Some(throttled) = throttled {
            let errors =
                wire::errors::reject(&throttled, ctx.version, ErrorCode::ThrottlingQuotaExceeded, None);
            authorize::merge_response(&mut decision.response, errors);
        }
        if let Some(field) = wire::throttle::field(&mut decision.response) {
            *field = i32::try_from(throttle_time).unwrap_or(i32::MAX);
        }
        Some(decision)
    }
}

/// Removes the topics that exceed the quota from `request`, and returns them as a separate request.
fn remove_throttled(quota: &mut ClientMutationQuota<'_>, request: &mut RequestKind) -> Option<RequestKind> {
    let image = quota.view.image;
    let partitions = |name: &str| image.topic(name).map(|topic| topic.partitions().count());
    match request {
        RequestKind::CreateTopics(request) => {
            let default = quota.view.settings.num_partitions;
            let (allowed, throttled): (Vec<_>, Vec<_>) =
                std::mem::take(&mut request.topics).into_iter().partition(|topic| {
                    let requested = match (topic.assignments.len(), topic.num_partitions) {
                        (0, -1) => usize::try_from(default).unwrap_or(0),
                        (0, count) => usize::try_from(count).unwrap_or(0),
                        (assigned, _) => assigned,
                    };
                    // Existing topics and internal topics do not count toward the quota.
                    let is_charged = partitions(&topic.name).is_none() && !is_internal_topic(&topic.name);
                    quota.try_acquire(if is_charged { requested } else { 0 })
                });
            request.topics = allowed;
            (!throttled.is_empty()).then(|| request.clone().with_topics(throttled).into())
        }
        RequestKind::CreatePartitions(request) => {
            let (allowed, throttled): (Vec<_>, Vec<_>) =
                std::mem::take(&mut request.topics).into_iter().partition(|topic| {
                    let requested = usize::try_from(topic.count).unwrap_or(0);
                    quota.try_acquire(
                        partitions(&topic.name).map_or(0, |existing| requested.saturating_sub(existing)),
                    )
                });
            request.topics = allowed;
            (!throttled.is_empty()).then(|| request.clone().with_topics(throttled).into())
        }
        RequestKind::DeleteTopics(request) => {
            let count_by_id =
                |id| image.topic_by_id(from_wire_uuid(id)).map(|topic| topic.partitions().count());
            let (allowed, throttled): (Vec<_>, Vec<_>) =
                std::mem::take(&mut request.topics).into_iter().partition(|topic| {
                    let existing = topic
                        .name
                        .as_deref()
                        .map_or_else(|| count_by_id(topic.topic_id), |name| partitions(name));
                    quota.try_acquire(existing.unwrap_or(0))
                });
            request.topics = allowed;
            let (names, throttled_names): (Vec<_>, Vec<_>) = std::mem::take(&mut request.topic_names)
                .into_iter()
                .partition(|name| quota.try_acquire(partitions(name).unwrap_or(0)));
            request.topic_names = names;
            (!throttled.is_empty() || !throttled_names.is_empty())
                .then(|| request.clone().with_topics(throttled).with_topic_names(throttled_names).into())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use auth::{Peer, RequestContext};
    use wire::api::{ApiKey, ListenerKind};
    use wire::messages::create_topics_request::CreatableTopic;
    use wire::messages::{CreateTopicsRequest, RequestKind, ResponseKind, topic};

    use super::MutationQuotas;
    use crate::testing::{TestCluster, cluster};

    /// Creates the topics `NAME:PARTITIONS` with one request, and checks their error codes and the throttle
    /// time in seconds.
    fn check(
        cluster: &mut TestCluster,
        mutations: &mut MutationQuotas,
        version: i16,
        topic_specs: &str,
        expected: &str,
        throttle_time: i32,
    ) {
        let creation = |it: &str| {
            let (name, count) = it.split_once(':').expect("NAME:PARTITIONS");
            CreatableTopic::default()
                .with_name(topic(name))
                .with_num_partitions(count.parse().expect("a number"))
                .with_replication_factor(1)
        };
        let topics = topic_specs.split_whitespace().map(creation).collect();
        let request: RequestKind = CreateTopicsRequest::default().with_topics(topics).into();
        let peer: Arc<Peer> = Peer::internal(ListenerKind::Controller);
        let ctx = RequestContext::new(ApiKey::CreateTopics, version, peer);
        let view = cluster.view();
        let decide = |request: &RequestKind| crate::decide(&view, &ctx, request);
        let decision = mutations.decide(&view, &ctx, &request, decide).expect("a controller request");
        let ResponseKind::CreateTopics(response) = &decision.response else { panic!("{decision:?}") };
        let codes: Vec<String> = response.topics.iter().map(|it| it.error_code.to_string()).collect();
        assert_eq!(
            (codes.join(" ").as_str(), response.throttle_time_ms),
            (expected, throttle_time * 1000),
            "{topic_specs}"
        );
        cluster.replay(&decision.records);
    }

    /// Matches Kafka 4.4.0 with a quota of one partition per second.
    #[test]
    fn client_over_its_quota_is_throttled_for_each_remaining_topic() {
        let mut cluster = cluster("broker 1");
        let entity = [("user".to_owned(), None)].into();
        let mut mutations = MutationQuotas::new((11, Duration::from_secs(1)), &cluster.image);
        mutations.quotas.set(&entity, [("controller_mutation_rate", 1.0)].into_iter());
        check(&mut cluster, &mut mutations, 7, "a:8 b:8", "0 0", 0);
        check(&mut cluster, &mut mutations, 7, "c:8 a:8 d:8", "36 89 89", 5);
        cluster.now = cluster.now.after(Duration::from_secs(5));
        check(&mut cluster, &mut mutations, 7, "c:1 d:1", "0 89", 1);
        check(&mut cluster, &mut mutations, 5, "d:2", "0", 3);
    }
}
