//! The connection of a verification to one broker.

use std::time::Duration;

use private_rpc::diagnosis::DamageFinding;
use private_rpc::operations::{DescribeNode, PrivateOperation};

use crate::cluster_client::{ClusterClient, within};
use crate::error::{Error, Resource, Result};

const ACTION: &str = "examine broker";
/// A request may read whole segments from a slow disk.
const READ_TIMEOUT: Duration = Duration::from_secs(300);
const FACTS_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) struct BrokerClient {
    pub id: i32,
    client: ClusterClient,
    /// Whether a request has failed to reach it. Later ones would each wait for their timeout.
    pub is_unreachable: bool,
}

impl BrokerClient {
    pub fn new(id: i32, client: ClusterClient) -> Self {
        Self { id, client: client.with_request_timeout(READ_TIMEOUT), is_unreachable: false }
    }

    pub async fn invoke<O: PrivateOperation>(&mut self, request: O) -> Result<O::Response> {
        let reply = Box::pin(self.client.invoke(request)).await;
        self.is_unreachable |= reply.as_ref().is_err_and(Error::is_unreachable);
        let reply = reply?;
        if reply.responder.is_some_and(|it| it.node_id != self.id) {
            return Err(self.rejected("its advertised address leads to another node"));
        }
        let response = Resource::Node(self.id).if_supported(ACTION, reply.result)?;
        response.ok_or_else(|| self.rejected("it runs Kafka or an earlier release"))
    }

    /// Returns the broker's last findings, and the number of topics that the principal may not describe.
    pub async fn findings(&mut self) -> Result<(Vec<DamageFinding>, i32)> {
        let facts = within(FACTS_TIMEOUT, self.invoke(DescribeNode {})).await?;
        match facts.records.and_then(|it| it.integrity) {
            Some(integrity) => Ok((integrity.findings, facts.hidden_topics)),
            None => Err(self.rejected("it runs an earlier release, or one of its disks is unresponsive")),
        }
    }

    fn rejected(&self, cause: &str) -> Error {
        Error::Rejected(format!("cannot {ACTION} {}: {cause}", self.id))
    }
}
