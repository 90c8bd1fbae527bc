//! Handles the requests that another node sends for its web console (`console_protocol`).
//!
//! They complete in the first stage, so the next request on the connection already has the new identity.
//!
//! Invariant: a connection that impersonates a user never changes its identity again.

use std::net::IpAddr;
use std::sync::Arc;

use auth::{Peer, Principal, RequestContext};
use bytes::Bytes;
use model::{Mechanism, Timestamp};
use net::HandlerResult;
use private_rpc::private_tags;
use wire::messages::{DescribeClusterResponse, text};

use super::{ClientConnection, CloseReason, ResponseMeta};
use crate::console_peers::{check_connection, verify_sender};
use crate::console_protocol::{
    ConsoleRequest, ConsoleResponse, ImpersonatedUser, ListenerAuthentication, REQUEST_BYTES_MAX, Sender,
    encode,
};

impl ClientConnection {
    /// Responds with the cluster id and the tagged field.
    pub(super) async fn handle_console_request(
        &mut self,
        meta: ResponseMeta,
        ctx: RequestContext,
        field: Bytes,
    ) -> Result<(), CloseReason> {
        let response = self.perform(&ctx, &field).await.unwrap_or_else(ConsoleResponse::Rejected);
        let response = DescribeClusterResponse::default()
            .with_cluster_id(text(self.shared.context.cluster.as_str()))
            .with_unknown_tagged_field(private_tags::CONSOLE, encode(&response));
        self.enqueue(meta, HandlerResult::message(response)).await
    }

    async fn perform(&mut self, ctx: &RequestContext, field: &[u8]) -> Result<ConsoleResponse, String> {
        check_connection(&self.shared.context, ctx)?;
        let request =
            (field.len() <= REQUEST_BYTES_MAX).then(|| serde_json::from_slice(field).ok()).flatten();
        match request.ok_or("the request is invalid, or belongs to a later release")? {
            ConsoleRequest::DescribeListeners => Ok(ConsoleResponse::Listeners(
                self.shared.authenticators.describe(&self.shared.context.config.console),
            )),
            ConsoleRequest::Authenticate { mechanism, user, secret, sender } => {
                verify_sender(&self.shared.context, &self.peer.principal, sender).await?;
                self.verify(&mechanism, &user, &secret).await
            }
            ConsoleRequest::Impersonate { user, address, sender } => {
                self.impersonate(user, address, sender).await
            }
        }
    }

    /// A failure is audited and delayed like that of a SASL exchange.
    async fn verify(&mut self, mechanism: &str, user: &str, secret: &str) -> Result<ConsoleResponse, String> {
        let mechanism = Mechanism::from_name(mechanism)
            .filter(|mechanism| matches!(mechanism, Mechanism::Plain | Mechanism::OAuthBearer))
            .ok_or("the SASL mechanism is not supported")?;
        match self.shared.authenticators.verify(mechanism, user, secret).await {
            Ok(session) => Ok(ConsoleResponse::Authenticated {
                user: session.principal().name,
                expires_at: session.expires_at().map(Timestamp::get),
            }),
            Err(reason) => {
                let (context, claimed) = (&self.shared.context, Some(user).filter(|user| !user.is_empty()));
                let (listener, from) = (&self.peer.listener.name, self.peer.address.ip());
                context.audit.authentication_failed(listener, from, claimed, &reason);
                tokio::time::sleep(context.config.security.failed_authentication_delay).await;
                Err(format!("{mechanism}: invalid credentials"))
            }
        }
    }

    async fn impersonate(
        &mut self,
        user: Option<ImpersonatedUser>,
        address: IpAddr,
        sender: Option<Sender>,
    ) -> Result<ConsoleResponse, String> {
        // The other node may not know of every listener, or of a recent change.
        let listeners = self.shared.authenticators.describe(&self.shared.context.config.console);
        if user.is_none() && listeners.iter().any(ListenerAuthentication::is_required) {
            return Err(
                "one of its listeners requires authentication, but the user has not logged in".to_owned()
            );
        }
        verify_sender(&self.shared.context, &self.peer.principal, sender).await?;
        self.admission.transfer(address).map_err(|error| error.to_string())?;
        self.peer.connection.set_impersonator(&self.peer);
        let principal = user.map(Principal::from).unwrap_or_default();
        self.peer = Arc::new(Peer { principal, address: (address, 0).into(), ..Peer::clone(&self.peer) });
        Ok(ConsoleResponse::Impersonated)
    }
}
