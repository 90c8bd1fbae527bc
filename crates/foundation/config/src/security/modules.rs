//! Selects the JAAS login module for a listener or a client, in the order of Kafka's `JaasContext`.
//!
//! | for | first | then, in the JAAS file |
//! |---|---|---|
//! | a listener, served or only connected to | `listener.name.NAME.MECHANISM.sasl.jaas.config` | `NAME.KafkaServer`, else `KafkaServer` |
//! | a client | `sasl.jaas.config` | `KafkaClient` |

use std::collections::BTreeMap;

use config_types::{Entry, JAAS_FILE, JaasFile, LoginModule, Properties, jaas};
use model::Mechanism;

use super::{CONTROLLER_MECHANISM, ENABLED, INTER_BROKER_MECHANISM, JAAS, kerberos};
use crate::reader::Reader;

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
const OAUTH: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
const BUILT_IN: [&str; 4] = [PLAIN, SCRAM, OAUTH, kerberos::MODULE];
const SERVER_SECTION: &str = "KafkaServer";
const CLIENT_SECTION: &str = "KafkaClient";

/// Returns the key of a listener's JAAS entry for a mechanism.
pub(super) fn jaas_key(listener: &str, mechanism: Mechanism) -> String {
    format!("listener.name.{}.{}.{JAAS}", listener.to_lowercase(), mechanism.name().to_lowercase())
}

/// Whether a listener has a module for a mechanism.
pub(super) fn is_configured(reader: &Reader<'_>, listener: &str, mechanism: Mechanism) -> bool {
    reader.is_set(&jaas_key(listener, mechanism))
        || matches!(server_section_module(reader.properties(), listener, mechanism), Ok(Some(_)))
}

/// Returns a listener's module for a mechanism, if it has one. An invalid module is a problem.
pub(super) fn find_jaas(
    reader: &mut Reader<'_>,
    listener: &str,
    mechanism: Mechanism,
) -> Option<LoginModule> {
    let key = jaas_key(listener, mechanism);
    let (found, advice) = match reader.raw(&key) {
        Some(text) => (
            jaas::read(text).and_then(|module| check_class(module, mechanism)).map(Some),
            format!("write {} required KEY=\"VALUE\" ...;", class_of(mechanism)),
        ),
        None => (
            server_section_module(reader.properties(), listener, mechanism),
            "correct the file, or set this key instead".to_owned(),
        ),
    };
    found.map_err(|cause| reader.problem(&key, cause, advice)).ok().flatten()
}

/// Validates the SCRAM module of a served listener. The users are in the metadata, so the module is optional, and so is a
/// usable JAAS file.
pub(super) fn check_scram(reader: &mut Reader<'_>, listener: &str, mechanism: Mechanism) {
    let has_file = reader.properties().jaas_file().is_some_and(|file| file.section(SERVER_SECTION).is_ok());
    if has_file || reader.is_set(&jaas_key(listener, mechanism)) {
        find_jaas(reader, listener, mechanism);
    }
}

/// Like [`find_jaas`], but a missing module is a problem too.
pub(super) fn read_jaas(
    reader: &mut Reader<'_>,
    listener: &str,
    mechanism: Mechanism,
) -> Option<LoginModule> {
    let module = find_jaas(reader, listener, mechanism);
    let key = jaas_key(listener, mechanism);
    if module.is_some() || reader.has_problem(&key) {
        return module;
    }
    let (missing, example) = match mechanism {
        Mechanism::Gssapi => ("is no keytab", kerberos::EXAMPLE),
        Mechanism::Plain => ("are no users and passwords", r#"user_alice="PASSWORD""#),
        _ => ("are no users and passwords", r#"username="admin" password="PASSWORD""#),
    };
    let cause = format!("there {missing} for {mechanism} on listener {}", listener.to_lowercase());
    let file = match reader.properties().jaas_file() {
        Some(file) => file.name().to_owned(),
        None => format!("a JAAS file named by {JAAS_FILE}"),
    };
    let mut advice = format!(
        "write {key}={} required {example}; or put that module in the {SERVER_SECTION} section of {file}",
        class_of(mechanism)
    );
    if mechanism == Mechanism::Gssapi {
        let keys = format!("{ENABLED}, {INTER_BROKER_MECHANISM} and {CONTROLLER_MECHANISM}");
        advice += &format!("; without Kerberos, name another mechanism in {keys}, which default to GSSAPI");
    }
    // A missing keytab usually means that GSSAPI is only the default, so that advice stays.
    if let Some(entry) =
        misspelled_entry(reader.properties(), listener, &key).filter(|_| mechanism != Mechanism::Gssapi)
    {
        advice = format!("rename {} ({}) to {key}", entry.key, entry.location);
    }
    reader.problem(&key, cause, advice);
    None
}

/// Finds a JAAS entry that is meant for `key`: it lacks the mechanism, or has the wrong case or separators.
fn misspelled_entry<'a>(properties: &'a Properties, listener: &str, key: &str) -> Option<&'a Entry> {
    let normalized = |key: &str| key.to_lowercase().replace(['_', '-'], ".");
    let candidates = [normalized(key), normalized(&format!("listener.name.{listener}.{JAAS}"))];
    properties.iter().find(|entry| candidates.contains(&normalized(&entry.key)))
}

/// Returns a client's module, if it has one.
pub(super) fn client_module(
    properties: &Properties,
    mechanism: Mechanism,
) -> Result<Option<LoginModule>, String> {
    match (properties.get(JAAS), properties.jaas_file()) {
        (Some(entry), _) => {
            jaas::read(&entry.value).map(Some).map_err(|cause| format!("{}: {JAAS}: {cause}", entry.location))
        }
        (None, Some(file)) => section_module(file, CLIENT_SECTION, mechanism),
        (None, None) => Ok(None),
    }
}

fn class_of(mechanism: Mechanism) -> &'static str {
    match mechanism {
        Mechanism::Plain => PLAIN,
        Mechanism::ScramSha256 | Mechanism::ScramSha512 => SCRAM,
        Mechanism::OAuthBearer => OAUTH,
        Mechanism::Gssapi => kerberos::MODULE,
    }
}

fn check_class(module: LoginModule, mechanism: Mechanism) -> Result<LoginModule, String> {
    // SCRAM only needs `username` and `password`, which both classes supply.
    let expected = class_of(mechanism);
    match module.class.as_str() {
        class if class == expected || (class, expected) == (PLAIN, SCRAM) => Ok(module),
        class if BUILT_IN.contains(&class) => Err(format!("{class} is not the login module of {mechanism}")),
        _ => Err("the login module is not one of Kafka's, and Kastle runs no Java classes".to_owned()),
    }
}

fn server_section_module(
    properties: &Properties,
    listener: &str,
    mechanism: Mechanism,
) -> Result<Option<LoginModule>, String> {
    let Some(file) = properties.jaas_file() else { return Ok(None) };
    let own = format!("{}.{SERVER_SECTION}", listener.to_lowercase());
    section_module(file, if file.section(&own)?.is_some() { &own } else { SERVER_SECTION }, mechanism)
}

/// Merges the modules of a section that apply to `mechanism`. As in Kafka, the first value of an option wins.
fn section_module(
    file: &JaasFile,
    section: &str,
    mechanism: Mechanism,
) -> Result<Option<LoginModule>, String> {
    let Some(modules) = file.section(section)? else { return Ok(None) };
    if let Some(index) = modules.iter().position(|module| !BUILT_IN.contains(&module.class.as_str())) {
        return Err(format!(
            "login module number {} of section {section} in {} is not one of Kafka's, and Kastle runs no Java classes",
            index + 1,
            file.name()
        ));
    }
    let class = class_of(mechanism);
    let own = || modules.iter().filter(|module| module.class == class);
    if !matches!(class, PLAIN | SCRAM) {
        return Ok(own().next().cloned());
    }
    let mut options: BTreeMap<_, _> = own().rev().flat_map(|module| module.options.clone()).collect();
    // In Java all modules of a section add their credentials to one subject, which every mechanism reads.
    let with_password = modules.iter().filter(|module| matches!(module.class.as_str(), PLAIN | SCRAM));
    if let Some(module) = own().chain(with_password).find(|module| module.options.contains_key("username")) {
        let credentials = module.options.iter().filter(|(key, _)| !key.starts_with("user_"));
        options.extend(credentials.map(|(key, value)| (key.clone(), value.clone())));
    }
    Ok(Some(LoginModule { class: class.to_owned(), options }))
}
