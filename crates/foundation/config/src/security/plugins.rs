//! Security keys that select a Java class or a Java security provider.
//!
//! Kastle implements the behavior of Kafka's built-in classes and accepts their names. Any other name is an error,
//! because the class could deny access that Kastle would allow.

use super::{listener_value, prefixes};
use crate::key::Value;
use crate::listener::Listeners;
use crate::reader::Reader;
use crate::table;

pub(super) const SECURITY_PROVIDERS: &str = "security.providers";
const PACKAGE: &str = "org.apache.kafka.common.security.";

/// Each key, and its built-in classes relative to [`PACKAGE`].
const CLASSES: [(&str, &[&str]); 9] = [
    ("principal.builder.class", &["authenticator.DefaultKafkaPrincipalBuilder"]),
    (
        "sasl.client.callback.handler.class",
        &[
            "authenticator.SaslClientCallbackHandler",
            "kerberos.KerberosClientCallbackHandler",
            "oauthbearer.internals.OAuthBearerSaslClientCallbackHandler",
        ],
    ),
    (
        "sasl.login.callback.handler.class",
        &[
            "authenticator.AbstractLogin$DefaultLoginCallbackHandler",
            "oauthbearer.OAuthBearerLoginCallbackHandler",
            "oauthbearer.secured.OAuthBearerLoginCallbackHandler",
            "oauthbearer.internals.unsecured.OAuthBearerUnsecuredLoginCallbackHandler",
        ],
    ),
    (
        "sasl.login.class",
        &[
            "authenticator.DefaultLogin",
            "kerberos.KerberosLogin",
            "oauthbearer.internals.OAuthBearerRefreshingLogin",
        ],
    ),
    (
        "sasl.oauthbearer.jwt.retriever.class",
        &[
            "oauthbearer.DefaultJwtRetriever",
            "oauthbearer.ClientCredentialsJwtRetriever",
            "oauthbearer.FileJwtRetriever",
        ],
    ),
    (
        "sasl.oauthbearer.jwt.validator.class",
        &[
            "oauthbearer.DefaultJwtValidator",
            "oauthbearer.BrokerJwtValidator",
            "oauthbearer.ClientJwtValidator",
        ],
    ),
    (
        "sasl.server.callback.handler.class",
        &[
            "authenticator.SaslServerCallbackHandler",
            "plain.internals.PlainServerCallbackHandler",
            "scram.internals.ScramServerCallbackHandler",
            "oauthbearer.OAuthBearerValidatorCallbackHandler",
            "oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
            "oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler",
        ],
    ),
    (SECURITY_PROVIDERS, &[]),
    ("ssl.engine.factory.class", &["ssl.DefaultSslEngineFactory", "ssl.CommonNameLoggingSslEngineFactory"]),
];

const STORE_TYPES: &[&str] = &["JKS", "PKCS12", "PEM", "JCEKS"];

/// Each key, and the names that the JDK has built in. Other names come from providers such as FIPS modules.
const TLS_NAMES: [(&str, &[&str]); 7] = [
    ("ssl.keymanager.algorithm", &["SunX509", "NewSunX509", "PKIX"]),
    ("ssl.keystore.type", STORE_TYPES),
    ("ssl.protocol", &["TLSv1.3", "TLSv1.2", "TLS", "TLSv1.1", "TLSv1", "SSL", "SSLv3"]),
    ("ssl.provider", &["SunJSSE"]),
    (
        "ssl.secure.random.implementation",
        &["NativePRNG", "NativePRNGBlocking", "NativePRNGNonBlocking", "DRBG", "SHA1PRNG"],
    ),
    ("ssl.trustmanager.algorithm", &["PKIX", "SunPKIX", "X509", "X.509", "SunX509"]),
    ("ssl.truststore.type", STORE_TYPES),
];

/// The keys that make Kafka authenticate at the token endpoint with a signed assertion.
const ASSERTIONS: [&str; 2] =
    ["sasl.oauthbearer.assertion.file", "sasl.oauthbearer.assertion.private.key.file"];

/// Checks the classes that are set for the whole node, or for a listener that it uses.
pub(super) fn check_classes(reader: &mut Reader<'_>, listeners: &Listeners) {
    for entry in reader.properties().iter() {
        let is_used = prefixes::split(&entry.key).is_none_or(|(name, _)| listeners.used(name).is_some());
        if let Some(known) = table::find_prefixed(&entry.key).filter(|_| is_used) {
            check_class(reader, &entry.key, known.name);
        }
    }
}

/// Checks the classes of a client's file.
pub(super) fn check_client_classes(reader: &mut Reader<'_>) {
    for (key, _) in CLASSES {
        check_class(reader, key, key);
    }
}

/// Checks the Java algorithm and provider names of a listener with TLS.
pub(super) fn check_tls(reader: &mut Reader<'_>, listener: &str) {
    for (key, names) in TLS_NAMES {
        let (key, Some(Value::Text(name))) = listener_value(reader, listener, key) else { continue };
        if !name.is_empty() && !names.iter().any(|known| known.eq_ignore_ascii_case(&name)) {
            let advice = format!("remove the key, or use one of {}", names.join(", "));
            reader.problem(
                &key,
                "Kastle loads no Java security providers, and does not support this",
                advice,
            );
        }
    }
}

/// Rejects assertions for connections to `listener` that use OAUTHBEARER.
pub(super) fn check_assertions(reader: &mut Reader<'_>, listener: &str) {
    let own = format!("listener.name.{}.", listener.to_lowercase());
    for prefix in ["", &own, &format!("{own}oauthbearer.")] {
        for key in ASSERTIONS.map(|key| format!("{prefix}{key}")) {
            if reader.raw(&key).is_some_and(|file| !file.trim().is_empty()) {
                let advice = "remove the key, and use a client secret or a file: URL with a token";
                reader.problem(&key, "Kastle cannot request tokens with an assertion", advice);
            }
        }
    }
}

/// Checks `key`, which is `base` with or without a prefix.
fn check_class(reader: &mut Reader<'_>, key: &str, base: &str) {
    let Some((_, built_in)) = CLASSES.iter().find(|(name, _)| *name == base) else { return };
    let class = reader.raw(key).unwrap_or_default().trim();
    if !class.is_empty() && !class.strip_prefix(PACKAGE).is_some_and(|name| built_in.contains(&name)) {
        let cause = "Kastle runs no Java classes, so this security setting would have no effect";
        reader.problem(key, cause, "remove the key to use the built-in behavior");
    }
}
