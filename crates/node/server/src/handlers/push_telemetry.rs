//! GetTelemetrySubscriptions and PushTelemetry (KIP-714): clients push their own metrics.
//!
//! As in Kafka, these APIs need no authorization. They are advertised only if an exporter is configured, but
//! always handled.

use auth::RequestContext;
use client_metrics::PushInfo;
use records::codec::Codec;
use wire::api::ApiKey;
use wire::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, PushTelemetryRequest,
    PushTelemetryResponse, from_wire_uuid, text, to_wire_uuid,
};

use crate::context::NodeContext;

/// The accepted compression codecs, in order of preference.
const CODECS: [Codec; 4] = [Codec::Zstd, Codec::Lz4, Codec::Gzip, Codec::Snappy];

/// Whether `api` is one of the two telemetry APIs.
pub fn is_telemetry_api(api: i16) -> bool {
    [ApiKey::GetTelemetrySubscriptions, ApiKey::PushTelemetry].iter().any(|key| *key as i16 == api)
}

/// Returns the client's subscription.
pub fn subscriptions(
    context: &NodeContext,
    ctx: &RequestContext,
    request: &GetTelemetrySubscriptionsRequest,
) -> GetTelemetrySubscriptionsResponse {
    let response = GetTelemetrySubscriptionsResponse::default();
    let manager = &context.client_metrics;
    let (instance, assignment) = match manager.subscription(ctx, from_wire_uuid(request.client_instance_id)) {
        Ok(subscription) => subscription,
        Err(error) => return response.with_error_code(error.code().code()),
    };
    let codecs = CODECS.map(|codec| i8::try_from(codec.bits()).expect("codec ids fit in an i8"));
    let requested = &assignment.requested;
    response
        .with_client_instance_id(to_wire_uuid(instance))
        .with_subscription_id(assignment.id)
        .with_accepted_compression_types(codecs.to_vec())
        .with_push_interval_ms(i32::try_from(requested.interval.as_millis()).unwrap_or(i32::MAX))
        .with_telemetry_max_bytes(i32::try_from(manager.bytes_max()).unwrap_or(i32::MAX))
        .with_delta_temporality(true)
        .with_requested_metrics(requested.prefixes().map(text).collect())
}

/// Accepts a client's metrics.
pub fn push(
    context: &NodeContext,
    ctx: &RequestContext,
    request: &PushTelemetryRequest,
) -> PushTelemetryResponse {
    let push = PushInfo {
        subscription_id: request.subscription_id,
        is_terminating: request.terminating,
        codec: request.compression_type,
        bytes: request.metrics.len(),
    };
    let instance = from_wire_uuid(request.client_instance_id);
    let result = context.client_metrics.push(ctx, instance, &push, &request.metrics);
    PushTelemetryResponse::default().with_error_code(result.err().map_or(0, |code| code.code()))
}
