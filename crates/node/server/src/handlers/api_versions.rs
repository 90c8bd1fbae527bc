//! ApiVersions: the APIs that the listener supports, and the cluster's feature levels (KIP-584).

use auth::RequestContext;
use model::ErrorCode;
use wire::api::{ListenerKind, ZOOKEEPER_APIS};
use wire::messages::api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use wire::messages::{ApiVersionsRequest, ApiVersionsResponse, text};

use crate::context::NodeContext;
use crate::handlers::push_telemetry;
use crate::handlers::voters::KRAFT_VERSION;

/// The first version with the client's software name and version.
const FIRST_SOFTWARE_NAME_VERSION: i16 = 3;

/// Lists the APIs, the supported features and the finalized features.
pub fn handle(
    context: &NodeContext,
    ctx: &RequestContext,
    request: &ApiVersionsRequest,
) -> ApiVersionsResponse {
    let names = [&request.client_software_name, &request.client_software_version];
    if ctx.version >= FIRST_SOFTWARE_NAME_VERSION && !names.iter().all(|name| is_valid_software_name(name)) {
        return ApiVersionsResponse::default().with_error_code(ErrorCode::InvalidRequest.code());
    }
    if let Some(code) = check_target_node(context, request) {
        return ApiVersionsResponse::default().with_error_code(code.code());
    }
    if ctx.version >= FIRST_SOFTWARE_NAME_VERSION {
        ctx.peer.connection.set_software(&request.client_software_name, &request.client_software_version);
    }
    let versioned = context.published.get();
    let supported = context.features.iter().map(|(name, &(min, max))| {
        // Before version 4, clients cannot handle a minimum level of 0 (KAFKA-17011).
        let min = if ctx.version < 4 { min.max(1) } else { min };
        SupportedFeatureKey::default().with_name(text(name)).with_min_version(min).with_max_version(max)
    });
    // `kraft.version` has no feature level record. It follows from whether the quorum is dynamic.
    let is_dynamic = context.metadata.get().is_some_and(|status| status.borrow().has_dynamic_voters);
    let kraft = is_dynamic.then_some((KRAFT_VERSION, 1));
    let features = versioned.image.features().filter(|&(name, _)| name != KRAFT_VERSION).chain(kraft);
    let finalized = features.filter(|&(_, level)| level > 0).map(|(name, level)| {
        FinalizedFeatureKey::default()
            .with_name(text(name))
            .with_min_version_level(level)
            .with_max_version_level(level)
    });
    let mut response = wire::response::api_versions(ctx.peer.listener.kind);
    response
        .api_keys
        .retain(|api| context.client_metrics.is_enabled() || !push_telemetry::is_telemetry_api(api.api_key));
    if versioned.zookeeper.is_some() && ctx.peer.listener.kind == ListenerKind::Broker {
        response.api_keys.extend(ZOOKEEPER_APIS.map(|api| {
            ApiVersion::default().with_api_key(api.key).with_min_version(api.min).with_max_version(api.max)
        }));
        response.api_keys.sort_by_key(|api| api.api_key);
    }
    response
        .with_supported_features(supported.collect())
        .with_finalized_features(finalized.collect())
        .with_finalized_features_epoch(versioned.end_offset.get() - 1)
}

/// Whether `name` is a valid software name or version (KIP-511): letters and digits, with `-` and `.` between
/// them.
fn is_valid_software_name(name: &str) -> bool {
    let is_inner = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'.';
    let is_edge = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
    let name = name.as_bytes();
    is_edge(name.first()) && is_edge(name.last()) && name.iter().all(|&byte| is_inner(byte))
}

/// Checks the cluster id and node id that the client expects. On a mismatch, as after addresses were
/// reassigned, the client must rebootstrap (KIP-1242).
fn check_target_node(context: &NodeContext, request: &ApiVersionsRequest) -> Option<ErrorCode> {
    match (&request.cluster_id, request.node_id) {
        (None, -1) => None,
        // The two must be set together.
        (None, _) | (Some(_), -1) => Some(ErrorCode::InvalidRequest),
        (Some(cluster), node) => {
            let matches = cluster.as_str() == context.cluster.as_str() && node == context.node.get();
            (!matches).then_some(ErrorCode::RebootstrapRequired)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::is_valid_software_name;

    #[test]
    fn software_names_are_validated_as_in_kafka() {
        for name in ["a", "apache-kafka-java", "4.4.0", "v1.2-rc", "librdkafka"] {
            assert!(is_valid_software_name(name), "{name}");
        }
        for name in ["", "-a", "a.", "a b", "a/b", "a_b", "1+3", "-1", "\u{e9}"] {
            assert!(!is_valid_software_name(name), "{name}");
        }
    }
}
