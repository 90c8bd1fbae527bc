//! UnregisterController (KIP-1312): removes the registration of a decommissioned controller. A controller
//! that is still running registers again.

use model::{ErrorCode, NodeId};
use record_schemas::metadata::UnregisterControllerRecord;
use wire::messages::{UnregisterControllerRequest, UnregisterControllerResponse};

use crate::decision::{ApiError, Decision};
use crate::view::ControllerView;

/// The first `metadata.version` that supports unregistering controllers (4.4-IV2).
const METADATA_VERSION_MIN: i16 = 33;

/// The reason a controller cannot be unregistered. The messages are Kafka's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnregisterControllerError {
    /// It is the active controller.
    #[error("Controller cannot unregister itself while it is active.")]
    Active,
    /// The metadata version does not support the record.
    #[error("The current MetadataVersion is too old to support controller unregistration.")]
    TooOld,
    /// The controller is not registered.
    #[error("Controller ID {0} is not currently registered.")]
    Unknown(i32),
}

impl UnregisterControllerError {
    /// Returns the error code for the client.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Active => ErrorCode::InvalidRequest,
            Self::TooOld => ErrorCode::UnsupportedVersion,
            Self::Unknown(_) => ErrorCode::ControllerIdNotRegistered,
        }
    }
}

/// Unregisters the controller.
pub fn decide(
    view: &ControllerView<'_>,
    request: &UnregisterControllerRequest,
) -> Result<Decision<UnregisterControllerResponse>, UnregisterControllerError> {
    let id = NodeId::new(request.controller_id);
    if id == view.settings.node {
        return Err(UnregisterControllerError::Active);
    }
    if view.image.metadata_version().level() < METADATA_VERSION_MIN {
        return Err(UnregisterControllerError::TooOld);
    }
    if !view.image.controllers().any(|registered| registered.id == id) {
        return Err(UnregisterControllerError::Unknown(request.controller_id));
    }
    let record = UnregisterControllerRecord { controller_id: request.controller_id };
    Ok(Decision::new(vec![record.into()], UnregisterControllerResponse::default().with_error_message(None)))
}

/// Builds the error response.
pub fn error_response(error: &UnregisterControllerError) -> UnregisterControllerResponse {
    let api_error = ApiError::new(error.code(), error);
    UnregisterControllerResponse::default()
        .with_error_code(api_error.code.code())
        .with_error_message(api_error.error_message())
}

#[cfg(test)]
mod tests {
    use record_schemas::metadata::RegisterControllerRecord;
    use wire::messages::UnregisterControllerRequest;

    use super::{decide, error_response};
    use crate::testing::{assert_lines, cluster};

    /// Registers controllers 7 and 100, of which 100 is active, and unregisters `id`.
    #[track_caller]
    fn check(spec: &str, id: i32, expected: &str) {
        let mut cluster = cluster(spec);
        for controller_id in [7, 100] {
            cluster.replay(&[RegisterControllerRecord { controller_id, ..Default::default() }.into()]);
        }
        let actual =
            match decide(&cluster.view(), &UnregisterControllerRequest::default().with_controller_id(id)) {
                Ok(decision) => cluster.apply(decision).0,
                Err(error) => {
                    error_response(&error).error_message.expect("an error has a message").to_string()
                }
            };
        assert_lines(&actual, expected);
        assert_eq!(
            cluster.image.controllers().any(|registered| registered.id.get() == 7),
            !expected.starts_with('-')
        );
    }

    #[test]
    fn only_an_inactive_registered_controller_can_be_unregistered() {
        check("", 7, "-controller 7");
        check("", 100, "Controller cannot unregister itself while it is active.");
        check("", 8, "Controller ID 8 is not currently registered.");
        let too_old = "The current MetadataVersion is too old to support controller unregistration.";
        check("feature metadata.version=32", 7, too_old);
    }
}
