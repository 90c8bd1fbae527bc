//! Tests of the rendered objects, each with a spec in YAML.

use k8s_openapi::api::core::v1::{Pod, Service};
use model::{NodeId, Uuid};
use serde_json::{Value, json};

use super::*;
use crate::{Kastle, names};

const IDS: [NodeId; 3] = [NodeId::new(0), NodeId::new(1), NodeId::new(2)];
const EXTERNAL: &str = "listeners:
  - {name: port, port: 9094, type: NodePort, tls: true}
  - {name: lb, port: 9095, type: LoadBalancer, tls: true}";

fn kastle(spec: &str) -> Kastle {
    let mut kastle = Kastle::new("demo", serde_saphyr::from_str(spec).expect("the spec parses"));
    (kastle.metadata.namespace, kastle.metadata.uid) = (Some("shop".to_owned()), Some("uid".to_owned()));
    kastle
}

fn cluster(kastle: &Kastle) -> Cluster<'_> {
    Cluster {
        kastle,
        cluster_id: "id",
        image: "kastle:1",
        controllers: &IDS,
        initial_voters: &[],
        services: &[],
    }
}

/// Returns node 1 of the first pool.
fn node(kastle: &Kastle) -> Node<'_> {
    let host_ip = Some("10.0.0.7".to_owned());
    Node { id: IDS[1], pool: &kastle.spec.pools[0], rack: RackState::Known(Some("a".to_owned())), host_ip }
}

fn hash(spec: &str) -> String {
    let kastle = kastle(spec);
    config_hash(&cluster(&kastle), &node(&kastle))
}

/// Returns the external Services after Kubernetes has assigned their addresses.
fn assigned(kastle: &Kastle) -> Vec<Service> {
    let mut services = node_services(kastle, IDS[1], &kastle.spec.pools[0]);
    services.extend(bootstrap_services(kastle));
    services.extend(registry_service(kastle));
    for (number, service) in (30_000..).zip(&mut services) {
        service.spec.as_mut().and_then(|spec| spec.ports.as_mut()).expect("it has ports")[0].node_port =
            Some(number);
        let hostname = format!("{}.example.com", service.metadata.name.as_deref().expect("it has a name"));
        service.status =
            serde_json::from_value(json!({"loadBalancer": {"ingress": [{"hostname": hostname}]}})).ok();
    }
    services
}

/// If this fails, an upgrade of the operator would restart existing clusters.
#[test]
fn the_hash_is_the_same_in_every_version_of_the_operator() {
    let full = "
imagePullSecrets: [registry]
pools:
  - name: a
    resources: {limits: {memory: 1Gi}}
    podTemplate: {labels: {a: b}, tolerations: [{key: k}], mounts: [{path: /mnt/a, secret: s}]}
listeners:
  - {name: a, port: 9092, tls: true, authentication: OAuth, oauth: {issuer: i, audience: a, jwksUrl: 'https://idp'}}
config: {num.partitions: 3}
tieredStorage: {claimName: shared}";
    assert_eq!([hash("{}"), hash(full)], ["e152a14aa6d07302", "192bb98028bb7b79"]);
}

#[test]
fn only_settings_that_are_read_at_startup_change_the_hash() {
    let same = [
        "pools: [{name: nodes, replicas: 5, roles: [controller, broker], storage: {size: 1Ti}}]",
        "pools: [{name: nodes}, {name: more, resources: {limits: {cpu: 1}}}]",
        "{pools: [{name: nodes, storage: {annotations: {a: b}}}], certificates: {annotations: {a: b}}}",
        "config: {log.retention.ms: 5, min.insync.replicas: 1}",
        "{stopped: true, deleteVolumes: true, metadataVersion: '4.3', certificates: {validityDays: 40}}",
        "{monitoring: {podMonitor: true, alerts: true}, tenants: [{namespace: a, prefixes: [a]}]}",
        "listeners: [{name: lb, port: 9095, type: LoadBalancer}, {name: plain, port: 9092}]",
    ];
    for spec in same {
        assert_eq!(hash(spec), hash("{}"), "{spec}");
    }
    let different = [
        "config: {num.partitions: 3}",
        "pools: [{name: nodes, replicas: 1}]",
        "pools: [{name: nodes, storage: {volumes: 2}}]",
        "pools: [{name: nodes, podTemplate: {nodeSelector: {a: b}}}]",
        "listeners: [{name: plain, port: 9092, tls: true}]",
        "authorization: {allowAnonymous: false}",
        "monitoring: {authentication: true}",
        "rack: {enabled: false}",
        "schemaRegistry: {}",
    ];
    for spec in different {
        assert_ne!(hash(spec), hash("{}"), "{spec}");
    }
    let kastle = kastle("{}");
    let founding = Cluster {
        controllers: &IDS[..1],
        initial_voters: &[(IDS[1], Uuid::from_bytes([7; 16]))],
        ..cluster(&kastle)
    };
    assert_eq!(
        config_hash(&founding, &Node { rack: RackState::Pending, host_ip: None, ..node(&kastle) }),
        hash("{}")
    );
    assert_ne!(config_hash(&Cluster { image: "kastle:2", ..cluster(&kastle) }, &node(&kastle)), hash("{}"));
}

#[test]
fn a_new_value_of_the_restart_annotation_restarts_pods_and_its_removal_does_not() {
    let with = |request: Option<&str>| {
        let mut kastle = kastle("{}");
        kastle.metadata.annotations =
            request.map(|it| [(names::RESTART_ANNOTATION.to_owned(), it.to_owned())].into());
        kastle
    };
    let is_current = |created: Option<&str>, now: Option<&str>| {
        let (created, now) = (with(created), with(now));
        let template = stateful_set(&cluster(&created), &node(&created), true).spec.expect("a spec").template;
        let pod = Pod { metadata: template.metadata.expect("metadata"), ..Pod::default() };
        is_up_to_date(&cluster(&now), &node(&now), &pod)
    };
    assert!(is_current(None, None) && is_current(Some("1"), Some("1")) && is_current(Some("1"), None));
    assert!(!is_current(None, Some("1")) && !is_current(Some("1"), Some("2")));
}

#[test]
fn only_an_initial_voter_is_formatted_as_one() {
    let kastle = kastle("metadataVersion: '4.3'");
    let flags = |voters: &[(NodeId, Uuid)]| {
        let config_map =
            node_config_map(&Cluster { initial_voters: voters, ..cluster(&kastle) }, &node(&kastle));
        let data = config_map.and_then(|it| it.data).expect("the rack is known");
        format!("{} {}", data["FORMAT_VOTERS"], data["FORMAT_OPTIONS"])
    };
    let directory = Uuid::from_bytes([7; 16]);
    assert_eq!(
        flags(&[(IDS[1], directory)]),
        format!("--initial-controllers=1@demo-1.shop.svc:9090:{directory} -gr4.3")
    );
    assert_eq!(flags(&[(IDS[0], directory)]), "--no-initial-controllers --ignore-formatted");
    assert_eq!(flags(&[]), "--no-initial-controllers --ignore-formatted");
}

#[test]
fn only_a_broker_with_racks_waits_for_its_zone() {
    let waits = |spec: &str| {
        let kastle = kastle(spec);
        node_config_map(&cluster(&kastle), &Node { rack: RackState::Pending, ..node(&kastle) }).is_none()
    };
    assert!(
        waits("{}") && !waits("rack: {enabled: false}") && !waits("pools: [{name: a, roles: [controller]}]")
    );
    let kastle = kastle("{}");
    let config_map = node_config_map(&cluster(&kastle), &node(&kastle)).expect("the rack is known");
    assert_eq!(stored_rack(&config_map), node(&kastle).rack);
}

#[test]
fn volumes_have_an_owner_only_if_they_are_to_be_deleted() {
    for (spec, has_owner) in [("{}", false), ("deleteVolumes: true", true)] {
        let kastle = kastle(spec);
        let claims = volume_claims(&cluster(&kastle), &node(&kastle));
        assert_eq!(claims[0].metadata.name.as_deref(), Some("demo-1-data-0"));
        assert_eq!(claims[0].metadata.owner_references.is_some(), has_owner);
    }
}

#[test]
fn a_claim_has_the_annotations_of_the_spec_and_no_instance_label() {
    let kastle = kastle("pools: [{name: a, storage: {annotations: {one: '1', two: '2'}}}]");
    let mut claim = volume_claims(&cluster(&kastle), &node(&kastle)).remove(0).metadata;
    let created = json!(claim);
    assert!(created["annotations"]["two"] == "2" && created["labels"][names::INSTANCE_LABEL].is_null());
    claim.labels.get_or_insert_default().insert(names::INSTANCE_LABEL.to_owned(), "demo".to_owned());
    claim.annotations.get_or_insert_default().insert("foreign".to_owned(), "kept".to_owned());
    update_retained(&mut claim, &[("one".to_owned(), "new".to_owned())].into());
    let updated = json!(claim);
    assert_eq!(updated["labels"], created["labels"]);
    assert_eq!(
        json!(["one", "two", "foreign"].map(|key| &updated["annotations"][key])),
        json!(["new", null, "kept"])
    );
}

#[test]
fn a_claim_has_another_class_once_the_spec_no_longer_names_its_own() {
    let specs = ["", "storageClassName: typo", "storageClassName: standard"]
        .map(|class| kastle(&format!("pools: [{{name: a, storage: {{{class}}}}}]")));
    let differs = |created: &Kastle| {
        let mut claim = volume_claims(&cluster(created), &node(created)).remove(0);
        claim.spec.get_or_insert_default().storage_class_name.get_or_insert("standard".to_owned());
        specs.each_ref().map(|it| crate::storage::has_other_class(&claim, &it.spec.pools[0].storage))
    };
    assert_eq!(differs(&specs[0]), [false, true, false]);
    assert_eq!(differs(&specs[1]), [true, false, true]);
}

#[test]
fn a_service_keeps_the_port_of_a_replaced_listener_while_a_pod_has_it() {
    let (old, new) = (kastle("{}"), kastle("listeners: [{name: plain, port: 9093}]"));
    let ports = |mut service: Service, spec: &Kastle| {
        keep_open_ports(&mut service, [&pod(&cluster(spec), &node(spec))].into_iter());
        let ports = service.spec.and_then(|spec| spec.ports).expect("it has ports");
        Vec::from_iter(ports.iter().map(|port| port.port))
    };
    let of_node = |id| node_services(&new, id, &new.spec.pools[0]).remove(0);
    assert_eq!(ports(bootstrap_services(&new).remove(0), &old), [9093, 9091, 9092]);
    assert_eq!(ports(bootstrap_services(&new).remove(0), &new), [9093, 9091]);
    assert!(ports(of_node(IDS[1]), &old).contains(&9092) && !ports(of_node(IDS[0]), &old).contains(&9092));
}

#[test]
fn an_external_service_outlasts_its_listener_only_while_its_port_leads_to_that_listener() {
    let old = kastle("listeners: [{name: out, port: 9094, type: LoadBalancer}]");
    let (service, services) = (bootstrap_services(&old).remove(1), assigned(&old));
    let running = pod(&Cluster { services: &services, ..cluster(&old) }, &node(&old));
    let stays = |spec: &str, pod| is_in_use(&service, &kastle(spec), [pod].into_iter());
    assert!(stays("{}", &running));
    assert!(!stays("listeners: [{name: out, port: 9094}]", &running));
    assert!(!stays("listeners: [{name: other, port: 9094}]", &running));
    let new = kastle("listeners: [{name: out, port: 9095}]");
    assert!(!stays("listeners: [{name: out, port: 9095}]", &pod(&cluster(&new), &node(&new))));
}

#[test]
fn the_console_shows_records_and_makes_changes_only_on_request() {
    let keys = |spec: &str| {
        let kastle = kastle(spec);
        let mut entries = node_properties(&cluster(&kastle), &node(&kastle));
        ["records", "changes"]
            .map(|name| entries.remove(&format!("console.{name}.enable")).unwrap_or_default())
    };
    assert_eq!(keys("{}"), ["false", "false"]);
    assert_eq!(keys("config: {console.records.enable: true}"), ["true", "false"]);
}

#[test]
fn the_console_needs_no_login_only_if_all_client_listeners_are_open() {
    let is_anonymous = |listeners: &str| {
        let kastle = kastle(&format!("listeners: [{listeners}]"));
        let entries = node_properties(&cluster(&kastle), &node(&kastle));
        assert_eq!(entries["listener.name.replication.ssl.client.auth"], "required");
        entries.contains_key("console.login.ignored.listeners")
    };
    assert!(is_anonymous("{name: a, port: 9092}, {name: b, port: 9093, tls: true}"));
    assert!(!is_anonymous("{name: a, port: 9092}, {name: b, port: 9093, authentication: SCRAM}"));
    assert!(!is_anonymous("{name: a, port: 9092, tls: true, authentication: mTLS}"));
    assert!(!is_anonymous("{name: a, port: 9092, type: LoadBalancer}"));
}

#[test]
fn an_external_listener_opens_when_it_has_an_address() {
    let kastle = kastle(EXTERNAL);
    let (services, node) = (assigned(&kastle), node(&kastle));
    let (pending, ready) = (cluster(&kastle), Cluster { services: &services, ..cluster(&kastle) });
    let internal = "CONTROLLER://demo-1.shop.svc:9090,REPLICATION://demo-1.shop.svc:9091";
    assert_eq!(node_properties(&pending, &node)["advertised.listeners"], internal);
    assert_eq!(
        node_properties(&ready, &node)["advertised.listeners"],
        format!("{internal},PORT://[${{env:KASTLE_HOST_IP}}]:30001,LB://demo-lb-1.example.com:9095")
    );
    assert_eq!(
        json!(listener_status(&pending, std::slice::from_ref(&node))),
        json!([{"name": "port"}, {"name": "lb"}])
    );
    assert_eq!(
        json!(listener_status(&ready, std::slice::from_ref(&node))),
        json!([
            {"name": "port", "bootstrapServers": "10.0.0.7:30001", "brokers": [{"id": 1, "address": "10.0.0.7:30001"}]},
            {
                "name": "lb",
                "bootstrapServers": "demo-lb-bootstrap.example.com:9095",
                "brokers": [{"id": 1, "address": "demo-lb-1.example.com:9095"}],
            },
        ])
    );
    let names = certificate_names(&ready, &node);
    for name in [
        "10.0.0.7",
        "demo-lb-1.example.com",
        "demo-lb-bootstrap.example.com",
        "demo-1.shop.svc",
        "demo-bootstrap",
    ] {
        assert!(names.iter().any(|it| it == name), "{name} in {names:?}");
    }
}

#[test]
fn a_load_balancer_address_that_services_share_is_not_advertised() {
    let kastle = kastle(EXTERNAL);
    let mut services = assigned(&kastle);
    let shared = services[0].status.clone();
    services.iter_mut().for_each(|service| service.status.clone_from(&shared));
    let status = listener_status(&Cluster { services: &services, ..cluster(&kastle) }, &[node(&kastle)]);
    assert_eq!(json!(status[1]), json!({"name": "lb"}));
}

#[test]
fn only_brokers_serve_the_registry_and_only_their_settings_restart_them() {
    let keys = |spec: &str| {
        let kastle = kastle(spec);
        let mut entries = node_properties(&cluster(&kastle), &node(&kastle));
        entries.retain(|key, _| key.starts_with("schema.registry."));
        Vec::from_iter(entries.into_values())
    };
    assert_eq!(keys("schemaRegistry: {}"), [":8081", "/etc/kastle-tls/node.pem"]);
    assert_eq!(keys("schemaRegistry: {port: 8085, tls: false}"), [":8085"]);
    let controllers = "pools: [{name: a, roles: [controller]}, {name: b}]";
    let enabled = format!("{controllers}\nschemaRegistry: {{}}");
    assert!(keys(&enabled).is_empty() && hash(&enabled) == hash(controllers));
    let restarts =
        |fields: &str| hash(&format!("schemaRegistry: {{{fields}}}")) != hash("schemaRegistry: {}");
    assert!(["port: 8085", "tls: false", "certificateSecret: own"].into_iter().all(restarts));
    assert!(!restarts("type: LoadBalancer, host: schemas.example.com, annotations: {a: b}"));
}

#[test]
fn the_registry_has_a_url_and_certificates_for_the_address_of_its_service() {
    let check = |fields: &str, url: &str, host: Option<&str>| {
        let kastle = kastle(&format!("schemaRegistry: {{{fields}}}"));
        let services = assigned(&kastle);
        let ready = Cluster { services: &services, ..cluster(&kastle) };
        assert_eq!([registry_url(&cluster(&kastle)), registry_url(&ready)], [None, Some(url.to_owned())]);
        let names = certificate_names(&ready, &node(&kastle));
        let has = |name: &str| names.iter().any(|it| it == name);
        assert!(has("demo-schema-registry") == host.is_some() && host.is_none_or(has), "{names:?}");
    };
    let (internal, balancer) = ("demo-schema-registry.shop.svc", "demo-schema-registry.example.com");
    check("", &format!("https://{internal}:8081"), Some(internal));
    check("tls: false", &format!("http://{internal}:8081"), None);
    check("type: LoadBalancer", &format!("https://{balancer}:8081"), Some(balancer));
    check("type: NodePort, host: 10.0.0.9", "https://10.0.0.9:30002", Some("10.0.0.9"));
    check("host: schemas, certificateSecret: own", "https://schemas:8081", None);
}

#[test]
fn the_registrys_service_leads_only_to_its_port_and_lasts_while_a_pod_has_that() {
    let (enabled, disabled) = (kastle("schemaRegistry: {}"), kastle("{}"));
    let [with, without] = [&enabled, &disabled].map(|it| pod(&cluster(it), &node(it)));
    let service = registry_service(&enabled).expect("it is enabled");
    for original in [&service, &bootstrap_services(&enabled)[0]] {
        let mut kept = original.clone();
        keep_open_ports(&mut kept, [&with].into_iter());
        assert_eq!(kept, *original);
    }
    let opened = json!(with)["spec"]["containers"][0]["ports"][4].take();
    assert_eq!(json!(service)["spec"]["ports"][0]["targetPort"], opened["name"]);
    assert_eq!(opened["containerPort"], 8081);
    assert_eq!([&with, &without].map(|pod| is_in_use(&service, &disabled, [pod].into_iter())), [true, false]);
    let removed =
        bootstrap_services(&kastle("listeners: [{name: out, port: 8081, type: NodePort}]")).remove(1);
    assert!(!is_in_use(&removed, &enabled, [&with].into_iter()));
}

#[test]
fn the_tls_secret_has_every_file_that_the_configuration_names() {
    let kastle = kastle(
        "listeners:
  - {name: a, port: 9093, tls: true, authentication: mTLS, certificateSecret: own, clientCaSecret: corp}
  - {name: b, port: 9094, authentication: OAuth, oauth: {issuer: i, audience: a, jwksUrl: 'https://idp', caSecret: idp}}
schemaRegistry: {certificateSecret: registry}",
    );
    let entries = node_properties(&cluster(&kastle), &node(&kastle));
    let paths = entries.values().filter_map(|value| value.split_once("/etc/kastle-tls/"));
    let mut named: Vec<&str> = paths.map(|(_, rest)| rest.trim_end_matches(['"', ';'])).collect();
    let mut files: Vec<String> = tls_files(&kastle.spec).into_iter().map(|file| file.name).collect();
    named.sort_unstable();
    files.sort_unstable();
    assert_eq!(named, files);
    let secrets: Vec<String> = references(&kastle.spec).into_iter().map(|it| it.name).collect();
    assert_eq!(secrets, ["own", "corp", "idp", "registry"]);
}

#[test]
fn a_value_cannot_add_a_line_to_the_configuration() {
    let kastle = kastle(r#"config: {otlp.service.name: "a\\\nsuper.users=User:me é"}"#);
    let entries = node_properties(&cluster(&kastle), &node(&kastle));
    let parsed =
        config::Properties::parse("file", properties::to_text(&entries).as_bytes()).expect("it parses");
    assert_eq!(parsed.to_overrides(), entries);
}

#[test]
fn every_query_selects_the_cluster() {
    fn queries(value: &Value, found: &mut Vec<String>) {
        found.extend(value["expr"].as_str().map(str::to_owned));
        let children = value.as_array().into_iter().flatten();
        children
            .chain(value.as_object().into_iter().flat_map(|it| it.values()))
            .for_each(|it| queries(it, found));
    }
    let kastle = kastle("monitoring: {alerts: true, dashboards: true}");
    let mut found = Vec::new();
    queries(&prometheus_rule(&kastle).expect("alerts are on").data, &mut found);
    for text in dashboards(&kastle).and_then(|it| it.data).expect("dashboards are on").values() {
        queries(&serde_json::from_str(text).expect("valid JSON"), &mut found);
    }
    assert!(found.contains(&r#"up{kastle_cluster="shop/demo",job="kastle"} == 0"#.to_owned()), "{found:#?}");
    assert!(found.contains(&r#"sum(kastle_serving{kastle_cluster="shop/demo"})"#.to_owned()), "{found:#?}");
    for query in found {
        assert!(query.contains(r#"{kastle_cluster="shop/demo""#), "{query}");
    }
}
