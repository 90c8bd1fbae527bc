//! Returns the node's samples, as far as the principal may describe their cluster, topics and groups.
//!
//! A request for one resource is denied without Describe on it. A list omits such resources, as Metadata does.

use auth::{Operation, Resource};
use diagnosis::statistics::{LagHistory, TrafficHistory, Visibility};
use metadata::Image;
use model::{ErrorCode, TopicId};
use private_rpc::diagnosis::{Statistics, TopicCounts};
use private_rpc::operations::{
    OperationResult, ReadCommitPositions, ReadGroupLags, ReadLagHistory, ReadNodeHistory, ReadTopicGroups,
    ReadTopicHistory, ReadTopicLags, ReadTopicRates, Rejection,
};

use super::{NodeCall, NodeHandler};
use crate::context::Samples;

impl NodeHandler for ReadNodeHistory {
    async fn handle(self, call: NodeCall) -> OperationResult<Statistics> {
        let since = call.context.clock.wall().get() - i64::from(self.window_ms);
        read(call, move |samples, _, _| {
            let samples = samples.traffic().node_history(since, self.step_ms.into());
            Ok(Statistics { samples, ..Statistics::default() })
        })
        .await
    }
}

impl NodeHandler for ReadTopicHistory {
    async fn handle(self, call: NodeCall) -> OperationResult<Statistics> {
        read(call, move |samples, image, _| {
            let unknown = || (ErrorCode::UnknownTopicOrPartition, "the topic does not exist".to_owned());
            let samples = samples.traffic().topic_history(image.topic(&self.topic).ok_or_else(unknown)?.id);
            Ok(Statistics { samples, ..Statistics::default() })
        })
        .await
    }
}

impl NodeHandler for ReadTopicRates {
    async fn handle(self, call: NodeCall) -> OperationResult<Statistics> {
        read(call, move |samples, image, visible| Ok(rates(&samples.traffic(), image, &self.topics, visible)))
            .await
    }
}

impl NodeHandler for ReadGroupLags {
    async fn handle(self, call: NodeCall) -> OperationResult<Statistics> {
        read_lag(call, |history, _, visible, out| out.lags = history.group_totals(visible)).await
    }
}

impl NodeHandler for ReadTopicLags {
    async fn handle(self, call: NodeCall) -> OperationResult<Statistics> {
        read_lag(call, |history, _, visible, out| out.lags = history.topic_maxima(visible)).await
    }
}

impl NodeHandler for ReadTopicGroups {
    async fn handle(self, call: NodeCall) -> OperationResult<Statistics> {
        read_lag(call, move |history, image, visible, out| {
            out.lags = history.topic_groups(&topic_ids(image, &self.topics), visible);
        })
        .await
    }
}

impl NodeHandler for ReadLagHistory {
    async fn handle(self, call: NodeCall) -> OperationResult<Statistics> {
        read_lag(call, move |history, _, visible, out| {
            (out.lag_times, out.lag_series) = history.history(&self.group, visible);
        })
        .await
    }
}

impl NodeHandler for ReadCommitPositions {
    async fn handle(self, call: NodeCall) -> OperationResult<Statistics> {
        read_lag(call, move |history, _, visible, out| {
            out.positions = history.positions(&self.group, visible);
        })
        .await
    }
}

/// Lets `fill` add its fields to a response with the time of the last measurement.
async fn read_lag(
    call: NodeCall,
    fill: impl FnOnce(&LagHistory, &Image, Visibility<'_>, &mut Statistics) + Send + 'static,
) -> OperationResult<Statistics> {
    read(call, |samples, image, visible| {
        let history = samples.lag();
        let mut statistics = Statistics { lag_time: history.latest_at(), ..Statistics::default() };
        fill(&history, image, visible, &mut statistics);
        Ok(statistics)
    })
    .await
}

/// Runs `select` on another thread, because it blocks on the locks of the samples.
async fn read(
    call: NodeCall,
    select: impl FnOnce(&Samples, &Image, Visibility<'_>) -> Result<Statistics, Rejection> + Send + 'static,
) -> OperationResult<Statistics> {
    call.blocking(|context, ctx| {
        let Some(samples) = context.diagnosis.samples.get() else {
            return Err((ErrorCode::InvalidConfig, "its console is off".to_owned()));
        };
        let versioned = context.published.get();
        let may_describe = |resource: Resource<'_>| ctx.authorize_silently(Operation::Describe, resource);
        let visible = Visibility {
            topic: &|id| {
                let name = &versioned.image.topic_by_id(id)?.name;
                may_describe(Resource::topic(name.as_str())).then(|| name.clone())
            },
            group: &|group| may_describe(Resource::group(group)),
        };
        select(samples, &versioned.image, visible)
    })
    .await
}

fn topic_ids(image: &Image, names: &[String]) -> Vec<TopicId> {
    let mut ids: Vec<TopicId> = names.iter().filter_map(|name| Some(image.topic(name)?.id)).collect();
    ids.sort();
    ids.dedup();
    ids
}

fn rates(traffic: &TrafficHistory, image: &Image, names: &[String], visible: Visibility<'_>) -> Statistics {
    let counts = match names.is_empty() {
        true => traffic.all_recent_counts(),
        false => topic_ids(image, names)
            .into_iter()
            .filter_map(|id| Some((id, traffic.recent_counts(id)?)))
            .collect(),
    };
    let rates = counts.into_iter().filter_map(|(id, [bytes_in, records_in, bytes_out])| {
        Some(TopicCounts { topic: (visible.topic)(id)?.to_string(), bytes_in, records_in, bytes_out })
    });
    Statistics { duration_ms: traffic.recent_ms(), rates: rates.collect(), ..Statistics::default() }
}
