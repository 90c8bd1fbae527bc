//! Tests of valid, invalid and forged tokens.

use std::time::Duration;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hmac::{Hmac, KeyInit, Mac};
use model::Timestamp;
use serde_json::{Value, json};
use sha2::Sha256;

use super::{JwksError, Keys, Token, TokenError, TokenRules};

const NOW: i64 = 1_700_000_000;

/// An issuer with a key of its own.
struct Issuer(EcdsaKeyPair);

impl Issuer {
    fn new() -> Self {
        let (random, algorithm) = (SystemRandom::new(), &ECDSA_P256_SHA256_FIXED_SIGNING);
        let key = EcdsaKeyPair::generate_pkcs8(algorithm, &random).expect("a key");
        Self(EcdsaKeyPair::from_pkcs8(algorithm, key.as_ref()).expect("a generated key"))
    }

    /// Both coordinates.
    fn public_key(&self) -> &[u8] {
        &self.0.public_key().as_ref()[1..]
    }

    fn jwk(&self, id: &str) -> Value {
        let (x, y) = self.public_key().split_at(32);
        json!({ "kty": "EC", "crv": "P-256", "use": "sig", "kid": id, "x": encoded(x), "y": encoded(y) })
    }

    fn keys(&self, id: &str) -> Keys {
        published(&[self.jwk(id)])
    }

    fn sign(&self, header: &Value, claims: &Value) -> String {
        let signed = format!("{}.{}", encoded(header.to_string()), encoded(claims.to_string()));
        let signature = self.0.sign(&SystemRandom::new(), signed.as_bytes()).expect("signing succeeds");
        format!("{signed}.{}", encoded(signature))
    }
}

fn encoded(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

fn published(keys: &[Value]) -> Keys {
    Keys::read(json!({ "keys": keys }).to_string().as_bytes()).expect("keys")
}

fn rules() -> TokenRules {
    TokenRules {
        issuer: Some("https://issuer".to_owned()),
        audience: vec!["kafka".to_owned(), "kastle".to_owned()],
        sub_claim: "sub".to_owned(),
        scope_claim: "scope".to_owned(),
        clock_skew: Duration::from_secs(30),
    }
}

/// Valid claims with some replaced; `null` removes one.
fn claims(changed: Value) -> Value {
    let mut claims = json!({
        "iss": "https://issuer", "aud": "kafka", "sub": "alice", "exp": NOW + 300, "iat": NOW, "scope": "a b",
    });
    for (name, value) in changed.as_object().expect("claims") {
        claims[name] = value.clone();
    }
    claims.as_object_mut().expect("claims").retain(|_, value| !value.is_null());
    claims
}

/// Validates a token with these claims.
fn check(changed: Value, expected: Result<&str, TokenError>) {
    let issuer = Issuer::new();
    let token = issuer.sign(&json!({ "alg": "ES256", "kid": "k" }), &claims(changed.clone()));
    let result = rules().validate(&token, &issuer.keys("k"), Timestamp::new(NOW * 1_000));
    assert_eq!(
        result.as_ref().map(|token| token.user.as_str()),
        expected.as_ref().map(|user| *user),
        "{changed}"
    );
}

fn claim(name: &str) -> TokenError {
    TokenError::Claim(name.to_owned())
}

#[test]
fn claims_are_validated() {
    let at = |seconds: i64| Timestamp::new(seconds * 1_000);
    check(json!({}), Ok("alice"));
    check(json!({ "aud": ["other", "kastle"], "nbf": NOW + 29, "scope": ["a", "b"] }), Ok("alice"));
    check(json!({ "exp": NOW - 29, "scope": null }), Ok("alice"));
    check(json!({ "exp": NOW - 30 }), Err(TokenError::Expired(at(NOW - 30))));
    check(json!({ "exp": -1e300 }), Err(claim("exp")));
    check(json!({ "nbf": NOW + 31 }), Err(TokenError::TooEarly(at(NOW + 31))));
    check(json!({ "exp": null }), Err(claim("exp")));
    check(json!({ "exp": "tomorrow" }), Err(claim("exp")));
    check(json!({ "nbf": "yesterday" }), Err(claim("nbf")));
    check(
        json!({ "iss": "https://issuer.example" }),
        Err(TokenError::Issuer("\"https://issuer.example\"".to_owned())),
    );
    check(json!({ "iss": null }), Err(TokenError::Issuer("null".to_owned())));
    check(json!({ "aud": "other" }), Err(TokenError::Audience("\"other\"".to_owned())));
    check(json!({ "aud": null }), Err(TokenError::Audience("null".to_owned())));
    check(json!({ "sub": null }), Err(claim("sub")));
    check(json!({ "sub": " " }), Err(claim("sub")));
    check(json!({ "sub": 7 }), Err(claim("sub")));
    check(json!({ "scope": 7 }), Err(claim("scope")));
}

/// CVE-2026-33557.
#[test]
fn forged_tokens_are_rejected() {
    let (issuer, other_issuer) = (Issuer::new(), Issuer::new());
    let (keys, now) = (issuer.keys("k"), Timestamp::new(NOW * 1_000));
    let validate = |token: &str| rules().validate(token, &keys, now).map(|token| token.user);
    let header = json!({ "alg": "ES256", "kid": "k" });
    let token = issuer.sign(&header, &claims(json!({})));
    assert_eq!(validate(&token), Ok("alice".to_owned()));
    assert_eq!(validate(&other_issuer.sign(&header, &claims(json!({})))), Err(TokenError::Signature));
    assert_eq!(
        validate(&issuer.sign(&json!({ "alg": "ES256", "kid": "other" }), &claims(json!({})))),
        Err(TokenError::UnknownKey)
    );
    // A signature of other claims.
    let [header_part, _, signature] = token.split('.').collect::<Vec<_>>()[..] else { panic!("three parts") };
    let admin = encoded(claims(json!({ "sub": "admin" })).to_string());
    assert_eq!(validate(&format!("{header_part}.{admin}.{signature}")), Err(TokenError::Signature));
    // Unsigned tokens, with every spelling of the algorithm.
    for none in ["none", "None", "NONE", ""] {
        let header = encoded(json!({ "alg": none, "kid": "k" }).to_string());
        for end in ["", signature] {
            assert_eq!(validate(&format!("{header}.{admin}.{end}")), Err(TokenError::Malformed), "{none}");
        }
    }
    assert_eq!(validate(&format!("{header_part}.{admin}.")), Err(TokenError::Signature));
    // Algorithm confusion: the public key is used as an HMAC secret.
    let header = encoded(json!({ "alg": "HS256", "kid": "k" }).to_string());
    for secret in [issuer.public_key(), issuer.0.public_key().as_ref()] {
        let mut mac = <Hmac<Sha256> as KeyInit>::new_from_slice(secret).expect("a key");
        mac.update(format!("{header}.{admin}").as_bytes());
        let forged = format!("{header}.{admin}.{}", encoded(mac.finalize().into_bytes()));
        assert_eq!(validate(&forged), Err(TokenError::Malformed));
    }
    let critical = json!({ "alg": "ES256", "kid": "k", "crit": ["b64"], "b64": false });
    assert_eq!(validate(&issuer.sign(&critical, &claims(json!({})))), Err(TokenError::Malformed));
    let own_key = json!({ "alg": "ES256", "jwk": other_issuer.jwk("k") });
    assert_eq!(validate(&other_issuer.sign(&own_key, &claims(json!({})))), Err(TokenError::Signature));
    for end in 0..token.len() {
        assert!(validate(&token[..end]).is_err(), "{end}");
    }
}

/// The example of RFC 7515, appendix A.2.
#[test]
fn an_rsa_key_verifies_only_its_declared_algorithm() {
    let token = "eyJhbGciOiJSUzI1NiJ9.eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19\
                 yb290Ijp0cnVlfQ.cC4hiUPoj9Eetdgtv3hF80EGrhuB__dzERat0XF9g2VtQgr9PJbu3XOiZj5RZmh7AAuHIm4Bh-0Qc_lF5YKt_O\
                 8W2Fp5jujGbds9uJdbF9CUAr7t1dnZcAcQjbKBYNX4BAynRFdiuB--f_nZLgrnbyTyWzO75vRK5h6xBArLIARNPvkSjtQBMHlb1L07\
                 Qe7K0GarZRmB_eSN9383LcOLn6_dO--xi12jzDwusC-eOkHWEsqtFZESc6BfI7noOPqvhJ1phCnvWh6IeYI2w9QOYEUipUTI8np6Lb\
                 gGY9Fs98rqVt5AXLIhWkWywlVmtVrBp0igcN_IoypGlUPQGe77Rw";
    let modulus = "ofgWCuLjybRlzo0tZWJjNiuSfb4p4fAkd_wWJcyQoTbji9k0l8W26mPddxHmfHQp-Vaw-4qPCJrcS2mJPMEzP1Pt0Bm4d4QlL-yRT-\
                   SFd2lZS-pCgNMsD1W_YpRPEwOWvG6b32690r2jZ47soMZo9wGzjb_7OMg0LOL-bSf63kpaSHSXndS5z5rexMdbBYUsLA9e-KXBdQOS\
                   -UTo7WTBEMa2R2CapHg665xsmtdVMTBQY4uDZlxvb3qCo5ZwKh9kG4LT6_I5IhlJH7aGhyxXFvUK-DWNmoudF8NAco9_h9iaGNj8q2\
                   ethFkMLs91kzk2PAcDTW9gb54h4FRWyuXpoQ";
    let rsa = json!({ "kty": "RSA", "n": modulus, "e": "AQAB" });
    let rules = TokenRules { issuer: None, audience: Vec::new(), sub_claim: "iss".to_owned(), ..rules() };
    let now = Timestamp::new(1_300_819_000_000);
    let joe = Token { user: "joe".to_owned(), expires: Timestamp::new(1_300_819_410_000) };
    // The header has no key id, so each key is tried.
    let keys = published(&[Issuer::new().jwk("a"), rsa.clone()]);
    assert_eq!(rules.validate(token, &keys, now), Ok(joe));
    let mut other = rsa;
    other["alg"] = json!("PS256");
    assert_eq!(rules.validate(token, &published(&[other]), now), Err(TokenError::UnknownKey));
}

#[test]
fn only_public_signing_keys_are_used() {
    let issuer = Issuer::new();
    let mut encrypting = issuer.jwk("e");
    encrypting["use"] = json!("enc");
    let secret = json!({ "kty": "oct", "kid": "s", "k": "c2VjcmV0" });
    let odd = json!({ "kty": "made-up", "kid": "o" });
    let keys = published(&[encrypting.clone(), secret.clone(), odd.clone(), json!(7), issuer.jwk("k")]);
    let signed_with = |id: &str| issuer.sign(&json!({ "alg": "ES256", "kid": id }), &claims(json!({})));
    assert_eq!(
        ["k", "e", "s", "o"].map(|id| keys.missing_key_id(&signed_with(id)).is_none()),
        [true, false, false, false]
    );
    assert!(keys.missing_key_id("nonsense").is_none(), "other keys would not help");
    let none = json!({ "keys": [encrypting, secret, odd] }).to_string();
    assert_eq!(Keys::read(none.as_bytes()).err(), Some(JwksError::Empty));
    assert!(matches!(Keys::read(b"<html>").err(), Some(JwksError::Malformed)));
}
