//! The client configuration with which brokers connect to a mirror's source.

use config::{ClientSecurity, Properties, SaslLogin, TokenLocation};
use record_schemas::metadata::MirrorSetting;

/// The parsed configuration.
pub struct SourceSettings {
    /// `HOST:PORT,...`
    pub bootstrap_servers: String,
    pub security: ClientSecurity,
    /// Whether connections log in with Amazon MSK's IAM, which `security` does not include.
    pub uses_iam: bool,
}

impl SourceSettings {
    /// The key of the source's addresses.
    pub const BOOTSTRAP_SERVERS: &str = "bootstrap.servers";

    /// Parses settings in Java's names. An error quotes no secret.
    pub fn parse(settings: &[MirrorSetting]) -> Result<Self, String> {
        let mut values = settings.iter().map(|it| (it.name.clone(), it.value.clone())).collect();
        let uses_iam = crate::iam::remove_login(&mut values)?;
        let properties = Properties::from_overrides("the source's settings", &values);
        let servers =
            properties.get(Self::BOOTSTRAP_SERVERS).ok_or("the source's settings lack bootstrap.servers")?;
        let security = config::client_security(&properties)?;
        match &security.login {
            // The broker would send the contents of its own file to an address that the caller has chosen.
            Some(SaslLogin::Token(source)) if matches!(source.from, TokenLocation::File(_)) => {
                Err("a mirror cannot read its token from a file; use an HTTPS token endpoint".to_owned())
            }
            Some(SaslLogin::Ticket(_)) => {
                Err("a mirror cannot use Kerberos; set sasl.mechanism to PLAIN, SCRAM or OAUTHBEARER"
                    .to_owned())
            }
            _ => Ok(Self { bootstrap_servers: servers.value.trim().to_owned(), security, uses_iam }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{MirrorSetting, SourceSettings};

    fn error(text: &str) -> Option<String> {
        let setting = |(name, value): (&str, &str)| MirrorSetting { name: name.into(), value: value.into() };
        SourceSettings::parse(&Vec::from_iter(text.lines().filter_map(|it| it.split_once('=')).map(setting)))
            .err()
    }

    #[test]
    fn a_brokers_own_files_are_never_sent_to_a_source() {
        let sasl = "bootstrap.servers=a:1\nsecurity.protocol=SASL_PLAINTEXT\n";
        let token =
            format!("{sasl}sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=file:///secret");
        assert!(error(&token).is_some_and(|it| it.contains("from a file")), "{:?}", error(&token));
        let kerberos = format!(
            "{sasl}sasl.kerberos.service.name=kafka\nsasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required useTicketCache=true;"
        );
        assert!(error(&kerberos).is_some_and(|it| it.contains("Kerberos")), "{:?}", error(&kerberos));
        assert_eq!(error("bootstrap.servers=a:1"), None);
        assert!(error("").is_some());
    }
}
