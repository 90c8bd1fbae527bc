//! Tests with keys and tokens that Java's Nimbus JOSE library made, in the forms that common issuers use.
//!
//! `samples/Generate.java` writes `samples/issuers.json`.

use std::time::Duration;

use model::Timestamp;
use serde_json::Value;

use super::{Keys, TokenRules};

#[test]
fn key_sets_and_tokens_of_common_issuers_are_accepted() {
    let samples: Vec<Value> = serde_json::from_str(include_str!("samples/issuers.json")).expect("JSON");
    assert!(samples.len() >= 20);
    let rules = TokenRules {
        issuer: Some("https://issuer".to_owned()),
        audience: vec!["kafka".to_owned()],
        sub_claim: "sub".to_owned(),
        scope_claim: "scope".to_owned(),
        clock_skew: Duration::ZERO,
    };
    let validate = |jwks: &str, token: &str| {
        let keys = Keys::read(jwks.as_bytes()).map_err(|error| error.to_string())?;
        let token = rules.validate(token, &keys, Timestamp::new(1_700_000_000_000));
        token.map(|token| token.user).map_err(|error| error.to_string())
    };
    for sample in samples {
        let text = |key: &str| sample[key].as_str().expect("a string");
        let (name, jwks, token) = (text("name"), sample["jwks"].to_string(), text("token"));
        if let Some(expected) = sample["error"].as_str() {
            let error = validate(&jwks, token).expect_err(name);
            assert!(error.contains(expected), "{name}: {error}");
            continue;
        }
        assert_eq!(validate(&jwks, token).as_deref(), Ok("alice"), "{name}");
        assert!(validate(&format!("\u{feff}{jwks}"), token).is_ok(), "{name} with a byte order mark");
        let (signed, signature) = token.rsplit_once('.').expect("three parts");
        let other = if &signature[9..10] == "A" { 'B' } else { 'A' };
        let tampered = format!("{signed}.{}{other}{}", &signature[..9], &signature[10..]);
        assert_eq!(validate(&jwks, &tampered), Err("invalid token signature".to_owned()), "{name}");
    }
}
