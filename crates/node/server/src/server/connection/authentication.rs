//! Drives a connection's SASL authentication, and ends its session when it is no longer valid.
//!
//! If a user is deleted or its password changes, its connections are closed within
//! [`SESSION_CHECK_INTERVAL`]. A connection that does not authenticate within [`AUTHENTICATION_TIMEOUT`] is
//! closed too, because anyone can open such connections.

use std::sync::Arc;
use std::time::Duration;

use auth::Peer;
use bytes::Bytes;
use net::{HandlerResult, Reply};
use tokio::time::Instant;
use wire::api::ApiKey;
use wire::messages::{RequestKind, ResponseKind};
use wire::server::Body;

use super::{AuthState, ClientConnection, CloseReason, ResponseMeta, flush};
use crate::server::sasl::{AuthenticationStep, SaslAuthenticator};
use crate::server::users::SaslIdentity;

/// The time that a client has to authenticate.
const AUTHENTICATION_TIMEOUT: Duration = Duration::from_secs(30);
/// The interval at which a connection's authentication is checked.
const SESSION_CHECK_INTERVAL: Duration = Duration::from_secs(5);

impl ClientConnection {
    /// Returns the delay until the next periodic check of this connection.
    pub(super) fn next_check_delay(&self) -> Duration {
        let idle_max = self.shared.limits.idle_max;
        match self.auth {
            AuthState::NotRequired if self.certificate.is_none() => {
                let remaining = idle_max.saturating_sub(self.last_active.elapsed());
                if remaining.is_zero() { idle_max } else { remaining }
            }
            _ => SESSION_CHECK_INTERVAL.min(idle_max),
        }
    }

    /// Fails if the connection is idle, or its authentication is no longer valid.
    pub(super) fn check_session(&mut self) -> Result<(), CloseReason> {
        if let (Some(tls), Some(certificate)) = (&self.shared.tls, &mut self.certificate)
            && tls.has_revoked(certificate)
        {
            return Err(CloseReason::AuthenticationFailed("the client certificate was revoked".to_owned()));
        }
        if self.pending.is_empty() && self.last_active.elapsed() >= self.shared.limits.idle_max {
            return Err(CloseReason::Idle);
        }
        match (&self.auth, &self.shared.authentication) {
            (AuthState::Authenticating(authenticator), _)
                if authenticator.started_at.elapsed() >= AUTHENTICATION_TIMEOUT =>
            {
                Err(CloseReason::AuthenticationTimeout)
            }
            // Only token sessions are closed on expiry. Others may re-authenticate late, because their
            // password is still valid.
            (AuthState::Authenticated { identity, expires_at: Some(expires_at), .. }, _)
                if identity.is_token_based() && self.pending.is_empty() && Instant::now() > *expires_at =>
            {
                Err(CloseReason::SessionExpired)
            }
            (AuthState::Authenticated { identity, credential, .. }, Some(authentication)) => {
                if authentication.users.current_credential(identity) == *credential {
                    Ok(())
                } else {
                    Err(CloseReason::CredentialsChanged)
                }
            }
            _ => Ok(()),
        }
    }

    /// Whether a frame belongs to a SASL exchange. Fails if the client must authenticate first. Reads only
    /// the API key.
    pub(super) fn is_sasl_frame(&mut self, frame: &[u8]) -> Result<bool, CloseReason> {
        let api = frame.first_chunk().map(|key| i16::from_be_bytes(*key));
        let is = |key: ApiKey| api == Some(key as i16);
        match &self.auth {
            AuthState::NotRequired => Ok(false),
            AuthState::Authenticating(authenticator) if authenticator.is_raw() => Ok(true),
            AuthState::Authenticating(_) if is(ApiKey::ApiVersions) => Ok(false),
            AuthState::Authenticating(_) if is(ApiKey::SaslHandshake) || is(ApiKey::SaslAuthenticate) => {
                Ok(true)
            }
            AuthState::Authenticating(_) => Err(CloseReason::AuthenticationFailed(
                "unexpected request before SASL authentication".to_owned(),
            )),
            AuthState::Authenticated { expires_at: None, .. } => Ok(false),
            // A re-authentication would turn the user of a web console back into the node.
            AuthState::Authenticated { .. }
                if is(ApiKey::SaslHandshake) && self.peer.connection.impersonator().is_none() =>
            {
                Ok(true)
            }
            AuthState::Authenticated { expires_at: Some(expires_at), .. } => {
                if Instant::now() > *expires_at {
                    Err(CloseReason::SessionExpired)
                } else {
                    Ok(false)
                }
            }
        }
    }

    /// Handles the next step of an authentication, or starts a re-authentication (KIP-368).
    pub(super) async fn authenticate(&mut self, frame: Bytes) -> Result<(), CloseReason> {
        if let AuthState::Authenticated { identity, .. } = &self.auth {
            let authentication =
                self.shared.authentication.clone().expect("an authenticated connection has a SASL listener");
            self.auth = AuthState::Authenticating(SaslAuthenticator::with_previous(
                authentication,
                Some(identity.clone()),
            ));
        }
        let AuthState::Authenticating(authenticator) = &mut self.auth else {
            unreachable!("the listener uses SASL")
        };
        if authenticator.is_raw() {
            authenticator.prepare(&frame).await;
            let step = authenticator.handle_raw(frame).await;
            let framed = |response: Option<Vec<u8>>| {
                let Some(response) = response else { return Reply::NoResponse };
                let length = u32::try_from(response.len()).expect("SASL messages are short");
                Reply::Frame([&length.to_be_bytes()[..], &response].concat())
            };
            return self.apply_step(None, step, framed).await;
        }
        let bytes = frame.len();
        let request =
            wire::server::read(frame, self.shared.listener.kind).map_err(CloseReason::InvalidRequest)?;
        let meta = ResponseMeta::new(&request, bytes, self.last_active);
        let Body::Message(message) = request.body else {
            return Err(CloseReason::AuthenticationFailed(
                "unsupported request version during SASL authentication".to_owned(),
            ));
        };
        if let RequestKind::SaslAuthenticate(message) = message.as_ref() {
            authenticator.prepare(&message.auth_bytes).await;
        }
        let step = authenticator.handle_request(request.version, *message).await;
        self.apply_step(Some(meta), step, |response: ResponseKind| Reply::message(response)).await
    }

    async fn apply_step<R>(
        &mut self,
        meta: Option<ResponseMeta>,
        step: AuthenticationStep<R>,
        reply: impl FnOnce(R) -> Reply,
    ) -> Result<(), CloseReason> {
        // The response to a raw SASL message has no header, so these values are unused.
        let raw = ResponseMeta { correlation_id: 0, api_key: 0, version: 0, throttle_ms: 0, timing: None };
        let meta = meta.unwrap_or(raw);
        match step {
            AuthenticationStep::Continue(response) => {
                self.enqueue(meta, HandlerResult::Now(reply(response))).await
            }
            AuthenticationStep::Done(..) if !self.admission.mark_authenticated() => Err(CloseReason::Evicted),
            AuthenticationStep::Done(response, identity, lifetime) => {
                self.complete_authentication(identity, lifetime);
                self.enqueue(meta, HandlerResult::Now(reply(response))).await
            }
            AuthenticationStep::Failed(response, reason) => {
                // Delay the response to slow down password guessing. Nothing is read meanwhile.
                tokio::time::sleep(self.shared.context.config.security.failed_authentication_delay).await;
                if let Some(response) = response {
                    self.send(meta, reply(response)).await?;
                    flush(&mut self.outgoing, self.write.as_mut()).await?;
                }
                Err(CloseReason::AuthenticationFailed(reason))
            }
        }
    }

    fn complete_authentication(&mut self, identity: SaslIdentity, lifetime: Option<Duration>) {
        let authentication =
            self.shared.authentication.as_ref().expect("an authenticated connection has a SASL listener");
        let credential = authentication.users.current_credential(&identity);
        self.peer = Arc::new(Peer { principal: identity.principal(), ..Peer::clone(&self.peer) });
        self.frames.set_max(self.shared.limits.request_bytes_max);
        let expires_at = lifetime.map(|lifetime| Instant::now() + lifetime);
        self.auth = AuthState::Authenticated { identity, credential, expires_at };
    }
}
