//! UpdateFeatures: upgrades or downgrades finalized feature levels (KIP-584).
//!
//! A level is set only if every registered node supports it, because records of the new level are written
//! immediately and a node stops on a record that it cannot read.

use model::ErrorCode;
use record_schemas::metadata::{FeatureLevelRecord, MetadataRecord};
use wire::messages::update_features_request::FeatureUpdateKey;
use wire::messages::update_features_response::UpdatableFeatureResult;
use wire::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};

use crate::decision::{ApiError, Decision};
use crate::settings::{METADATA_VERSION, SupportedRange};
use crate::view::ControllerView;

/// The last response version with per-feature results. They list the updated features, never the rejected
/// one.
const LAST_VERSION_WITH_RESULTS: i16 = 1;
/// The upgrade type that permits metadata loss.
const UNSAFE_DOWNGRADE: i8 = 3;

/// The reason a feature cannot be updated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UpdateFeatureError {
    /// The level is not valid for the feature.
    #[error("Invalid update version {level} for feature {name}. {reason}")]
    Invalid {
        /// The feature name.
        name: String,
        /// The requested level.
        level: i16,
        /// The cause.
        reason: InvalidUpdateReason,
    },
    /// The downgrade would make existing records unreadable.
    #[error("Unsupported metadata.version downgrade from {from} to {to}. {}", if *.is_unsafe {
        "Unsafe metadata downgrade is not supported in this version."
    } else {
        "Refusing to perform the requested downgrade because it might delete metadata information."
    })]
    LosesMetadata {
        /// The current level.
        from: i16,
        /// The requested level.
        to: i16,
        /// Whether an unsafe downgrade was requested.
        is_unsafe: bool,
    },
}

/// The cause of an invalid update.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidUpdateReason {
    /// The level is negative.
    #[error("A feature version cannot be less than 0.")]
    Negative,
    /// The upgrade type is unknown.
    #[error("The controller does not support the given upgrade type.")]
    UpgradeType,
    /// A node does not support the level.
    #[error("{node} only supports versions {min}-{max}")]
    Range {
        /// A description of the node.
        node: String,
        /// Its lowest supported level.
        min: i16,
        /// Its highest supported level.
        max: i16,
    },
    /// A node does not support the feature.
    #[error("{0} does not support this feature.")]
    Unknown(String),
    /// The level is lower, but the upgrade type is not a downgrade.
    #[error(
        "Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe downgrade."
    )]
    ImplicitDowngrade,
    /// The level is higher, but the upgrade type is a downgrade.
    #[error("Can't downgrade to a newer version.")]
    DowngradeToNewer,
    /// The request disables a feature that does not exist.
    #[error("Feature {0} not found.")]
    NotFound(String),
}

impl UpdateFeatureError {
    /// Returns the error code for the client.
    pub fn code(&self) -> ErrorCode {
        ErrorCode::InvalidUpdateVersion
    }
}

/// Applies all updates or none. `version` is the request's API version.
pub fn decide(
    view: &ControllerView<'_>,
    version: i16,
    request: &UpdateFeaturesRequest,
) -> Decision<UpdateFeaturesResponse> {
    let updates = request.feature_updates.iter().map(|requested| update(view, version, requested));
    match updates.collect::<Result<Vec<_>, _>>() {
        Err(error) => Decision::without_records(error_response(&error)),
        Ok(_) if request.validate_only => Decision::without_records(success_response(version, request)),
        Ok(records) => {
            Decision::new(records.into_iter().flatten().collect(), success_response(version, request))
        }
    }
}

fn error_response(error: &UpdateFeatureError) -> UpdateFeaturesResponse {
    let message =
        format!("The update failed for all features since the following feature had an error: {error}");
    let api_error = ApiError::new(error.code(), message);
    UpdateFeaturesResponse::default()
        .with_error_code(api_error.code.code())
        .with_error_message(api_error.error_message())
}

fn success_response(version: i16, request: &UpdateFeaturesRequest) -> UpdateFeaturesResponse {
    let updates = request.feature_updates.iter().filter(|_| version <= LAST_VERSION_WITH_RESULTS);
    let results = updates.map(|requested| {
        UpdatableFeatureResult::default().with_feature(requested.feature.clone()).with_error_message(None)
    });
    UpdateFeaturesResponse::default().with_error_message(None).with_results(results.collect())
}

fn update(
    view: &ControllerView<'_>,
    version: i16,
    requested: &FeatureUpdateKey,
) -> Result<Option<MetadataRecord>, UpdateFeatureError> {
    let (name, level) = (requested.feature.to_string(), requested.max_version_level);
    let invalid = |reason| UpdateFeatureError::Invalid { name: name.clone(), level, reason };
    // Version 0 has a flag instead of the upgrade type (1 upgrade, 2 safe downgrade, 3 unsafe downgrade).
    let upgrade_type = match (version, requested.allow_downgrade) {
        (0, true) => 2,
        (0, false) => 1,
        _ => requested.upgrade_type,
    };
    if !(1..=3).contains(&upgrade_type) {
        return Err(invalid(InvalidUpdateReason::UpgradeType));
    }
    if level < 0 {
        return Err(invalid(InvalidUpdateReason::Negative));
    }
    let current = view.image.feature(&name).unwrap_or(0);
    check_support(view, &name, level).map_err(invalid)?;
    if level < current && upgrade_type == 1 {
        return Err(invalid(InvalidUpdateReason::ImplicitDowngrade));
    }
    if level > current && upgrade_type != 1 {
        return Err(invalid(InvalidUpdateReason::DowngradeToNewer));
    }
    if name == METADATA_VERSION && level < current {
        let is_unsafe = upgrade_type == UNSAFE_DOWNGRADE;
        return Err(UpdateFeatureError::LosesMetadata { from: current, to: level, is_unsafe });
    }
    let record = FeatureLevelRecord { name: name.clone(), feature_level: level };
    Ok((level != current).then(|| record.into()))
}

/// Checks that this controller and every registered node support the level.
fn check_support(view: &ControllerView<'_>, name: &str, level: i16) -> Result<(), InvalidUpdateReason> {
    let local = view.settings.features.get(name).copied();
    if local.is_none() && level == 0 {
        return Err(InvalidUpdateReason::NotFound(name.to_owned()));
    }
    supports(format!("Local controller {}", view.settings.node), local, level)?;
    let range = |features: &std::collections::BTreeMap<String, metadata::VersionRange>| {
        features.get(name).map(|range| SupportedRange { min: range.min, max: range.max })
    };
    for broker in view.image.brokers() {
        supports(format!("Broker {}", broker.id), range(&broker.features), level)?;
    }
    for controller in view.image.controllers() {
        supports(format!("Controller {}", controller.id), range(&controller.features), level)?;
    }
    Ok(())
}

/// Checks one node. Level 0 means disabled, which a node supports even if it does not know the feature.
fn supports(node: String, range: Option<SupportedRange>, level: i16) -> Result<(), InvalidUpdateReason> {
    match range {
        None if level == 0 => Ok(()),
        None => Err(InvalidUpdateReason::Unknown(node)),
        Some(SupportedRange { min, max }) if (min..=max).contains(&level) => Ok(()),
        Some(SupportedRange { min, max }) => Err(InvalidUpdateReason::Range { node, min, max }),
    }
}

#[cfg(test)]
mod tests;
