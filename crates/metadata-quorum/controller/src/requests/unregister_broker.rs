//! UnregisterBroker: removes the registration of a decommissioned broker.

use std::collections::BTreeSet;

use model::{ErrorCode, NodeId};
use record_schemas::metadata::{ChangeCause, UnregisterBrokerRecord};
use wire::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};

use crate::cause::set_cause;
use crate::decision::{ApiError, Decision};
use crate::fence::{LostTails, remove_incarnation};
use crate::view::ControllerView;

/// The broker is not registered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Broker ID {0} is not currently registered")]
pub struct NotRegistered(i32);

impl NotRegistered {
    /// Returns the error code for the client.
    pub fn code(&self) -> ErrorCode {
        ErrorCode::BrokerIdNotRegistered
    }
}

/// Unregisters the broker. Its replicas stay assigned to it until they are reassigned.
pub fn decide(
    view: &ControllerView<'_>,
    request: &UnregisterBrokerRequest,
) -> Result<Decision<UnregisterBrokerResponse>, NotRegistered> {
    let id = *request.broker_id;
    let broker = view.image.broker(NodeId::new(id)).ok_or(NotRegistered(id))?;
    let mut records = Vec::new();
    remove_incarnation(view, broker.id, &LostTails::Only(BTreeSet::new()), &BTreeSet::new(), &mut records);
    set_cause(&mut records, ChangeCause::BrokerUnregistered, Some(broker.id));
    records.push(UnregisterBrokerRecord { broker_id: id, broker_epoch: broker.epoch.get() }.into());
    Ok(Decision::new(records, UnregisterBrokerResponse::default().with_error_message(None)).divisible())
}

/// Builds the error response.
pub fn error_response(error: &NotRegistered) -> UnregisterBrokerResponse {
    let api_error = ApiError::new(error.code(), error);
    UnregisterBrokerResponse::default()
        .with_error_code(api_error.code.code())
        .with_error_message(api_error.error_message())
}

#[cfg(test)]
mod tests {
    use wire::messages::{BrokerId, UnregisterBrokerRequest};

    use super::{decide, error_response};
    use crate::testing::{assert_lines, cluster};

    #[track_caller]
    fn check(broker: i32, expected: &str) {
        let mut cluster = cluster("broker 1\n broker 2\n t-0 replicas=1,2 isr=1,2 leader=1");
        let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(broker));
        let actual = match decide(&cluster.view(), &request) {
            Ok(decision) => cluster.apply(decision).0,
            Err(error) => error_response(&error).error_message.expect("an error has a message").to_string(),
        };
        assert_lines(&actual, expected);
    }

    #[test]
    fn leaderships_move_before_the_broker_is_unregistered() {
        check(1, "t-0 leader=2 isr=2\n -broker 1");
        check(9, "Broker ID 9 is not currently registered");
    }
}
