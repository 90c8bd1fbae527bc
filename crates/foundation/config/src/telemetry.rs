//! `otlp.*`: export of metrics and traces with the OpenTelemetry protocol.
//!
//! The standard `OTEL_*` environment variables supply the keys that the file does not set.

use std::collections::BTreeMap;
use std::time::Duration;

use config_types::{EntryLocation, Properties, Secret, TlsConfig};

use crate::reader::Reader;
use crate::security::tls_of_endpoint;

const ENDPOINT: &str = "otlp.endpoint";
const HEADERS: &str = "otlp.headers";
const ATTRIBUTES: &str = "otlp.resource.attributes";
const TRUSTSTORE: &str = "otlp.ssl.truststore.location";
/// The standard environment variables, and the keys that they are defaults for.
const VARIABLES: [(&str, &str); 6] = [
    ("OTEL_EXPORTER_OTLP_ENDPOINT", ENDPOINT),
    ("OTEL_EXPORTER_OTLP_HEADERS", HEADERS),
    ("OTEL_EXPORTER_OTLP_CERTIFICATE", TRUSTSTORE),
    ("OTEL_METRIC_EXPORT_INTERVAL", "otlp.metrics.interval.ms"),
    ("OTEL_RESOURCE_ATTRIBUTES", ATTRIBUTES),
    ("OTEL_SERVICE_NAME", "otlp.service.name"),
];

/// The collector's address and the export settings.
#[derive(Clone, Debug, PartialEq)]
pub struct TelemetryConfig {
    /// `otlp.endpoint`: a URL without a trailing slash.
    pub endpoint: String,
    /// `otlp.headers`.
    pub headers: Vec<(String, Secret)>,
    /// `otlp.ssl.truststore.*`, or else the system's CAs.
    pub tls: TlsConfig,
    /// `otlp.metrics.interval.ms`.
    pub metrics_interval: Duration,
    /// `otlp.traces.sampling.ratio`; 0 disables tracing.
    pub sampling_ratio: f64,
    /// `otlp.service.name`, or else `service.name` in `otlp.resource.attributes`.
    pub service: String,
    /// `otlp.resource.attributes`.
    pub attributes: BTreeMap<String, String>,
}

/// Fills the keys that the file does not set from environment variables.
pub fn apply_environment(properties: &mut Properties, variable: impl Fn(&str) -> Option<String>) {
    for (name, key) in VARIABLES {
        let from_environment = variable(name).filter(|value| !value.trim().is_empty());
        if let Some(value) = from_environment.filter(|_| properties.get(key).is_none()) {
            properties.add(key, &value, EntryLocation::Environment(name));
        }
    }
}

/// Reads the settings; `None` if no endpoint is configured.
pub(crate) fn read(reader: &mut Reader<'_>) -> Option<TelemetryConfig> {
    let headers = pairs(reader, HEADERS);
    for (name, value) in &headers {
        let is_token = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
        let is_plain = |byte: u8| byte == b'\t' || (b' '..=b'~').contains(&byte);
        if !name.bytes().all(is_token) || !value.bytes().all(is_plain) {
            reader.problem(HEADERS, "a header contains an invalid character", "use printable ASCII only");
        }
    }
    let mut attributes: BTreeMap<String, String> = pairs(reader, ATTRIBUTES).into_iter().collect();
    let is_named = reader.is_set("otlp.service.name") || !attributes.contains_key("service.name");
    let named = reader.text("otlp.service.name").filter(|_| is_named);
    let service = named.or(attributes.remove("service.name")).unwrap_or_default();
    let endpoint = reader.text(ENDPOINT)?;
    if !["http://", "https://"].iter().any(|scheme| endpoint.starts_with(scheme)) {
        reader.problem(ENDPOINT, "it must be a URL", "write for example http://localhost:4318");
    }
    let options = ["location", "password"].iter().filter_map(|option| {
        Some((format!("ssl.truststore.{option}"), reader.text(&format!("otlp.ssl.truststore.{option}"))?))
    });
    let tls = tls_of_endpoint(&options.collect());
    Some(TelemetryConfig {
        endpoint: endpoint.trim_end_matches('/').to_owned(),
        headers: headers.into_iter().map(|(name, value)| (name, Secret::new(value))).collect(),
        tls,
        metrics_interval: reader.millis("otlp.metrics.interval.ms"),
        sampling_ratio: reader.double("otlp.traces.sampling.ratio"),
        service,
        attributes,
    })
}

/// Parses `NAME=VALUE,NAME=VALUE` with percent-encoded values, the format of OpenTelemetry's environment
/// variables.
fn pairs(reader: &mut Reader<'_>, key: &str) -> Vec<(String, String)> {
    let text = reader.text(key).unwrap_or_default();
    let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
    let read = |part: &str| {
        let (name, value) = part.split_once('=')?;
        Some((name.trim().to_owned(), percent_decode(value.trim())?)).filter(|(name, _)| !name.is_empty())
    };
    let pairs: Option<Vec<(String, String)>> = parts.map(read).collect();
    pairs.unwrap_or_else(|| {
        reader.problem(key, "it must be NAME=VALUE,NAME=VALUE", "write % as %25, a comma as %2C");
        Vec::new()
    })
}

/// Decodes `%XX` escapes; `None` if an escape is invalid.
fn percent_decode(text: &str) -> Option<String> {
    let mut parts = text.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        let is_number = digits.bytes().all(|digit| digit.is_ascii_hexdigit());
        bytes.push(u8::from_str_radix(digits, 16).ok().filter(|_| is_number)?);
        bytes.extend_from_slice(rest.as_bytes());
    }
    String::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use config_types::Properties;

    use super::apply_environment;
    use crate::reader::Reader;

    /// Checks the result for a file and an environment, whose entries are separated by spaces: the endpoint,
    /// headers, interval, service and attributes, or the first problem.
    fn check(file: &str, environment: &str, outcome: &str) {
        let mut properties = Properties::parse("f", file.replace(' ', "\n").as_bytes()).expect("well-formed");
        let variables: BTreeMap<&str, &str> =
            environment.split(' ').filter_map(|pair| pair.split_once('=')).collect();
        apply_environment(&mut properties, |name| variables.get(name).map(|value| (*value).to_owned()));
        let mut reader = Reader::new(&properties);
        let config = super::read(&mut reader);
        let actual = match (reader.into_problems().first(), config) {
            (Some(problem), _) => problem.to_string(),
            (None, None) => "off".to_owned(),
            (None, Some(config)) => {
                let headers = config.headers.iter().map(|(name, value)| format!("{name}={}", value.reveal()));
                format!(
                    "{} {:?} {:?} {} {:?}",
                    config.endpoint,
                    headers.collect::<Vec<_>>(),
                    config.metrics_interval,
                    config.service,
                    config.attributes
                )
            }
        };
        assert_eq!(actual, outcome, "{file} in {environment}");
    }

    #[test]
    fn the_environment_supplies_keys_that_the_file_does_not_set() {
        check("", "", "off");
        check("otlp.headers=a=b", "", "off");
        check("otlp.endpoint=http://c:4318/", "", "http://c:4318 [] 60s kastle {}");
        check(
            "otlp.endpoint=http://c:4318",
            "OTEL_EXPORTER_OTLP_ENDPOINT=http://other OTEL_EXPORTER_OTLP_HEADERS=a=b%20c,d==e \
             OTEL_METRIC_EXPORT_INTERVAL=5000 OTEL_RESOURCE_ATTRIBUTES=service.name=x,zone=1 OTEL_SERVICE_NAME=y",
            r#"http://c:4318 ["a=b c", "d==e"] 5s y {"zone": "1"}"#,
        );
        check(
            "otlp.service.name=z",
            "OTEL_EXPORTER_OTLP_ENDPOINT=http://c OTEL_RESOURCE_ATTRIBUTES=service.name=x",
            "http://c [] 60s z {}",
        );
        check(
            "",
            "OTEL_EXPORTER_OTLP_ENDPOINT=http://c OTEL_RESOURCE_ATTRIBUTES=service.name=x",
            "http://c [] 60s x {}",
        );
    }

    #[test]
    fn errors_have_a_location_and_no_secrets() {
        check(
            "otlp.endpoint=collector:4318",
            "",
            "f:1: otlp.endpoint=collector:4318: it must be a URL; write for example http://localhost:4318",
        );
        check(
            "",
            "OTEL_EXPORTER_OTLP_HEADERS=token%",
            "OTEL_EXPORTER_OTLP_HEADERS: otlp.headers: it must be NAME=VALUE,NAME=VALUE; write % as %25, a comma as %2C",
        );
        check(
            "otlp.headers=token=a%0d%0ab",
            "",
            "f:1: otlp.headers: a header contains an invalid character; use printable ASCII only",
        );
        check(
            "",
            "OTEL_METRIC_EXPORT_INTERVAL=soon",
            "OTEL_METRIC_EXPORT_INTERVAL: otlp.metrics.interval.ms=soon: Invalid value soon for configuration \
             otlp.metrics.interval.ms: Not a number of type INT; correct the value or remove the key (default 60000)",
        );
    }
}
