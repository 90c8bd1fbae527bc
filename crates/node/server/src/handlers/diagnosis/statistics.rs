//! Returns the node's samples, as far as the principal may describe their cluster, topics and groups.
//!
//! A request for one resource is denied without Describe on it. A list omits such resources, as Metadata does.

use auth::{Operation, RequestContext, Resource};
use diagnosis::statistics::{LagHistory, TrafficHistory, Visibility};
use metadata::Image;
use model::{ErrorCode, TopicId};
use private_rpc::diagnosis::{DiagnosisRequest, Statistics, StatisticsQuery, TopicCounts, operation};

use super::Rejection;
use crate::context::NodeContext;

/// Performs one of the operations on statistics. Blocks on the locks of the samples.
pub(super) fn read(
    context: &NodeContext,
    ctx: &RequestContext,
    request: DiagnosisRequest,
) -> Result<Statistics, Rejection> {
    let (query, versioned) = (request.statistics.unwrap_or_default(), context.published.get());
    let name = query.names.first().map_or("", String::as_str);
    authorize(ctx, request.operation, name)?;
    let image = &versioned.image;
    let topic = || {
        let unknown = || (ErrorCode::UnknownTopicOrPartition, "the topic does not exist".to_owned());
        image.topic(name).map(|topic| topic.id).ok_or_else(unknown)
    };
    let mut statistics = Statistics::default();
    let Some(samples) = context.diagnosis.samples.get() else {
        return Err((ErrorCode::InvalidConfig, "its console is off".to_owned()));
    };
    let may_describe = |resource: Resource<'_>| ctx.authorize_silently(Operation::Describe, resource);
    let visible = Visibility {
        topic: &|id| {
            let name = &image.topic_by_id(id)?.name;
            may_describe(Resource::topic(name.as_str())).then(|| name.clone())
        },
        group: &|group| may_describe(Resource::group(group)),
    };
    match request.operation {
        operation::NODE_HISTORY => {
            let since = context.clock.wall().get() - i64::from(query.window_ms);
            statistics.samples = samples.traffic().node_history(since, query.step_ms.into());
        }
        operation::TOPIC_HISTORY => statistics.samples = samples.traffic().topic_history(topic()?),
        operation::TOPIC_RATES => {
            return Ok(rates(&samples.traffic(), &topic_ids(image, &query), &query, visible));
        }
        other => return Ok(lags(&samples.lag(), other, (name, &topic_ids(image, &query)), visible)),
    }
    Ok(statistics)
}

fn authorize(ctx: &RequestContext, requested: i8, name: &str) -> Result<(), Rejection> {
    let (resource, kind) = match requested {
        operation::NODE_HISTORY => (Resource::CLUSTER, "cluster"),
        operation::TOPIC_HISTORY => (Resource::topic(name), "topic"),
        operation::LAG_HISTORY | operation::COMMIT_POSITIONS => (Resource::group(name), "group"),
        _ => return Ok(()),
    };
    ctx.check(Operation::Describe, resource)
        .map_err(|code| (code, format!("this needs Describe on the {kind}")))
}

fn topic_ids(image: &Image, query: &StatisticsQuery) -> Vec<TopicId> {
    let mut ids: Vec<TopicId> = query.names.iter().filter_map(|name| Some(image.topic(name)?.id)).collect();
    ids.sort();
    ids.dedup();
    ids
}

fn rates(
    traffic: &TrafficHistory,
    topics: &[TopicId],
    query: &StatisticsQuery,
    visible: Visibility<'_>,
) -> Statistics {
    let counts = match query.names.is_empty() {
        true => traffic.all_recent_counts(),
        false => topics.iter().filter_map(|id| Some((*id, traffic.recent_counts(*id)?))).collect(),
    };
    let rates = counts.into_iter().filter_map(|(id, [bytes_in, records_in, bytes_out])| {
        Some(TopicCounts { topic: (visible.topic)(id)?.to_string(), bytes_in, records_in, bytes_out })
    });
    Statistics { duration_ms: traffic.recent_ms(), rates: rates.collect(), ..Statistics::default() }
}

fn lags(
    history: &LagHistory,
    requested: i8,
    (group, topics): (&str, &[TopicId]),
    visible: Visibility<'_>,
) -> Statistics {
    let mut statistics = Statistics { lag_time: history.latest_at(), ..Statistics::default() };
    match requested {
        operation::GROUP_LAGS => statistics.lags = history.group_totals(visible),
        operation::TOPIC_LAGS => statistics.lags = history.topic_maxima(visible),
        operation::TOPIC_GROUPS => statistics.lags = history.topic_groups(topics, visible),
        operation::LAG_HISTORY => {
            (statistics.lag_times, statistics.lag_series) = history.history(group, visible)
        }
        _ => statistics.positions = history.positions(group, visible),
    }
    statistics
}
