//! Handles the operations of `Site::Connection`, which another node sends for its web console.
//!
//! They complete in the first stage, so the next request on the connection already has the new identity.
//!
//! Invariant: a connection that impersonates a user never changes its identity again.

use std::sync::Arc;

use auth::{Peer, Principal, RequestContext};
use futures_util::TryFutureExt;
use futures_util::future::BoxFuture;
use model::{ErrorCode, Mechanism, Timestamp};
use net::HandlerResult;
use private_rpc::call::Incoming;
use private_rpc::operations::{
    AnyResponse, Authenticate, Authenticated, DescribeListeners, Dispatch, Done, Impersonate,
    ListenerAuthentication, OperationError, OperationReply, OperationResult, PrivateOperation,
};
use wire::messages::RequestKind;
use wire::server::Body;

use super::{ClientConnection, CloseReason, ResponseMeta};
use crate::console_peers::{parse_address, verify_sender};

/// The handler of an operation of `Site::Connection`.
trait ConnectionHandler: PrivateOperation {
    fn handle(
        self,
        connection: &mut ClientConnection,
    ) -> impl Future<Output = OperationResult<Self::Response>> + Send;
}

type PendingResponse<'a> = BoxFuture<'a, OperationResult<AnyResponse>>;

/// Returns the operation in `body`, if the connection handles it. Every request passes this check.
pub(super) fn operation_in(body: &Body) -> Option<Incoming<'_>> {
    let Body::Message(message) = body else { return None };
    let RequestKind::DescribeCluster(_) = message.as_ref() else { return None };
    Incoming::of(message).filter(Incoming::is_for_connection)
}

impl ClientConnection {
    pub(super) async fn handle_operation(
        &mut self,
        meta: ResponseMeta,
        ctx: RequestContext,
        incoming: Incoming<'_>,
    ) -> Result<(), CloseReason> {
        let result = self.perform(&ctx, &incoming).await;
        let cluster_id = self.shared.context.cluster.as_str().to_owned();
        let response = incoming.encoding.respond(OperationReply { cluster_id, responder: None, result });
        self.enqueue(meta, HandlerResult::message(response)).await
    }

    async fn perform(
        &mut self,
        ctx: &RequestContext,
        incoming: &Incoming<'_>,
    ) -> OperationResult<AnyResponse> {
        let request = incoming.decode()?.authorize(ctx, &self.shared.context.config.inter_broker_listener)?;
        let response: PendingResponse<'_> = request.dispatch_on_connection(self)?;
        response.await
    }
}

impl<'a, O: ConnectionHandler> Dispatch<O, PendingResponse<'a>> for &'a mut ClientConnection {
    fn dispatch(self, request: O) -> PendingResponse<'a> {
        Box::pin(request.handle(self).map_ok(O::wrap_response))
    }
}

impl ConnectionHandler for DescribeListeners {
    async fn handle(self, connection: &mut ClientConnection) -> OperationResult<Vec<ListenerAuthentication>> {
        Ok(connection.shared.authenticators.describe(&connection.shared.context.config.console))
    }
}

impl ConnectionHandler for Authenticate {
    /// A failure is audited and delayed like that of a SASL exchange.
    async fn handle(self, connection: &mut ClientConnection) -> OperationResult<Authenticated> {
        let (context, peer) = (&connection.shared.context, &connection.peer);
        verify_sender(context, &peer.principal, self.sender).await.map_err(denied)?;
        let mechanism = Mechanism::from_name(&self.mechanism)
            .filter(|mechanism| matches!(mechanism, Mechanism::Plain | Mechanism::OAuthBearer))
            .ok_or_else(|| denied("the SASL mechanism is not supported"))?;
        match connection.shared.authenticators.verify(mechanism, &self.user, &self.secret.0).await {
            Ok(session) => Ok(Authenticated {
                user: session.principal().name,
                expires_at: session.expires_at().map_or(-1, Timestamp::get),
            }),
            Err(reason) => {
                let claimed = Some(self.user.as_str()).filter(|user| !user.is_empty());
                context.audit.authentication_failed(&peer.listener.name, peer.address.ip(), claimed, &reason);
                tokio::time::sleep(context.config.security.failed_authentication_delay).await;
                Err(denied(format!("{mechanism}: invalid credentials")))
            }
        }
    }
}

impl ConnectionHandler for Impersonate {
    async fn handle(self, connection: &mut ClientConnection) -> OperationResult<Done> {
        let (context, address) = (&connection.shared.context, parse_address(&self.address)?);
        // The other node may not know of every listener, or of a recent change.
        let listeners = connection.shared.authenticators.describe(&context.config.console);
        if self.user.is_none() && listeners.iter().any(ListenerAuthentication::is_required) {
            return Err(denied(
                "one of its listeners requires authentication, but the user has not logged in",
            ));
        }
        verify_sender(context, &connection.peer.principal, self.sender).await.map_err(denied)?;
        connection.admission.transfer(address).map_err(denied)?;
        connection.peer.connection.set_impersonator(&connection.peer);
        let principal = self.user.map(Principal::from).unwrap_or_default();
        connection.peer =
            Arc::new(Peer { principal, address: (address, 0).into(), ..Peer::clone(&connection.peer) });
        Ok(Done {})
    }
}

fn denied(reason: impl ToString) -> OperationError {
    OperationError::Failed(ErrorCode::ClusterAuthorizationFailed, reason.to_string())
}
