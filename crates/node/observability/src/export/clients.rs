//! Conversion of the metrics that a client pushed (KIP-714) into an OTLP export request.
//!
//! The broker adds attributes that identify the client. They override attributes of the same name from the
//! client, which are not trusted. The Java client repeats the same resource for every metric; identical
//! resources are merged so that the attributes are added only once.

use std::collections::{BTreeMap, BTreeSet};

use prost::{DecodeError, Message};
use server::PushedMetrics;

use crate::otlp::{AttributeKey, KeyValue, RawMetricsData, RawResource, RawResourceMetrics};

/// Limit on distinct resources in one push. Real clients have one. Each resource gets the broker's
/// attributes, so without a limit a small push could expand to a very large request.
const RESOURCES_MAX: usize = 100;

/// Reason why a push cannot be exported.
#[derive(Debug, thiserror::Error)]
pub(super) enum InvalidPush {
    #[error("the payload is not valid OTLP MetricsData: {0}")]
    Malformed(#[from] DecodeError),
    #[error("the payload has more than {RESOURCES_MAX} resources")]
    TooManyResources,
}

/// Encodes one push as an export request, with the push's labels and `node_labels` as resource attributes.
/// Concatenated results are also a valid request.
pub(super) fn encode_push(
    push: &PushedMetrics,
    node_labels: &[(&'static str, String)],
) -> Result<Vec<u8>, InvalidPush> {
    let mut sources: BTreeMap<(Vec<u8>, String), Vec<Vec<u8>>> = BTreeMap::new();
    for source in RawMetricsData::decode(push.encoded.as_slice())?.sources {
        let RawResourceMetrics { resource, scopes, schema_url } =
            RawResourceMetrics::decode(source.as_slice())?;
        sources.entry((resource.concat(), schema_url)).or_default().extend(scopes);
        if sources.len() > RESOURCES_MAX {
            return Err(InvalidPush::TooManyResources);
        }
    }
    let labels: Vec<(&str, &str)> =
        push.labels.iter().chain(node_labels).map(|(key, value)| (*key, value.as_str())).collect();
    let sources = sources.into_iter().map(|((resource, schema_url), scopes)| {
        let resource = vec![add_labels(&resource, &labels)?];
        Ok(RawResourceMetrics { resource, scopes, schema_url }.encode_to_vec())
    });
    Ok(RawMetricsData { sources: sources.collect::<Result<_, DecodeError>>()? }.encode_to_vec())
}

/// Adds `labels` to an encoded resource, replacing attributes with the same key.
fn add_labels(resource: &[u8], labels: &[(&str, &str)]) -> Result<Vec<u8>, DecodeError> {
    let mut resource = RawResource::decode(resource)?;
    let (mut attributes, mut client_keys) = (Vec::new(), BTreeSet::new());
    for attribute in resource.attributes {
        let AttributeKey { key } = AttributeKey::decode(attribute.as_slice())?;
        if labels.iter().all(|(label_key, _)| *label_key != key) {
            attributes.push(attribute);
            client_keys.insert(key);
        }
    }
    let label = |name: &str| {
        let label = labels.iter().find(|(label_key, value)| *label_key == name && !value.is_empty());
        label.map(|(_, value)| *value)
    };
    // Without these two attributes, collectors treat all clients as one.
    let names = [
        ("service.name", label("client_id").or(label("client_software_name"))),
        ("service.instance.id", label("client_instance_id")),
    ];
    let names = names.into_iter().filter_map(|(name, value)| Some((name, value?)));
    let added = names.filter(|(name, _)| !client_keys.contains(*name)).chain(labels.iter().copied());
    attributes.extend(added.map(|(key, value)| KeyValue::text(key, value).encode_to_vec()));
    resource.attributes = attributes;
    Ok(resource.encode_to_vec())
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use server::PushedMetrics;

    use super::{InvalidPush, RESOURCES_MAX, encode_push};
    use crate::otlp::{Any, KeyValue, RawMetricsData, Resource, ResourceData, ScopeData};

    /// Encodes one metric whose resource has the given attributes.
    fn source(attributes: &[(&str, &str)], metric: &[u8]) -> Vec<u8> {
        let attributes = attributes.iter().map(|(key, value)| KeyValue::text(key, *value)).collect();
        let scopes = vec![ScopeData { scope: None, items: vec![metric.to_vec()] }];
        ResourceData { resource: Some(Resource { attributes }), scopes }.encode_to_vec()
    }

    fn push(sources: Vec<Vec<u8>>) -> PushedMetrics {
        let labels = vec![("client_id", "shop".to_owned()), ("client_instance_id", "i".to_owned())];
        PushedMetrics { labels, encoded: RawMetricsData { sources }.encode_to_vec() }
    }

    /// Checks the exported form of a push: the attributes and metrics of each resource.
    fn check(sources: Vec<Vec<u8>>, expected: &[&str]) {
        let exported = encode_push(&push(sources), &[("broker_id", "1".to_owned())]).expect("valid push");
        let sources = RawMetricsData::decode(exported.as_slice()).expect("valid request").sources;
        let rendered = sources.iter().map(|source| {
            let ResourceData { resource, scopes } =
                ResourceData::decode(source.as_slice()).expect("valid resource metrics");
            let pairs = resource.into_iter().flat_map(|resource| resource.attributes).map(|it| {
                match it.value.and_then(|value| value.value) {
                    Some(Any::Text(value)) => format!("{}={value}", it.key),
                    other => panic!("{other:?}"),
                }
            });
            let metrics = scopes.iter().flat_map(|scope| &scope.items);
            let metrics = metrics.map(|metric| String::from_utf8_lossy(metric).into_owned());
            pairs.chain(metrics).collect::<Vec<_>>().join(" ")
        });
        assert_eq!(rendered.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn exported_metrics_have_the_attributes_of_their_client() {
        const ADDED: &str = "client_id=shop client_instance_id=i broker_id=1";
        let rendered = format!("service.name=shop service.instance.id=i {ADDED} a b");
        check(vec![source(&[], b"a"), source(&[], b"b")], &[&rendered]);
        let client_attributes = [("group_id", "g"), ("service.name", "till"), ("broker_id", "7")];
        let rendered = format!("group_id=g service.name=till service.instance.id=i {ADDED} a");
        check(vec![source(&client_attributes, b"a")], &[&rendered]);
    }

    #[test]
    fn malformed_pushes_and_too_many_resources_are_rejected() {
        for malformed in [&b"\xff\xff"[..], b"\x0a\x05a", b"\x0a\x02\x0a\x09", b"\x0a\x04\x0a\x02\x0a\x07"] {
            let push = PushedMetrics { labels: Vec::new(), encoded: malformed.to_vec() };
            assert!(matches!(encode_push(&push, &[]), Err(InvalidPush::Malformed(_))), "{malformed:?}");
        }
        let numbers = 0..=RESOURCES_MAX;
        let many = numbers.map(|number| source(&[("n", &number.to_string())], b"a")).collect();
        assert!(matches!(encode_push(&push(many), &[]), Err(InvalidPush::TooManyResources)));
        // Any number of identical resources is merged into one.
        let merged =
            encode_push(&push(vec![Vec::new(); 100_000]), &[]).expect("identical resources count as one");
        assert!(merged.len() < 1_000, "{} bytes", merged.len());
    }
}
