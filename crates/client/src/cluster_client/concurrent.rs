//! Sends requests to several brokers at once, each on a connection of its own.

use futures_util::future::join_all;
use wire::messages::ApiRequest;

use super::{ClusterClient, Destination};
use crate::error::Result;
use crate::retry::PropagationWait;

impl ClusterClient {
    /// Sends each request to its broker.
    pub(crate) async fn call_each<R: ApiRequest>(
        &self,
        requests: Vec<(i32, R)>,
    ) -> Vec<(i32, Result<R::Response>)> {
        let mut responses = Vec::new();
        for (broker, request) in requests {
            let mut client = self.fork();
            responses.push(async move { (broker, client.call(Destination::Node(broker), request).await) });
        }
        join_all(responses).await
    }

    /// Waits until the response of every reachable broker shows a committed change. A timeout is not an error.
    pub(crate) async fn await_on_all<R: ApiRequest + Clone>(
        &self,
        request: R,
        is_applied: impl Fn(&R::Response) -> bool,
    ) {
        let (mut brokers, wait) = (self.node_ids(), PropagationWait::start());
        loop {
            let requests = brokers.iter().map(|broker| (*broker, request.clone())).collect();
            let mut responses = self.call_each(requests).await;
            responses.retain(|(_, response)| response.as_ref().is_ok_and(|response| !is_applied(response)));
            brokers = responses.into_iter().map(|(broker, _)| broker).collect();
            if brokers.is_empty() || !wait.next_poll().await {
                return;
            }
        }
    }
}
