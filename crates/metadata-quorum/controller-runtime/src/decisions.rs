//! Runs the controller's decision for a request, and logs rejected broker registrations.

use std::collections::BTreeMap;

use auth::RequestContext;
use controller::requests::register_broker;
use controller::{ControllerView, Decision};
use model::ErrorCode;
use wire::messages::{RequestKind, ResponseKind};

/// The maximum number of remembered rejections.
const REJECTIONS_MAX: usize = 1_000;

/// The reason why each broker's last registration was rejected. A broker retries twice a second, so only a
/// new reason is logged.
pub(super) type RegistrationRejections = BTreeMap<i32, String>;

/// Decides a request. Returns `None` if the controller does not handle its API.
pub(super) fn decide(
    view: &ControllerView<'_>,
    ctx: &RequestContext,
    request: &RequestKind,
    rejections: &mut RegistrationRejections,
) -> Option<Decision<ResponseKind>> {
    let decision = controller::decide(view, ctx, request);
    if let RequestKind::BrokerRegistration(registration) = request
        && let Some(ResponseKind::BrokerRegistration(response)) = decision.as_ref().map(|it| &it.response)
    {
        let broker = registration.broker_id.0;
        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None => drop(rejections.remove(&broker)),
            code => {
                // The response has only an error code, so run the decision again to get the reason.
                let reason = register_broker::decide(view, registration).err().map(|error| error.to_string());
                log_rejection(broker, reason.unwrap_or_else(|| code.name().to_owned()), rejections);
            }
        }
    }
    decision
}

fn log_rejection(broker: i32, reason: String, rejections: &mut RegistrationRejections) {
    // Peers choose the ids, so the map must be bounded.
    if rejections.len() >= REJECTIONS_MAX && !rejections.contains_key(&broker) {
        rejections.clear();
    }
    if rejections.get(&broker) != Some(&reason) {
        tracing::warn!(broker, error = reason, "controller: rejected a broker registration");
        rejections.insert(broker, reason);
    }
}
