//! Recognizes the client settings for Amazon MSK's IAM login.

use std::collections::BTreeMap;

const PROTOCOL: &str = "security.protocol";
const MECHANISM: &str = "sasl.mechanism";
const IAM: &str = "AWS_MSK_IAM";
/// The options of AWS's login module that choose other credentials.
const CREDENTIAL_OPTIONS: [&str; 2] = ["awsRoleArn", "awsProfileName"];

/// If the settings use IAM, with either of its mechanisms, reduces them to those of TLS and returns true.
pub fn remove_login(settings: &mut BTreeMap<String, String>) -> Result<bool, String> {
    let get = |key| settings.get(key).map_or("", |it| it.trim());
    let (protocol, mechanism) = (get(PROTOCOL).to_ascii_uppercase(), get(MECHANISM).to_ascii_uppercase());
    let has_handler = get("sasl.login.callback.handler.class").starts_with("software.amazon.msk.auth.iam.");
    if mechanism != IAM && !has_handler {
        return Ok(false);
    }
    if protocol != "SASL_SSL" {
        return Err(format!("IAM needs {PROTOCOL}=SASL_SSL"));
    }
    if let Some(option) = CREDENTIAL_OPTIONS.iter().find(|it| get("sasl.jaas.config").contains(*it)) {
        return Err(format!(
            "{option} is not supported; a mirror uses the AWS credentials of the brokers' environment"
        ));
    }
    settings.retain(|key, _| !key.starts_with("sasl."));
    settings.insert(PROTOCOL.to_owned(), "SSL".to_owned());
    Ok(true)
}

/// Turns the settings of TLS into those of IAM.
pub fn add_login(settings: &mut BTreeMap<String, String>) {
    settings.extend(
        [(PROTOCOL, "SASL_SSL"), (MECHANISM, IAM)].map(|(key, value)| (key.to_owned(), value.to_owned())),
    );
}

/// Returns the region in the host names of MSK's brokers.
pub fn region(servers: &str) -> Option<&str> {
    let (before, _) = servers.split_once(".amazonaws.com")?;
    let mut labels = before.rsplit('.');
    labels.next().filter(|_| labels.next().is_some_and(|it| it.starts_with("kafka")))
}

#[cfg(test)]
mod tests {
    use super::{region, remove_login};

    fn check(text: &str) -> Result<bool, String> {
        let entries = text.lines().filter_map(|it| it.split_once('='));
        remove_login(&mut entries.map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
    }

    #[test]
    fn a_token_is_sent_only_over_tls_and_with_the_brokers_own_credentials() {
        let handler = "sasl.login.callback.handler.class=software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler";
        assert_eq!(
            check(&format!("security.protocol=sasl_ssl\nsasl.mechanism=OAUTHBEARER\n{handler}")),
            Ok(true)
        );
        assert_eq!(check("security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER"), Ok(false));
        assert!(check("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=AWS_MSK_IAM").is_err());
        assert!(check("security.protocol=SASL_SSL\nsasl.mechanism=AWS_MSK_IAM\nsasl.jaas.config=M required awsRoleArn=a;").is_err());
    }

    #[test]
    fn the_region_is_in_the_host_names_of_msk_only() {
        assert_eq!(region("b-1.a.b.c2.kafka.eu-west-1.amazonaws.com:9098,b-2"), Some("eu-west-1"));
        assert_eq!(region("boot-a.c1.kafka-serverless.cn-north-1.amazonaws.com.cn:9098"), Some("cn-north-1"));
        assert_eq!(region("balancer.elb.amazonaws.com:9098"), None);
        assert_eq!(region("localhost:9098"), None);
    }
}
