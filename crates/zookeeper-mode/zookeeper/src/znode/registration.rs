//! `/brokers/ids/N`: the ephemeral registration of a running broker.

use std::collections::BTreeMap;

use serde::Deserialize;

/// The registration of a running broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ZkBrokerRegistration {
    pub endpoints: Vec<ZkBrokerEndpoint>,
    pub rack: Option<String>,
    /// The broker epoch, which is the zxid that created the znode.
    pub epoch: i64,
}

/// An advertised listener of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ZkBrokerEndpoint {
    /// The listener's name.
    pub listener: String,
    pub host: String,
    pub port: u16,
    /// PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL.
    pub security_protocol: String,
}

/// Versions 1 to 5.
#[derive(Debug, Deserialize)]
struct BrokerZnode {
    host: Option<String>,
    #[serde(default)]
    port: i32,
    /// Since version 2; each is `LISTENER://HOST:PORT`.
    endpoints: Option<Vec<String>>,
    rack: Option<String>,
    /// Since version 4. In earlier versions, the listener name is the security protocol.
    listener_security_protocol_map: Option<BTreeMap<String, String>>,
}

impl ZkBrokerRegistration {
    pub(crate) fn read(data: &[u8], epoch: i64) -> Result<Self, String> {
        let stored: BrokerZnode = serde_json::from_slice(data).map_err(|error| error.to_string())?;
        let protocols = stored.listener_security_protocol_map.unwrap_or_default();
        let endpoint = |text: &String| {
            endpoint(text, &protocols).ok_or_else(|| format!("'{text}' is not LISTENER://HOST:PORT"))
        };
        let endpoints = match (&stored.endpoints, stored.host) {
            (Some(endpoints), _) => endpoints.iter().map(endpoint).collect::<Result<_, _>>()?,
            (None, Some(host)) => vec![ZkBrokerEndpoint {
                listener: "PLAINTEXT".to_owned(),
                host,
                port: u16::try_from(stored.port).map_err(|_| format!("{} is not a port", stored.port))?,
                security_protocol: "PLAINTEXT".to_owned(),
            }],
            (None, None) => Vec::new(),
        };
        Ok(Self { endpoints, rack: stored.rack, epoch })
    }
}

fn endpoint(text: &str, protocols: &BTreeMap<String, String>) -> Option<ZkBrokerEndpoint> {
    let (listener, address) = text.split_once("://")?;
    let (host, port) = address.rsplit_once(':')?;
    Some(ZkBrokerEndpoint {
        listener: listener.to_owned(),
        // An IPv6 address is enclosed in brackets.
        host: host.trim_start_matches('[').trim_end_matches(']').to_owned(),
        port: port.parse().ok()?,
        security_protocol: protocols.get(listener).map_or(listener, String::as_str).to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::ZkBrokerRegistration;

    /// Checks the endpoints, formatted as `LISTENER=PROTOCOL HOST PORT`, and the rack.
    fn check(data: &str, expected: &[&str], rack: Option<&str>) {
        let registration = ZkBrokerRegistration::read(data.as_bytes(), 7).expect(data);
        let endpoints: Vec<String> = registration
            .endpoints
            .iter()
            .map(|at| format!("{}={} {} {}", at.listener, at.security_protocol, at.host, at.port))
            .collect();
        assert_eq!(endpoints, expected, "{data}");
        assert_eq!(registration.rack.as_deref(), rack, "{data}");
        assert_eq!(registration.epoch, 7);
    }

    #[test]
    fn every_version_is_parsed() {
        check(
            r#"{"version":1,"host":"h","port":9092,"jmx_port":9999,"timestamp":"2"}"#,
            &["PLAINTEXT=PLAINTEXT h 9092"],
            None,
        );
        check(
            r#"{"version":2,"host":null,"port":-1,"endpoints":["SSL://h:9093"]}"#,
            &["SSL=SSL h 9093"],
            None,
        );
        check(
            r#"{"version":3,"host":"h","port":9092,"endpoints":["PLAINTEXT://[::1]:9092"],"rack":"dc1"}"#,
            &["PLAINTEXT=PLAINTEXT ::1 9092"],
            Some("dc1"),
        );
        check(
            r#"{"version":5,"host":null,"port":-1,"endpoints":["IN://h:1","OUT://h:2"],"rack":null,
                "listener_security_protocol_map":{"IN":"PLAINTEXT","OUT":"SASL_SSL"},"features":{}}"#,
            &["IN=PLAINTEXT h 1", "OUT=SASL_SSL h 2"],
            None,
        );
    }

    #[test]
    fn an_invalid_registration_is_rejected() {
        for invalid in ["", "{", r#"{"endpoints":["h:9092"]}"#, r#"{"host":"h","port":70000}"#] {
            assert!(ZkBrokerRegistration::read(invalid.as_bytes(), 0).is_err(), "{invalid}");
        }
    }
}
