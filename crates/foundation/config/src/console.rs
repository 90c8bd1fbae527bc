//! `console.*`: settings of the web console, which is served on `http.listener`.

use std::time::Duration;

use config_types::{Secret, TlsConfig};

use crate::reader::Reader;
use crate::security::tls_of_endpoint;

const HOSTS: &str = "console.allowed.hosts";
const REGISTRY: &str = "console.schema.registry.url";
const USER_INFO: &str = "console.schema.registry.basic.auth.user.info";

/// The settings of the web console.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsoleConfig {
    /// `console.enable`.
    pub is_enabled: bool,
    /// `console.changes.enable`, if it is set.
    pub changes: Option<bool>,
    /// `console.records.enable`, if it is set.
    pub records: Option<bool>,
    /// `console.details.enable`, if it is set.
    pub details: Option<bool>,
    /// `console.allowed.hosts`, in lower case. An entry may have a port.
    pub allowed_hosts: Vec<String>,
    /// `console.login.ignored.listeners`, in upper case.
    pub ignored_listeners: Vec<String>,
    /// `console.session.timeout.ms`.
    pub session_timeout: Duration,
    /// `console.schema.registry.*`, if a URL is set.
    pub schema_registry: Option<SchemaRegistryConfig>,
}

/// The address and credentials of a schema registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaRegistryConfig {
    /// `console.schema.registry.url`, without a trailing slash.
    pub url: String,
    /// `console.schema.registry.basic.auth.user.info`: `USER:PASSWORD`.
    pub user_info: Option<Secret>,
    /// `console.schema.registry.ssl.truststore.*`, or else the system's CAs.
    pub tls: TlsConfig,
}

pub(crate) fn read(reader: &mut Reader<'_>) -> ConsoleConfig {
    let optional_flag = |key: &str| reader.is_set(key).then(|| reader.flag(key));
    ConsoleConfig {
        is_enabled: reader.flag("console.enable"),
        changes: optional_flag("console.changes.enable"),
        records: optional_flag("console.records.enable"),
        details: optional_flag("console.details.enable"),
        allowed_hosts: read_hosts(reader),
        ignored_listeners: reader
            .list("console.login.ignored.listeners")
            .iter()
            .map(|it| it.to_uppercase())
            .collect(),
        session_timeout: reader.millis("console.session.timeout.ms"),
        schema_registry: read_schema_registry(reader),
    }
}

fn read_hosts(reader: &mut Reader<'_>) -> Vec<String> {
    let hosts = reader.list(HOSTS).into_iter().filter(|host| !host.is_empty());
    let hosts: Vec<String> = hosts.map(|host| host.to_lowercase()).collect();
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte);
    if !hosts.iter().all(|host| host.bytes().all(is_valid)) {
        let cause = "each entry must be a host name, without a scheme, a path or a wildcard";
        reader.problem(HOSTS, cause, "write for example kafka.example.com,console.example.com");
    }
    hosts
}

fn read_schema_registry(reader: &mut Reader<'_>) -> Option<SchemaRegistryConfig> {
    let url = reader.text(REGISTRY)?;
    let rest = ["http://", "https://"].iter().find_map(|scheme| url.strip_prefix(scheme)).unwrap_or_default();
    let authority = rest.split('/').next().unwrap_or_default();
    if authority.contains('@') {
        // Everyone who may describe the broker's configs could read them.
        reader.problem(REGISTRY, "the URL contains credentials", format!("move them to {USER_INFO}"));
    } else if authority.is_empty() || rest.contains([',', ' ', '?', '#']) {
        reader.problem(REGISTRY, "it must be one URL", "write for example http://localhost:8081");
    }
    let user_info = reader.text(USER_INFO);
    if user_info.as_ref().is_some_and(|text| !text.contains(':')) {
        reader.problem(USER_INFO, "it must be USER:PASSWORD", "add the missing part");
    }
    let options = ["ssl.truststore.location", "ssl.truststore.password"].into_iter().filter_map(|option| {
        Some((option.to_owned(), reader.text(&format!("console.schema.registry.{option}"))?))
    });
    Some(SchemaRegistryConfig {
        url: url.trim_end_matches('/').to_owned(),
        user_info: user_info.map(Secret::new),
        tls: tls_of_endpoint(&options.collect()),
    })
}

#[cfg(test)]
mod tests {
    use config_types::Properties;

    use super::ConsoleConfig;
    use crate::reader::Reader;

    /// Reads a file whose lines are separated by spaces, and returns the settings or the first problem.
    fn read(file: &str) -> Result<ConsoleConfig, String> {
        let properties = Properties::parse("f", file.replace(' ', "\n").as_bytes()).expect("well-formed");
        let mut reader = Reader::new(&properties);
        let config = super::read(&mut reader);
        reader.into_problems().first().map_or(Ok(config), |problem| Err(problem.to_string()))
    }

    #[test]
    fn an_unset_flag_differs_from_a_disabled_one() {
        let config = read("console.changes.enable=false console.records.enable=TRUE").expect("valid");
        assert_eq!((config.changes, config.records, config.details), (Some(false), Some(true), None));
        assert!(config.is_enabled);
    }

    #[test]
    fn hosts_and_the_registry_url_are_normalized() {
        let config =
            read("console.allowed.hosts=A.example,b:8443 console.schema.registry.url=https://r/api/");
        let config = config.expect("valid");
        assert_eq!(config.allowed_hosts, ["a.example", "b:8443"]);
        assert_eq!(config.schema_registry.expect("set").url, "https://r/api");
    }

    #[test]
    fn mistakes_are_reported_without_secrets() {
        for (file, cause) in [
            ("console.changes.enable=yes", "console.changes.enable=yes"),
            ("console.allowed.hosts=https://a.example", "must be a host name"),
            ("console.allowed.hosts=*", "must be a host name"),
            ("console.schema.registry.url=r:8081", "must be one URL"),
            ("console.schema.registry.url=http://a,http://b", "must be one URL"),
            ("console.schema.registry.url=http://me:hunter2@r", "contains credentials"),
            (
                "console.schema.registry.url=http://r console.schema.registry.basic.auth.user.info=hunter2",
                "must be USER:PASSWORD",
            ),
        ] {
            let problem = read(file).expect_err(file);
            assert!(problem.contains(cause) && !problem.contains("hunter2"), "{file}: {problem}");
        }
    }
}
