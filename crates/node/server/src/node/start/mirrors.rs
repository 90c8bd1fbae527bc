//! Starts a broker's mirrors, and gives them a client for the local brokers.

use std::sync::{Arc, Weak};

use coordinator_runtime::internal_topics::InternalTopic;
use futures_util::future::BoxFuture;
use mirror_runtime::{LocalBrokers, MirrorDependencies, Mirrors};
use model::NodeId;
use wire::messages::{RequestKind, ResponseKind};

use crate::broker_client::BrokerClient;
use crate::context::NodeContext;

/// The node owns its mirrors.
struct Brokers(Weak<NodeContext>);

/// Starts the mirrors, if the node is a broker.
pub(super) fn start(context: &Arc<NodeContext>) {
    let Some(broker) = &context.broker else { return };
    broker.mirrors.get_or_init(|| {
        Mirrors::start(MirrorDependencies {
            node: context.node,
            cluster: context.cluster.clone(),
            published: context.published.clone(),
            controllers: context.controllers.clone(),
            data: broker.data.clone(),
            brokers: Box::new(Brokers(Arc::downgrade(context))),
            network: context.diagnosis.network.clone(),
            clock: context.clock.clone(),
        })
    });
}

impl LocalBrokers for Brokers {
    fn coordinator(&self, group: String) -> BoxFuture<'static, Option<NodeId>> {
        let topics = self.0.upgrade().and_then(|it| Some(it.broker.as_ref()?.internal_topics.clone()));
        Box::pin(async move {
            let versioned = topics?.ensure(InternalTopic::Offsets).await.ok()?;
            InternalTopic::Offsets.coordinator(&versioned.image, &group)
        })
    }

    fn send(
        &self,
        node: NodeId,
        version: i16,
        request: RequestKind,
    ) -> BoxFuture<'static, Result<ResponseKind, String>> {
        let client = self.0.upgrade().map(BrokerClient::new);
        Box::pin(async move {
            let client = client.ok_or("the broker is stopping")?;
            client.send(node, version, request).await.map_err(|error| error.to_string())
        })
    }
}
