//! Checks that no input makes the decoders panic or exceed their memory bound, and that every request can fail.
//!
//! For a longer run with ten million frames:
//! `cargo run --release -p kastle-wire --example bounds_storm -- --frames 10000000`

use std::collections::BTreeSet;

use bytes::Bytes;
use fastrand::Rng;
use kastle_wire::api::{ApiKey, SERVED};
use kastle_wire::bounds::BoundsError;
use kastle_wire::frame::LENGTH_BYTES;
use kastle_wire::header::RequestHeader;
use kastle_wire::messages::{RequestKind, ResponseKind};
use kastle_wire::{client, errors, request, response};
use model::ErrorCode;

use crate::fuzz::{self, Direction};

/// Calls `each` with every message in every version.
fn messages(mut each: impl FnMut(Direction, ApiKey, i16)) {
    for api in ApiKey::iter() {
        for direction in [Direction::Request, Direction::Response] {
            api.versions().for_each(|version| each(direction, api, version));
        }
    }
}

#[test]
fn valid_bodies_of_every_version_pass_validation_and_round_trip() {
    let mut random = Rng::with_seed(1);
    messages(|direction, api, version| {
        for _ in 0..20 {
            let body = fuzz::valid_body(direction, api, version, false, &mut random);
            let validated = fuzz::validate(direction, api, version, &body);
            assert!(validated.is_ok(), "{validated:?}: {direction:?} {api:?} {version}: {body:02x?}");
            let result = reencode(direction, api, version, &body);
            assert!(matches!(result, Ok(Ok(_))), "{result:?}: {direction:?} {api:?} {version}: {body:02x?}");
        }
    });
}

/// Decodes a body, encodes it again, and validates the result.
fn reencode(
    direction: Direction,
    api: ApiKey,
    version: i16,
    body: &[u8],
) -> Result<Result<usize, BoundsError>, String> {
    let mut bytes = Bytes::copy_from_slice(body);
    let mut out = Vec::new();
    match direction {
        Direction::Request => RequestKind::decode(api, &mut bytes, version)?.encode(&mut out, version)?,
        Direction::Response => ResponseKind::decode(api, &mut bytes, version)?.encode(&mut out, version)?,
    }
    assert!(bytes.is_empty(), "the decoder left {} bytes", bytes.len());
    Ok(fuzz::validate(direction, api, version, &out))
}

#[test]
fn truncated_bodies_are_rejected() {
    let mut random = Rng::with_seed(2);
    messages(|direction, api, version| {
        let body = fuzz::valid_body(direction, api, version, false, &mut random);
        for end in 0..body.len().min(300) {
            let validated = fuzz::validate(direction, api, version, &body[..end]);
            assert!(validated.is_err(), "{direction:?} {api:?} {version}, {end} of {}", body.len());
        }
    });
}

/// CVE-2026-111115, CVE-2026-111108.
#[test]
fn a_storm_of_frames_neither_panics_nor_takes_more_memory_than_promised() {
    let mut report = fuzz::Report::default();
    fuzz::run(3, 0, 200_000, &mut report);
    assert!(report.accepted > 50_000 && report.rejected > 50_000, "{report:?}");
}

#[test]
fn every_served_version_has_an_error_response_that_reports_the_error() {
    let mut random = Rng::with_seed(4);
    for api in SERVED {
        for version in api.min..=api.max {
            let mut codes = BTreeSet::new();
            // Some random requests have no items, so their error response has no code.
            for _ in 0..32 {
                let api_key = api.key as i16;
                let header =
                    RequestHeader { api_key, api_version: version, correlation_id: 5, client_id: None };
                let body = fuzz::valid_body(Direction::Request, api.key, version, false, &mut random);
                let request = request::decode(&header, body.into()).expect("a valid body");
                let response = errors::respond(&request, version, ErrorCode::NotController, Some("why"));
                let response = response.unwrap_or_else(|| panic!("{} has no error response", api.name));
                errors::each_code(&response, |code| _ = codes.insert(code));
                let mut frame = Vec::new();
                assert_eq!(
                    response::encode(5, api.key, version, &response, &mut frame),
                    Ok(()),
                    "{request:?}"
                );
                let decoded =
                    client::decode_response(api.key, version, Bytes::from(frame).slice(LENGTH_BYTES..));
                assert!(matches!(decoded, Ok((5, _))), "{} {version}: {decoded:?}", api.name);
            }
            assert_eq!(codes, [ErrorCode::NotController.code()].into(), "{} {version}", api.name);
        }
    }
}
