//! A client's settings, from a `--command-config` file or a profile, in Java's or librdkafka's names.

mod librdkafka;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use config::{ClientSecurity, EntryLocation, Properties};
use node_setup::config_file;

use crate::failure::{CommandResult, Failure};

/// The key of the bootstrap servers.
pub const BOOTSTRAP_SERVERS: &str = "bootstrap.servers";
/// The limit on a file of settings or certificates. The CA bundle of an operating system has about 250 KiB.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The settings of one file or profile.
pub struct ClientConfig {
    /// The file or profile, for messages.
    pub source: String,
    /// The bootstrap servers, if the settings have any.
    pub bootstrap: Option<String>,
    /// Whether the settings are written for librdkafka.
    pub has_librdkafka_names: bool,
    /// The entries as they were written, with the placeholders of config providers.
    properties: Properties,
}

impl ClientConfig {
    /// Reads a properties file.
    pub fn read(path: &Path) -> CommandResult<Self> {
        Self::read_option("--command-config", path)
    }

    /// Reads the properties file that `option` names.
    pub fn read_option(option: &str, path: &Path) -> CommandResult<Self> {
        let source = path.display().to_string();
        let bytes = read_bounded(path).map_err(|error| {
            Failure::usage(format!(
                "cannot read {option}: {source}: {error}; specify a readable properties file"
            ))
        })?;
        let literal = librdkafka::to_java_syntax(&bytes);
        let properties = Properties::parse(&source, literal.as_deref().unwrap_or(&bytes))
            .map_err(|error| Failure::usage(format!("cannot read {option}: {error}")))?;
        Ok(Self::new(source, properties))
    }

    /// Wraps the settings of a profile.
    pub fn from_values(source: &str, values: &BTreeMap<String, String>) -> Self {
        let mut properties = Properties::from_overrides(source, &BTreeMap::new());
        for (line, (key, value)) in (1..).zip(values) {
            properties.add(key, value, EntryLocation::Line { file: source.to_owned(), line });
        }
        Self::new(source.to_owned(), properties)
    }

    fn new(source: String, properties: Properties) -> Self {
        let has_librdkafka_names = librdkafka::is_dialect(properties.iter().map(|entry| entry.key.as_str()));
        let entry = properties.get(BOOTSTRAP_SERVERS).or_else(|| properties.get(librdkafka::BROKER_LIST));
        let bootstrap = entry.map(|entry| match has_librdkafka_names {
            true => librdkafka::with_default_ports(&entry.value),
            false => entry.value.trim().to_owned(),
        });
        Self { source, bootstrap, has_librdkafka_names, properties }
    }

    /// Returns the entries as they were written.
    pub fn values(&self) -> BTreeMap<String, String> {
        self.properties.to_overrides()
    }

    /// Resolves config providers, translates librdkafka's names, and validates the TLS and SASL settings.
    pub fn security(&self) -> CommandResult<ClientSecurity> {
        self.resolve().map(|(_, security)| security)
    }

    /// Like [`Self::security`], and also returns the settings in Java's names.
    pub fn resolve(&self) -> CommandResult<(Properties, ClientSecurity)> {
        let action = format!("read the client settings in {}", self.source);
        let mut properties = config_file::resolve_providers(self.properties.clone(), &action)?;
        librdkafka::translate(&mut properties, self.has_librdkafka_names)
            .and_then(|()| config::client_security(&properties))
            .map(|security| (properties, security))
            .map_err(|cause| {
                Failure::usage(format!("invalid client configuration in {}: {cause}", self.source))
            })
    }
}

/// Whether a key affects the connection to a cluster.
pub fn is_connection_key(key: &str) -> bool {
    let prefixes = ["security.", "ssl.", "sasl.", "enable.ssl.", "config.providers", "java.security."];
    key == BOOTSTRAP_SERVERS || prefixes.iter().any(|prefix| key.starts_with(prefix))
}

/// Whether a value may be shown. That of an unknown key may not, because it may be a misspelled password key.
pub fn is_public(key: &str, value: &str) -> bool {
    let is_public_key = [BOOTSTRAP_SERVERS, "security.protocol", "sasl.mechanism", config::JAAS_FILE]
        .contains(&key)
        || librdkafka::PUBLIC_NAMES.contains(&key)
        || (key.starts_with("config.providers.") && key.ends_with(".class"))
        || (config::find(config::Scope::Broker, key).is_some() && !config::is_secret(key));
    let has_url_credentials = value.contains("://") && value.contains('@');
    is_public_key && !has_url_credentials && !value.contains("-BEGIN ")
}

/// Reads a file, which may be a pipe, up to [`FILE_BYTES_MAX`].
pub fn read_bounded(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("it is larger than {} MiB", FILE_BYTES_MAX >> 20)));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use config::{KerberosKeys, SaslLogin};

    use super::ClientConfig;

    fn read(text: &str) -> ClientConfig {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), text).expect("writable");
        ClientConfig::read(file.path()).expect("well-formed")
    }

    fn check(text: &str, expected: &str) {
        let actual = match read(&format!("security.protocol=sasl_ssl\n{text}")).security().map(|it| it.login)
        {
            Ok(Some(SaslLogin::Password { mechanism, user, password, .. })) => {
                format!("{mechanism} {user} <{}>", password.reveal())
            }
            Ok(Some(SaslLogin::Token(token))) => format!("{} <{}>", token.client, token.secret.reveal()),
            Ok(Some(SaslLogin::Ticket(login))) => match &login.keys {
                KerberosKeys::Keytab(file) => format!("{} {:?} {file:?}", login.service, login.principal),
                KerberosKeys::Cache(_) => format!("{} cache", login.service),
            },
            Ok(None) => "none".to_owned(),
            Err(failure) => failure.to_string(),
        };
        assert!(actual.contains(expected), "{text}: {actual}");
    }

    #[test]
    fn librdkafka_credentials_are_translated() {
        let alice = "sasl.mechanisms=PLAIN\r\nsasl.username=alice\r\n";
        check(&format!("{alice}sasl.password=a\\u\"b;\\=${{x}}\\ \r\nx=y"), r#"PLAIN alice <a\u"b;=${x}\>"#);
        check("sasl.mechanism=SCRAM-SHA-512\nsasl.username=é\nsasl.password=1", "SCRAM-SHA-512 é <1>");
        check("sasl.mechanisms=GSSAPI", "kafka cache");
        check("sasl.kerberos.keytab=/k\nsasl.kerberos.principal=a@R", r#"kafka Some("a@R") Some("/k")"#);
        check(
            "sasl.mechanisms=OAUTHBEARER\nsasl.oauthbearer.method=oidc\nsasl.oauthbearer.client.id=app\n\
             sasl.oauthbearer.client.secret=s\nsasl.oauthbearer.token.endpoint.url=https://localhost/token",
            "app <s>",
        );
    }

    #[test]
    fn errors_use_the_names_of_the_file() {
        check("sasl.mechanisms=PLAIN\nsasl.username=alice", "PLAIN needs sasl.username and sasl.password");
        check("sasl.username=alice\nsasl.password=x", "set sasl.mechanisms");
        check("ssl.key.location=/missing.key", "ssl.certificate.location");
        check(
            "ssl.key.location=/missing.key\nssl.certificate.location=/none",
            "ssl.certificate.location /none",
        );
    }

    #[test]
    fn java_names_and_escapes_take_precedence() {
        let jaas = "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \\\n\
                    username=\"bob\" password=\"\\u0062\";";
        check(&format!("sasl.mechanism=PLAIN\nsasl.username=alice\nsasl.password=a\n{jaas}"), "bob <b>");
    }

    #[test]
    fn librdkafka_addresses_have_a_default_port() {
        let bootstrap = read("\u{feff}metadata.broker.list=a, ssl://b,c:1,[::1]").bootstrap;
        assert_eq!(bootstrap.as_deref(), Some("a:9092,ssl://b:9092,c:1,[::1]:9092"));
    }
}
