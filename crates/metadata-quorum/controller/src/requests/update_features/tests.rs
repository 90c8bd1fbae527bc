//! Tests for UpdateFeatures.

use wire::messages::update_features_request::FeatureUpdateKey;
use wire::messages::{UpdateFeaturesRequest, text};

use super::decide;
use crate::testing::{assert_lines, cluster};

/// Sends updates like `metadata.version=32:safe`. The types are `upgrade`, `safe` and `unsafe`.
#[track_caller]
fn check(spec: &str, version: i16, input: &str, expected: &str) {
    let mut cluster = cluster(spec);
    let update = |word: &str| {
        let (name, rest) = word.split_once('=').expect("name=level:type");
        let (level, kind) = rest.split_once(':').expect("level:type");
        let kind = match kind {
            "upgrade" => 1,
            "safe" => 2,
            "unsafe" => 3,
            _ => 0,
        };
        FeatureUpdateKey::default()
            .with_feature(text(name))
            .with_max_version_level(level.parse().expect("a level"))
            .with_upgrade_type(kind)
    };
    let request =
        UpdateFeaturesRequest::default().with_feature_updates(input.split_whitespace().map(update).collect());
    let decision = decide(&cluster.view(), version, &request);
    let (records, response) = cluster.apply(decision);
    let mut lines = vec![records];
    if response.error_code != 0 {
        let code = model::ErrorCode::from_code(response.error_code);
        let message = response.error_message.as_deref().unwrap_or_default();
        let cause = message
            .strip_prefix("The update failed for all features since the following feature had an error: ");
        lines.push(format!("-> {code} {}", cause.expect("Kafka's prefix for a failed update")));
    }
    lines.extend(response.results.iter().map(|result| {
        format!("-> {} {}", result.feature.as_str(), model::ErrorCode::from_code(result.error_code))
    }));
    assert_lines(&lines.join("\n"), expected);
}

#[test]
fn feature_is_updated_if_all_nodes_support_it() {
    check("", 2, "group.version=1:upgrade", "feature group.version=1");
    check("feature group.version=1", 2, "group.version=1:upgrade", "");
    check("feature group.version=1", 2, "group.version=0:safe", "feature group.version=0");
}

#[test]
fn error_names_the_node_that_lacks_support() {
    check(
        "",
        2,
        "metadata.version=34:upgrade",
        "-> INVALID_UPDATE_VERSION Invalid update version 34 for feature metadata.version. Local controller 100 only \
         supports versions 21-33",
    );
    check(
        "broker 4",
        2,
        "group.version=1:upgrade",
        "-> INVALID_UPDATE_VERSION Invalid update version 1 for feature group.version. Broker 4 does not support this \
         feature.",
    );
    check(
        "",
        2,
        "no.such=1:upgrade",
        "-> INVALID_UPDATE_VERSION Invalid update version 1 for feature no.such. Local controller 100 does not support \
         this feature.",
    );
}

#[test]
fn downgrade_must_be_explicit_and_never_loses_metadata() {
    check(
        "feature group.version=1",
        2,
        "group.version=0:upgrade",
        "-> INVALID_UPDATE_VERSION Invalid update version 0 for feature group.version. Can't downgrade the version of \
         this feature without setting the upgrade type to either safe or unsafe downgrade.",
    );
    check(
        "",
        2,
        "group.version=1:safe",
        "-> INVALID_UPDATE_VERSION Invalid update version 1 for feature group.version. Can't downgrade to a newer \
         version.",
    );
    check(
        "",
        2,
        "metadata.version=32:unsafe",
        "-> INVALID_UPDATE_VERSION Unsupported metadata.version downgrade from 33 to 32. Unsafe metadata downgrade is \
         not supported in this version.",
    );
}

#[test]
fn malformed_updates_are_rejected() {
    check(
        "",
        2,
        "no.such=0:unsafe",
        "-> INVALID_UPDATE_VERSION Invalid update version 0 for feature no.such. Feature no.such not found.",
    );
    check(
        "",
        2,
        "metadata.version=32:safe",
        "-> INVALID_UPDATE_VERSION Unsupported metadata.version downgrade from 33 to 32. Refusing to perform the \
         requested downgrade because it might delete metadata information.",
    );
    check(
        "",
        2,
        "group.version=-1:safe",
        "-> INVALID_UPDATE_VERSION Invalid update version -1 for feature group.version. A feature version cannot be \
         less than 0.",
    );
    check(
        "",
        2,
        "group.version=1:other",
        "-> INVALID_UPDATE_VERSION Invalid update version 1 for feature group.version. The controller does not \
         support the given upgrade type.",
    );
}

#[test]
fn one_invalid_update_fails_all_in_every_version() {
    for version in 1..=2 {
        check(
            "",
            version,
            "group.version=1:upgrade no.such=1:upgrade",
            "-> INVALID_UPDATE_VERSION Invalid update version 1 for feature no.such. Local controller 100 does not \
             support this feature.",
        );
    }
}

#[test]
fn older_versions_list_the_updated_features() {
    check(
        "feature transaction.version=2",
        1,
        "group.version=1:upgrade transaction.version=2:upgrade",
        "
        feature group.version=1
        -> group.version NONE
        -> transaction.version NONE
        ",
    );
}
