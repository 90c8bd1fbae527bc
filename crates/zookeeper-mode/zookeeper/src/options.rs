//! A broker's ZooKeeper client settings: the `zookeeper.*` keys of server.properties and the JAAS section
//! `Client`.

use std::fs;
use std::path::Path;
use std::time::Duration;

use config_types::{JaasFile, Properties, SystemProperties, TlsConfig};

/// Settings for connecting to ZooKeeper.
#[derive(Clone, Debug)]
pub struct ClientOptions {
    /// `zookeeper.session.timeout.ms`. Also limits the time spent looking for a responsive server.
    pub session_timeout: Duration,
    /// The time to wait for a server that is not running yet. Without it, a refused connection fails at once.
    pub connection_timeout: Option<Duration>,
    pub credentials: Option<ZkCredentials>,
    pub tls: Option<TlsConfig>,
    /// `zookeeper.set.acl`: whether new znodes are restricted to the authenticated user.
    pub set_acl: bool,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            session_timeout: Duration::from_secs(18),
            connection_timeout: None,
            credentials: None,
            tls: None,
            set_acl: false,
        }
    }
}

/// Credentials for ZooKeeper.
#[derive(Clone, PartialEq, Eq)]
pub enum ZkCredentials {
    /// SASL/DIGEST-MD5, which brokers use.
    Sasl { user: String, password: String },
    /// ZooKeeper's `digest` scheme, as with `addauth` in zkCli.sh.
    Digest { user: String, password: String },
}

impl std::fmt::Debug for ZkCredentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (Self::Sasl { user, .. } | Self::Digest { user, .. }) = self;
        write!(f, "Login({user})")
    }
}

/// An invalid or unreadable ZooKeeper client setting.
#[derive(Debug, thiserror::Error)]
pub enum OptionsError {
    #[error("{key}: cannot read {path}: {reason}")]
    File { key: &'static str, path: String, reason: String },
    #[error("{key}={value}: expected {expected}")]
    Value { key: &'static str, value: String, expected: &'static str },
    #[error("cannot read the credentials for ZooKeeper: {0}")]
    Jaas(String),
}

impl ClientOptions {
    /// Reads the settings from a broker's properties. `jaas` is the broker's JAAS file
    /// (`-Djava.security.auth.login.config`), if it has one.
    pub fn from_properties(properties: &Properties, jaas: Option<&Path>) -> Result<Self, OptionsError> {
        let mut options = Self::default();
        if let Some(timeout) = duration(properties, "zookeeper.session.timeout.ms")? {
            options.session_timeout = timeout;
        }
        let is_enabled = |key| text(properties, key).is_some_and(|value| value.eq_ignore_ascii_case("true"));
        options.set_acl = is_enabled("zookeeper.set.acl");
        if is_enabled("zookeeper.ssl.client.enable") {
            options.tls = Some(TlsConfig::for_zookeeper(properties));
        }
        options.credentials = login(properties, jaas)?;
        Ok(options)
    }

    /// Reads the settings of a node. Unlike a command, it waits for ZooKeeper to start, as Kafka does.
    pub fn for_node(properties: &Properties) -> Result<Self, OptionsError> {
        let options = Self::from_properties(properties, None)?;
        let timeout =
            duration(properties, "zookeeper.connection.timeout.ms")?.unwrap_or(options.session_timeout);
        Ok(Self { connection_timeout: Some(timeout).filter(|it| !it.is_zero()), ..options })
    }
}

fn duration(properties: &Properties, key: &'static str) -> Result<Option<Duration>, OptionsError> {
    let parse = |value: &str| {
        let invalid =
            |_| OptionsError::Value { key, value: value.to_owned(), expected: "a number of milliseconds" };
        value.parse().map(Duration::from_millis).map_err(invalid)
    };
    text(properties, key).map(parse).transpose()
}

fn text<'a>(properties: &'a Properties, key: &str) -> Option<&'a str> {
    properties.get(key).map(|entry| entry.value.trim()).filter(|value| !value.is_empty())
}

/// Reads the credentials from the JAAS file at `path`, which must have them, or else from the broker's own JAAS file.
fn login(properties: &Properties, path: Option<&Path>) -> Result<Option<ZkCredentials>, OptionsError> {
    let system = SystemProperties::from_environment(|name| std::env::var(name).ok());
    let section = system.get("zookeeper.sasl.clientconfig").unwrap_or("Client");
    let Some(path) = path else {
        let file = properties.jaas_file().filter(|_| system.get("zookeeper.sasl.client") != Some("false"));
        return file.map_or(Ok(None), |file| read_login(file, section));
    };
    let name = path.display().to_string();
    let bytes = fs::read(path).map_err(|error| OptionsError::File {
        key: config_types::JAAS_FILE,
        path: name.clone(),
        reason: error.to_string(),
    })?;
    let login = read_login(&JaasFile::parse(&name, &bytes, &system), section)?;
    login.map(Some).ok_or_else(|| OptionsError::Jaas(format!("{name} has no section {section}")))
}

/// Reads `SECTION { MODULE required username="U" password="P"; };`, if the file has that section.
fn read_login(file: &JaasFile, section: &str) -> Result<Option<ZkCredentials>, OptionsError> {
    let Some(modules) = file.section(section).map_err(OptionsError::Jaas)? else { return Ok(None) };
    let login = modules.iter().find_map(|module| {
        let option = |name: &str| module.options.get(name).cloned();
        Some(ZkCredentials::Sasl { user: option("username")?, password: option("password")? })
    });
    let reason = match modules.iter().any(|module| module.class.ends_with("Krb5LoginModule")) {
        true => "uses Kerberos, which is not supported; pass --jaas with a ZooKeeper user name and password",
        false => "has no username and password",
    };
    login
        .map(Some)
        .ok_or_else(|| OptionsError::Jaas(format!("section {section} of {} {reason}", file.name())))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use config_types::Properties;

    use super::{ClientOptions, OptionsError, ZkCredentials, read_login};

    fn options(text: &str) -> Result<ClientOptions, OptionsError> {
        let properties = Properties::parse("server.properties", text.as_bytes()).expect("properties");
        ClientOptions::from_properties(&properties, None)
    }

    #[test]
    fn settings_are_read_from_broker_properties() {
        let plain = options("zookeeper.session.timeout.ms=6000\nzookeeper.set.acl=TRUE\n").expect("options");
        assert_eq!(plain.session_timeout, Duration::from_secs(6));
        assert!(plain.set_acl && plain.tls.is_none() && plain.credentials.is_none());
        let secure = "zookeeper.ssl.client.enable=true\nzookeeper.ssl.truststore.location=trust.jks\n\
            zookeeper.ssl.truststore.password=changeit\nzookeeper.ssl.endpoint.identification.algorithm=\n";
        let tls = options(secure).expect("options").tls.expect("TLS");
        assert!(tls.keystore.is_none() && !tls.checks_host);
        assert_eq!(tls.truststore.and_then(|it| it.password).expect("a password").reveal(), "changeit");
        assert!(matches!(options("zookeeper.session.timeout.ms=soon"), Err(OptionsError::Value { .. })));
    }

    #[test]
    fn credentials_come_from_the_client_section_of_a_jaas_file() {
        let read = |text: &str| {
            let file = config_types::JaasFile::parse(
                "f",
                text.as_bytes(),
                &config_types::SystemProperties::default(),
            );
            read_login(&file, "Client")
        };
        let text = r#"KafkaClient { X required username="no" password="no"; };
            // Client { X required username="old" password="old"; };
            Client {
              org.apache.zookeeper.server.auth.DigestLoginModule required /* password="old" */
              username = kafka password="a;\"}b";
            };"#;
        let login = ZkCredentials::Sasl { user: "kafka".to_owned(), password: "a;\"}b".to_owned() };
        assert!(read(text).is_ok_and(|found| found == Some(login)));
        assert!(read("KafkaServer { X required; };").is_ok_and(|found| found.is_none()));
        let error = |text: &str| read(text).expect_err(text).to_string();
        assert!(error("Client { X required username=a; };").ends_with("has no username and password"));
        assert!(
            error("Client { com.sun.security.auth.module.Krb5LoginModule required; };").contains("Kerberos")
        );
    }
}
