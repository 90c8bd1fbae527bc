//! The PodMonitor, and the alert rules and dashboards from `deploy/`.
//!
//! Those files assume one cluster per Prometheus. Here each series gets the label `kastle_cluster`, and each query
//! selects it, so that a healthy cluster cannot hide the failure of another.

use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::core::{DynamicObject, TypeMeta};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::hash::short_hex;
use super::inputs::{name_of, namespace_of};
use super::meta::{cluster_selector, metadata};
use crate::cluster::Kastle;
use crate::names;

const CLUSTER_LABEL: &str = "kastle_cluster";
const RULES: &str = include_str!("../../../../../deploy/prometheus/kastle.rules.yml");
const DASHBOARDS: [&str; 5] = [
    include_str!("../../../../../deploy/grafana/cluster.json"),
    include_str!("../../../../../deploy/grafana/groups.json"),
    include_str!("../../../../../deploy/grafana/node.json"),
    include_str!("../../../../../deploy/grafana/quorum.json"),
    include_str!("../../../../../deploy/grafana/topics.json"),
];

/// Returns the PodMonitor, if the cluster has one.
pub fn pod_monitor(kastle: &Kastle) -> Option<DynamicObject> {
    let monitoring = Some(&kastle.spec.monitoring).filter(|it| it.pod_monitor)?;
    let mut endpoint = json!({
        "port": "metrics",
        "path": "/metrics",
        "relabelings": [
            {"action": "replace", "targetLabel": "job", "replacement": "kastle"},
            {"action": "replace", "targetLabel": CLUSTER_LABEL, "replacement": label_value(kastle)},
            {"action": "replace", "targetLabel": "instance", "sourceLabels": ["__meta_kubernetes_pod_name"]},
        ],
    });
    if monitoring.authentication {
        let key = |key: &str| json!({"name": names::monitoring_secret(name_of(kastle)), "key": key});
        endpoint["basicAuth"] = json!({"username": key("username"), "password": key("password")});
    }
    let spec =
        json!({"selector": {"matchLabels": cluster_selector(kastle)}, "podMetricsEndpoints": [endpoint]});
    Some(object(kastle, "PodMonitor", spec))
}

/// Returns the PrometheusRule, if the cluster has one.
pub fn prometheus_rule(kastle: &Kastle) -> Option<DynamicObject> {
    if !kastle.spec.monitoring.alerts {
        return None;
    }
    let mut spec: Value = serde_saphyr::from_str(RULES).expect("the rules are valid YAML");
    select_in_queries(&mut spec, &selector(kastle));
    for group in spec["groups"].as_array_mut().into_iter().flatten() {
        for rule in group["rules"].as_array_mut().into_iter().flatten() {
            // Aggregations drop the labels that other rules and the routing of alerts need.
            rule["labels"][CLUSTER_LABEL] = label_value(kastle).into();
            rule["labels"]["namespace"] = namespace_of(kastle).into();
        }
    }
    Some(object(kastle, "PrometheusRule", spec))
}

/// Returns the ConfigMap with the dashboards, if the cluster has one.
pub fn dashboards(kastle: &Kastle) -> Option<ConfigMap> {
    if !kastle.spec.monitoring.dashboards {
        return None;
    }
    let cluster = label_value(kastle);
    // Grafana needs unique IDs of at most 40 characters, and its sidecar needs unique file names.
    let suffix = short_hex(&Sha256::digest(&cluster));
    let file = |text: &str| {
        let mut dashboard: Value = serde_json::from_str(text).expect("the dashboards are valid JSON");
        select_in_queries(&mut dashboard, &selector(kastle));
        let id = format!("{}-{suffix}", dashboard["uid"].as_str().unwrap_or_default());
        dashboard["title"] =
            format!("{} ({cluster})", dashboard["title"].as_str().unwrap_or_default()).into();
        dashboard["uid"] = id.as_str().into();
        (format!("{id}.json"), dashboard.to_string())
    };
    let mut metadata = labeled(kastle, names::dashboards(name_of(kastle)));
    metadata
        .labels
        .get_or_insert_default()
        .entry("grafana_dashboard".to_owned())
        .or_insert_with(|| "1".to_owned());
    Some(ConfigMap { metadata, data: Some(DASHBOARDS.map(file).into()), ..ConfigMap::default() })
}

fn object(kastle: &Kastle, kind: &str, spec: Value) -> DynamicObject {
    DynamicObject {
        types: Some(TypeMeta { api_version: "monitoring.coreos.com/v1".to_owned(), kind: kind.to_owned() }),
        metadata: labeled(kastle, name_of(kastle).to_owned()),
        data: json!({"spec": spec}),
    }
}

fn labeled(kastle: &Kastle, name: String) -> ObjectMeta {
    let metadata = metadata(kastle, name);
    let mut labels = kastle.spec.monitoring.labels.clone();
    labels.extend(metadata.labels.unwrap_or_default());
    ObjectMeta { labels: Some(labels), ..metadata }
}

fn label_value(kastle: &Kastle) -> String {
    format!("{}/{}", namespace_of(kastle), name_of(kastle))
}

fn selector(kastle: &Kastle) -> String {
    format!("{CLUSTER_LABEL}=\"{}\"", label_value(kastle))
}

/// Adds the selector to the queries of rules, panels and dashboard variables.
fn select_in_queries(value: &mut Value, selector: &str) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| select_in_queries(item, selector)),
        Value::Object(fields) => {
            for (key, value) in fields {
                match value {
                    Value::String(query) if key == "expr" || key == "query" => {
                        *query = select(query, selector)
                    }
                    _ => select_in_queries(value, selector),
                }
            }
        }
        _ => {}
    }
}

/// Adds the selector to each metric in a PromQL query. No label or string in the queries looks like a metric name.
fn select(query: &str, selector: &str) -> String {
    let is_name = |character: char| character.is_ascii_alphanumeric() || character == '_';
    let mut selected = String::new();
    for piece in query.split_inclusive(|character| !is_name(character)) {
        let (word, after) =
            piece.split_at(piece.find(|character| !is_name(character)).unwrap_or(piece.len()));
        let is_metric =
            word == "up" || ["kafka_", "kastle_", "process_"].iter().any(|it| word.starts_with(it));
        match (is_metric, after) {
            (false, _) => selected.push_str(piece),
            (true, "{") => selected.push_str(&format!("{word}{{{selector},")),
            (true, _) => selected.push_str(&format!("{word}{{{selector}}}{after}")),
        }
    }
    selected
}
