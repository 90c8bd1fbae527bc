//! Reading of stores that Java, OpenSSL and NSS wrote, and of damaged copies.

use std::path::{Path, PathBuf};

use config::{Properties, TlsConfig};

use super::{identities, identity, parse, trusted};
use crate::identity::Identity;
use crate::names;

mod mutations;

const SUBJECT: &str = "CN=broker1.example.com,OU=Brokers,O=Example\\, Inc.,C=DE";

/// Samples of one identity, with the store password and the key password.
const KEY_STORES: [(&str, &str, &str); 8] = [
    ("plain.pem", "", ""),
    ("encrypted.pem", "", "changeit"),
    ("java.jks", "changeit", "keypass"),
    ("java.jceks", "changeit", "keypass"),
    ("java.p12", "changeit", ""),
    ("openssl.p12", "changeit", "unused"),
    ("legacy.p12", "changeit", ""),
    ("nss-ber.p12", "changeit", ""),
];

fn sample(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("src/stores/samples").join(file)
}

fn config(lines: &str) -> TlsConfig {
    let text = format!("security.protocol=SSL\n{lines}");
    let properties = Properties::parse("f", text.as_bytes()).expect("valid syntax");
    config::client_security(&properties).expect("valid settings").tls.expect("TLS")
}

fn key_store(file: &str, password: &str, key_password: &str) -> TlsConfig {
    let path = sample(file).display().to_string();
    config(&format!(
        "ssl.keystore.location={path}\nssl.keystore.password={password}\nssl.key.password={key_password}"
    ))
}

fn open(config: &TlsConfig) -> Result<Identity, String> {
    identity(config).map(|identity| identity.expect("a key")).map_err(|error| error.to_string())
}

#[test]
fn every_format_yields_the_same_identity() {
    let plain = open(&key_store("plain.pem", "", "")).expect("an identity");
    assert_eq!(names::subject(&plain.chain[0]).as_deref(), Some(SUBJECT));
    for (file, password, key_password) in KEY_STORES {
        let chain = open(&key_store(file, password, key_password)).map(|identity| identity.chain);
        assert_eq!(chain.as_ref(), Ok(&plain.chain), "{file}");
    }
    assert!(open(&key_store("sec1.pem", "", "")).is_ok());
}

#[test]
fn every_format_yields_the_same_trusted_certificates() {
    let read =
        |file, password| trusted(&key_store(file, password, "").keystore.expect("a store")).expect(file);
    let plain = read("trust.pem", "");
    for (file, password) in [("trust.jks", "changeit"), ("trust.jks", ""), ("trust.p12", "changeit")] {
        assert_eq!(read(file, password), plain, "{file}");
    }
}

#[test]
fn an_error_names_the_file_and_the_cause_but_no_password() {
    for (file, password, key_password, cause) in [
        ("java.jks", "MARKER", "keypass", "its password is wrong"),
        ("java.jks", "changeit", "MARKER", "ssl.key.password does not decrypt"),
        ("java.p12", "MARKER", "", "its password is wrong"),
        ("java.p12", "", "", "set its password"),
        ("encrypted.pem", "", "", "set ssl.key.password"),
        ("encrypted.pem", "", "MARKER", "ssl.key.password does not decrypt"),
        ("none.pem", "", "", "No such file"),
        ("../jks.rs", "", "", "no certificate in it"),
    ] {
        let error = open(&key_store(file, password, key_password)).err().expect("an error");
        assert!(error.contains(file) && error.contains(cause) && !error.contains("MARKER"), "{error}");
    }
}

#[test]
fn an_error_contains_no_part_of_the_input() {
    let chain = std::fs::read_to_string(sample("trust.pem")).expect("a sample").replace('\n', " ");
    let block = |body: &str| format!("-----BEGIN PRIVATE KEY----- {body} -----END PRIVATE KEY-----");
    let keys = [
        block("MARKER!"),
        block("MARKERMARKER"),
        block("DEK-Info: MARKER,00000000000000000000000000000000 AAAA"),
        block("DEK-Info: AES-128-CBC,MARKER AAAA"),
        "-----BEGIN MARKER-----MARKER".to_owned(),
    ];
    let inline = keys.map(|key| format!("ssl.keystore.certificate.chain={chain}\nssl.keystore.key={key}"));
    for lines in inline.into_iter().chain([format!("ssl.keystore.location={}", block("MARKER"))]) {
        let error = identities(&config(&lines)).err().expect("an error").to_string();
        assert!(error.contains("ssl.keystore.") && !error.contains("MARKER"), "{error}");
    }
}

#[test]
fn a_truncated_store_is_rejected() {
    for file in ["java.jks", "java.p12", "nss-ber.p12"] {
        let bytes = std::fs::read(sample(file)).expect("a sample");
        for end in 0..bytes.len() {
            let error = parse(&bytes[..end], None).err().unwrap_or_else(|| panic!("{file} {end}"));
            assert!(error.contains("truncated") || error.contains("no certificate"), "{file} {end}: {error}");
        }
    }
}
