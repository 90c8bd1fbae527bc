//! ControllerRegistration (KIP-919): records a controller's listeners and supported features.

use model::ErrorCode;
use record_schemas::metadata::{ControllerEndpoint, ControllerFeature, RegisterControllerRecord};
use wire::messages::{ControllerRegistrationRequest, ControllerRegistrationResponse, from_wire_uuid};

use crate::decision::{ApiError, Decision};
use crate::view::ControllerView;

/// The first `metadata.version` with controller registrations (3.7-IV0).
const METADATA_VERSION_MIN: i16 = 15;

/// The metadata version does not support controller registrations.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("The current MetadataVersion is too old to support controller registrations.")]
pub struct MetadataVersionTooOld;

impl MetadataVersionTooOld {
    /// Returns the error code for the controller.
    pub fn code(&self) -> ErrorCode {
        ErrorCode::UnsupportedVersion
    }
}

/// Registers the controller, replacing any earlier registration.
pub fn decide(
    view: &ControllerView<'_>,
    request: &ControllerRegistrationRequest,
) -> Result<Decision<ControllerRegistrationResponse>, MetadataVersionTooOld> {
    if view.image.metadata_version().level() < METADATA_VERSION_MIN {
        return Err(MetadataVersionTooOld);
    }
    let end_points = request.listeners.iter().map(|listener| ControllerEndpoint {
        name: listener.name.to_string(),
        host: listener.host.to_string(),
        port: listener.port,
        security_protocol: listener.security_protocol,
    });
    let features = request.features.iter().map(|feature| ControllerFeature {
        name: feature.name.to_string(),
        min_supported_version: feature.min_supported_version,
        max_supported_version: feature.max_supported_version,
    });
    let record = RegisterControllerRecord {
        controller_id: request.controller_id,
        incarnation_id: from_wire_uuid(request.incarnation_id),
        zk_migration_ready: request.zk_migration_ready,
        end_points: end_points.collect(),
        features: features.collect(),
    };
    Ok(Decision::new(vec![record.into()], ControllerRegistrationResponse::default().with_error_message(None)))
}

/// Builds the error response.
pub fn error_response(error: &MetadataVersionTooOld) -> ControllerRegistrationResponse {
    let api_error = ApiError::new(error.code(), error);
    ControllerRegistrationResponse::default()
        .with_error_code(api_error.code.code())
        .with_error_message(api_error.error_message())
}

#[cfg(test)]
mod tests {
    use record_schemas::metadata::FeatureLevelRecord;
    use wire::messages::ControllerRegistrationRequest;

    use super::decide;
    use crate::testing::cluster;

    #[test]
    fn controller_is_registered() {
        let mut cluster = cluster("");
        let request = ControllerRegistrationRequest::default().with_controller_id(7);
        let decision = decide(&cluster.view(), &request).expect("the metadata version supports it");
        cluster.apply(decision);
        assert!(cluster.image.controller(model::NodeId::new(7)).is_some());
    }

    #[test]
    fn old_metadata_version_rejects_controller_registrations() {
        let mut cluster = cluster("");
        let old = FeatureLevelRecord { name: "metadata.version".to_owned(), feature_level: 14 };
        cluster.replay(&[old.into()]);
        let request = ControllerRegistrationRequest::default().with_controller_id(7);
        let error = decide(&cluster.view(), &request).expect_err("too old");
        assert_eq!(error.code(), model::ErrorCode::UnsupportedVersion);
    }
}
