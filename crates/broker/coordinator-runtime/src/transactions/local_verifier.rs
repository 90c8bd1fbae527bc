//! Verifies transactions without a network round trip when the coordinator is on this broker.
//!
//! On a single node that covers every transaction, and a loopback connection would cost more than the
//! verification itself. Requests for other coordinators go over the network.

use std::sync::{Arc, Weak};

use auth::{Peer, RequestContext};
use data_plane::{
    ADD_PARTITIONS_VERSION, DataPlane, TxnCoordinatorClient, TxnVerifier, VerificationRequest,
    VerificationResult, add_partitions_request, parse_add_partitions_response,
};
use futures_util::future::BoxFuture;
use model::{ErrorCode, NodeId};
use tokio::time::Instant;
use wire::api::{ApiKey, ListenerKind};
use wire::messages::{ResponseKind, StrBytes};

use crate::transactions::TransactionCoordinator;

impl TransactionCoordinator {
    /// Makes the partitions of `node` verify transactions locally where possible.
    pub fn register_verifier(self: &Arc<Self>, data: &DataPlane, node: NodeId) {
        let local = LocalTxnVerifier {
            node,
            local: Arc::downgrade(self),
            remote: data.txn_coordinator_client(),
            peer: Peer::internal(ListenerKind::Broker),
        };
        data.set_txn_verifier(Arc::new(local));
    }
}

/// Sends a verification to the local coordinator or to a remote one.
struct LocalTxnVerifier {
    node: NodeId,
    local: Weak<TransactionCoordinator>,
    remote: TxnCoordinatorClient,
    /// The identity for requests to the local coordinator.
    peer: Arc<Peer>,
}

impl TxnVerifier for LocalTxnVerifier {
    fn verify(
        &self,
        lookup: VerificationRequest,
        deadline: Instant,
    ) -> BoxFuture<'static, VerificationResult> {
        if self.remote.coordinator(&lookup.transactional_id) != Some(self.node) {
            return self.remote.verify(lookup, deadline);
        }
        let Some(local) = self.local.upgrade() else {
            return Box::pin(async { Err(ErrorCode::NotCoordinator) });
        };
        let pending = local.handle(&self.request_context(), add_partitions_request(&lookup).into());
        Box::pin(async move {
            match tokio::time::timeout_at(deadline, pending.response()).await {
                Ok(Some(ResponseKind::AddPartitionsToTxn(response))) => {
                    parse_add_partitions_response(&response, &lookup.transactional_id)
                }
                _ => Err(ErrorCode::NetworkException),
            }
        })
    }
}

impl LocalTxnVerifier {
    fn request_context(&self) -> RequestContext {
        let client_id = Some(StrBytes::from_static_str("kastle-verifies-transactions"));
        let ctx = RequestContext::new(ApiKey::AddPartitionsToTxn, ADD_PARTITIONS_VERSION, self.peer.clone());
        RequestContext { client_id, ..ctx }
    }
}
