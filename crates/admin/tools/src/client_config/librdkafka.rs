//! Translates the property names and the file syntax of librdkafka and kcat into those of the Java client.
//!
//! If a setting has both names, the Java name wins. No message quotes a value that may be a secret.

use std::path::Path;

use config::{Entry, Properties};

use super::read_bounded;
use crate::failure::print_note;

/// librdkafka's other name for `bootstrap.servers`.
pub const BROKER_LIST: &str = "metadata.broker.list";
/// The names that only librdkafka has, and whose values are not secret.
pub const PUBLIC_NAMES: [&str; 12] = [
    BROKER_LIST,
    "sasl.mechanisms",
    "sasl.username",
    "sasl.kerberos.principal",
    "sasl.kerberos.keytab",
    "sasl.oauthbearer.method",
    "sasl.oauthbearer.client.id",
    "ssl.ca.location",
    "ssl.certificate.location",
    "ssl.key.location",
    VERIFICATION,
    "ssl.curves.list",
];
const SECRET_NAMES: [&str; 5] =
    ["sasl.password", "sasl.oauthbearer.client.secret", "ssl.ca.pem", "ssl.certificate.pem", "ssl.key.pem"];
/// The prefixes of names that only the Java client has.
const JAVA_PREFIXES: [&str; 6] =
    [JAAS, "ssl.truststore.", "ssl.keystore.type", "ssl.keystore.key", "config.providers", "java."];
/// Settings that differ only in name.
const RENAMED: [(&str, &str); 4] = [
    ("sasl.mechanisms", MECHANISM),
    ("sasl.oauthbearer.client.id", "sasl.oauthbearer.client.credentials.client.id"),
    ("sasl.oauthbearer.client.secret", "sasl.oauthbearer.client.credentials.client.secret"),
    ("ssl.ca.pem", TRUSTED_CERTIFICATES),
];

const JAAS: &str = "sasl.jaas.config";
const MECHANISM: &str = "sasl.mechanism";
const TRUSTED_CERTIFICATES: &str = "ssl.truststore.certificates";
const VERIFICATION: &str = "enable.ssl.certificate.verification";

/// Whether settings with these keys are written for librdkafka, and not for Java.
pub fn is_dialect<'a>(keys: impl Iterator<Item = &'a str>) -> bool {
    let mut has_own_name = false;
    for key in keys {
        if JAVA_PREFIXES.iter().any(|prefix| key.starts_with(prefix)) {
            return false;
        }
        has_own_name |= PUBLIC_NAMES.contains(&key) || SECRET_NAMES.contains(&key);
    }
    has_own_name
}

/// Escapes a file that is written for librdkafka, or returns `None` for a Java file. kcat trims each line, and
/// keeps every backslash except one before `:` or `=`.
pub fn to_java_syntax(bytes: &[u8]) -> Option<Vec<u8>> {
    let bytes = config::without_byte_order_mark(bytes);
    let text = std::str::from_utf8(&bytes).ok()?.replace("\r\n", "\n");
    let lines = || text.split(['\n', '\r']).map(str::trim_ascii);
    let escape = |line: &str| line.replace("\\:", ":").replace("\\=", "=").replace('\\', "\\\\") + "\n";
    is_dialect(lines().filter_map(|line| line.split(['=', ':', ' ']).next()))
        .then(|| lines().map(escape).collect::<String>().into_bytes())
}

/// Adds librdkafka's default port to each address without one.
pub fn with_default_ports(list: &str) -> String {
    let complete = |address: &str| {
        let host = address.rsplit("://").next().unwrap_or(address);
        if host.contains(':') && !host.ends_with(']') {
            address.to_owned()
        } else {
            format!("{address}:9092")
        }
    };
    list.split([',', ' ']).filter(|it| !it.is_empty()).map(complete).collect::<Vec<_>>().join(",")
}

/// Adds the Java equivalent of each librdkafka setting. An error is the cause.
pub fn translate(properties: &mut Properties, is_dialect: bool) -> Result<(), String> {
    for (name, java_name) in RENAMED {
        if let Some(entry) = get(properties, name).filter(|_| properties.get(java_name).is_none()) {
            properties.add(java_name, &entry.value, entry.location);
        }
    }
    let protocol = get(properties, "security.protocol").map(|it| it.value.trim().to_ascii_uppercase());
    let protocol = protocol.unwrap_or_default();
    let warn_unused = |name: &str, needed: &str| {
        if let Some(entry) = get(properties, name) {
            print_note(format_args!(
                "{}: {name} has no effect; set security.protocol to {needed}",
                entry.location
            ));
        }
    };
    let (has_tls, has_sasl) = (protocol.ends_with("SSL"), protocol.starts_with("SASL"));
    if !has_tls {
        warn_unused("ssl.ca.location", "ssl or sasl_ssl");
    }
    if !has_sasl {
        warn_unused("sasl.username", "sasl_ssl or sasl_plaintext");
    }
    if has_tls {
        translate_trust(properties)?;
        translate_identity(properties)?;
        translate_tls_options(properties, is_dialect);
    }
    if has_sasl && properties.get(JAAS).is_none() {
        translate_credentials(properties, is_dialect)?;
    }
    Ok(())
}

/// Returns an entry that has a value.
fn get(properties: &Properties, key: &str) -> Option<Entry> {
    properties.get(key).filter(|entry| !entry.value.is_empty()).cloned()
}

fn translate_trust(properties: &mut Properties) -> Result<(), String> {
    let has_truststore = ["ssl.truststore.location", TRUSTED_CERTIFICATES].map(|key| get(properties, key));
    // `probe` selects the system's CAs, which are the default.
    let entry = get(properties, "ssl.ca.location").filter(|entry| entry.value.trim() != "probe");
    let (Some(entry), [None, None]) = (entry, has_truststore) else { return Ok(()) };
    let text = match std::fs::read_dir(entry.value.trim()) {
        Ok(files) => {
            let files = files.flatten().map(|file| file.path()).filter(|path| path.is_file());
            let texts = files.filter_map(|path| String::from_utf8(read_bounded(&path).ok()?).ok());
            texts.filter(|text| text.contains("-BEGIN CERTIFICATE-")).collect::<Vec<_>>().join("\n")
        }
        Err(_) => read_text(&entry)?,
    };
    // An empty truststore would select the system's CAs.
    if !text.contains("CERTIFICATE-") {
        return Err(format!("{}: ssl.ca.location has no PEM certificate", entry.location));
    }
    properties.add(TRUSTED_CERTIFICATES, &text, entry.location);
    Ok(())
}

fn translate_identity(properties: &mut Properties) -> Result<(), String> {
    if ["ssl.keystore.location", "ssl.keystore.key"].iter().any(|key| get(properties, key).is_some()) {
        return Ok(());
    }
    let find = |part: &str| {
        get(properties, &format!("ssl.{part}.pem"))
            .or_else(|| get(properties, &format!("ssl.{part}.location")))
    };
    let (certificate, key) = match (find("certificate"), find("key")) {
        (Some(certificate), Some(key)) => (certificate, key),
        (None, None) => return Ok(()),
        _ => {
            return Err(
                "a client certificate needs both ssl.certificate.location and ssl.key.location".into()
            );
        }
    };
    for (entry, java_name) in [(certificate, "ssl.keystore.certificate.chain"), (key, "ssl.keystore.key")] {
        let text = if entry.key.ends_with(".pem") { entry.value.clone() } else { read_text(&entry)? };
        if !text.contains("-BEGIN ") {
            return Err(format!("{}: {} has no PEM text", entry.location, entry.key));
        }
        properties.add(java_name, &text, entry.location);
    }
    Ok(())
}

fn read_text(entry: &Entry) -> Result<String, String> {
    let (path, Entry { key, location, .. }) = (entry.value.trim(), entry);
    if path.contains("-BEGIN ") {
        return Err(format!("{location}: {key} is PEM text, but must be the path of a file"));
    }
    match read_bounded(Path::new(path)) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&config::without_byte_order_mark(&bytes)).into_owned()),
        Err(error) => Err(format!("{location}: cannot read {key} {}: {error}", entry.written().trim())),
    }
}

fn translate_tls_options(properties: &mut Properties, is_dialect: bool) {
    let has_value =
        |entry: &Entry, values: &[&str]| values.contains(&&*entry.value.trim().to_ascii_lowercase());
    let host_check = get(properties, "ssl.endpoint.identification.algorithm");
    if let Some(entry) = host_check.filter(|entry| has_value(entry, &["none"])) {
        properties.add(&entry.key, "", entry.location);
    }
    if let Some(entry) = get(properties, VERIFICATION).filter(|entry| has_value(entry, &["false", "f", "0"]))
    {
        print_note(format_args!(
            "{}: {VERIFICATION}=false has no effect, because certificates are always verified; set ssl.ca.location",
            entry.location
        ));
    }
    let suites = get(properties, "ssl.cipher.suites");
    if let Some(entry) = suites.filter(|entry| is_dialect && !entry.value.starts_with("TLS_")) {
        print_note(format_args!(
            "{}: an OpenSSL cipher list has no effect; use Java's names",
            entry.location
        ));
        properties.add(&entry.key, "", entry.location);
    }
}

fn translate_credentials(properties: &mut Properties, is_dialect: bool) -> Result<(), String> {
    let (user, password) = (get(properties, "sasl.username"), get(properties, "sasl.password"));
    let mechanism = get(properties, MECHANISM).map(|entry| entry.value.trim().to_owned());
    let Some(origin) = get(properties, "security.protocol").map(|entry| entry.location) else {
        return Ok(());
    };
    let quoted = |entry: &Entry| {
        let escaped = entry.value.replace('\\', "\\\\").replace('"', "\\\"");
        format!("\"{}\"", escaped.replace('\n', "\\n").replace('\r', "\\r"))
    };
    let module = match (mechanism.as_deref(), &user, &password) {
        (Some(name @ ("PLAIN" | "SCRAM-SHA-256" | "SCRAM-SHA-512")), Some(user), Some(password)) => {
            let class = if name == "PLAIN" { "plain.PlainLoginModule" } else { "scram.ScramLoginModule" };
            let (user, password) = (quoted(user), quoted(password));
            format!("org.apache.kafka.common.security.{class} required username={user} password={password};")
        }
        _ if !is_dialect || properties.jaas_file().is_some() => return Ok(()),
        (Some(name @ ("PLAIN" | "SCRAM-SHA-256" | "SCRAM-SHA-512")), ..) => {
            return Err(format!("{name} needs sasl.username and sasl.password"));
        }
        (None, Some(_), _) => {
            return Err(
                "set sasl.mechanisms to PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512 for sasl.username".into()
            );
        }
        (None | Some("GSSAPI"), ..) => {
            if get(properties, "sasl.kerberos.service.name").is_none() {
                properties.add("sasl.kerberos.service.name", "kafka", origin.clone());
            }
            let principal = get(properties, "sasl.kerberos.principal").map(|entry| quoted(&entry));
            let options = match get(properties, "sasl.kerberos.keytab") {
                Some(keytab) => {
                    let principal = principal.map(|name| format!(" principal={name}")).unwrap_or_default();
                    format!("useKeyTab=true keyTab={}{principal}", quoted(&keytab))
                }
                None => "useTicketCache=true".to_owned(),
            };
            format!("com.sun.security.auth.module.Krb5LoginModule required {options};")
        }
        _ => {
            if let Some(entry) = get(properties, "sasl.oauthbearer.extensions") {
                print_note(format_args!(
                    "{}: {} is not supported, and has no effect",
                    entry.location, entry.key
                ));
            }
            return Ok(());
        }
    };
    properties.add(JAAS, &module, origin);
    Ok(())
}
