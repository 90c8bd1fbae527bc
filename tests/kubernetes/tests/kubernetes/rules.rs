//! Checks that the API server rejects invalid clusters and unsafe changes by the rules in the CRD.

use anyhow::{Result, ensure};
use kastle_tests_kubernetes::{Kubernetes, Namespace};

/// A spec before and after a change, and a part of the error. An empty spec before means a new cluster, and an empty
/// error that the change is accepted.
const CHANGES: &[(&str, &str, &str)] = &[
    ("", "{pools: [{name: a, roles: [broker]}]}", "a cluster needs a controller"),
    ("", "{pools: [{name: a, roles: [controller]}, {name: b, replicas: 0}]}", "a cluster needs a broker"),
    ("", "{pools: [{name: a}, {name: a}]}", "Duplicate value"),
    ("", "{pools: [{name: a, replicas: -1}]}", "greater than or equal to 0"),
    ("", "{pools: [{name: a, storage: {size: '100'}}]}", "write a size with a unit"),
    ("", "{pools: [{name: a, storage: {size: 10GB}}]}", "write a size with a unit"),
    ("", "{pools: [{name: a, podTemplate: {mounts: [{path: /mnt/a}]}}]}", "set either secret or configMap"),
    ("", "{listeners: [{name: a, port: 9092}, {name: b, port: 9092}]}", "give each listener its own port"),
    ("", "{listeners: [{name: a, port: 9091}]}", "choose another port"),
    ("", "{listeners: [{name: a, port: 70000}]}", "less than or equal to 65535"),
    ("", "{listeners: [{name: controller, port: 9092}]}", "choose another name"),
    ("", "{listeners: [{name: a, port: 9092, authentication: mTLS}]}", "set tls to true"),
    ("", "{listeners: [{name: a, port: 9092, certificateSecret: s}]}", "set tls to true"),
    ("", "{listeners: [{name: a, port: 9092, authentication: OAuth}]}", "set oauth together with"),
    ("", "{listeners: [{name: a, port: 9092, clientCaSecret: s}]}", "clientCaSecret needs"),
    ("", "{listeners: [{name: a, port: 9092, nodePort: 30000}]}", "nodePort needs"),
    ("", "{listeners: [{name: a, port: 9092, loadBalancerClass: c}]}", "need type: LoadBalancer"),
    ("", "{schemaRegistry: {}}", ""),
    ("", "{schemaRegistry: {port: 9092}}", "a listener has the port of the schema registry"),
    ("", "{schemaRegistry: {port: 9644}}", "choose another port"),
    ("", "{schemaRegistry: {tls: false, certificateSecret: s}}", "set tls to true"),
    ("", "{schemaRegistry: {type: NodePort}}", "needs host"),
    ("", "{schemaRegistry: {nodePort: 30000}}", "nodePort needs"),
    ("", "{schemaRegistry: {loadBalancerSourceRanges: [10.0.0.0/8]}}", "need type: LoadBalancer"),
    ("", "{certificates: {validityDays: 20}}", "renewBeforeDays must be less"),
    ("", "{tieredStorage: {}}", "set either location or claimName"),
    ("", "{config: {num.partitions: 3, auto.create.topics.enable: false, compression.type: lz4}}", ""),
    (
        "",
        "{pools: [{name: a, podTemplate: {topologySpreadConstraints: [{maxSkew: 9999999999, topologyKey: a, \
         whenUnsatisfiable: DoNotSchedule}]}}]}",
        "less than or equal to",
    ),
    ("{}", "{pools: [{name: nodes, roles: [controller]}, {name: b}]}", "roles cannot be changed"),
    ("{}", "{pools: [{name: nodes, roles: [controller, broker], storage: {size: 1.5Ti, volumes: 2}}]}", ""),
    ("{}", "{pools: [{name: other, storage: {size: 1Gi, storageClassName: fast}}]}", ""),
    // Only the operator knows whether the storage exists.
    (
        "{pools: [{name: a, storage: {size: 100Ti, volumes: 2, storageClassName: typo}}]}",
        "{pools: [{name: a}]}",
        "",
    ),
    ("{tieredStorage: {location: 's3://typo/b'}}", "{}", ""),
];

fn cluster(name: &str, spec: &str) -> String {
    format!("---\napiVersion: kastle.io/v1alpha1\nkind: Kastle\nmetadata:\n  name: {name}\nspec: {spec}\n")
}

/// Applies all clusters with one `kubectl`, and returns its output and errors.
fn apply(namespace: &Namespace, clusters: &str) -> String {
    namespace.apply(clusters).unwrap_or_else(|error| error.to_string())
}

#[test]
#[ignore = "needs root, cgroup v1 and `tests/kubernetes/kube get`"]
fn the_api_server_rejects_invalid_clusters_and_unsafe_changes() -> Result<()> {
    let namespace = Kubernetes::start()?.namespace("rules")?;
    let name = |number: usize| format!("case{number:02}");
    let changes = || CHANGES.iter().enumerate();
    let existing = changes().filter(|(_, (before, ..))| !before.is_empty());
    namespace
        .apply(&existing.map(|(number, (before, ..))| cluster(&name(number), before)).collect::<String>())?;

    let output = apply(
        &namespace,
        &changes().map(|(number, (_, after, _))| cluster(&name(number), after)).collect::<String>(),
    );
    for (number, (before, after, error)) in changes() {
        let (rejected, accepted) =
            (format!("\"{}\" is invalid", name(number)), format!("/{} c", name(number)));
        let is_expected = match error.is_empty() {
            true => output.contains(&accepted),
            false => output.split("Error from server").any(|it| it.contains(&rejected) && it.contains(error)),
        };
        ensure!(is_expected, "{before} to {after}: expected '{error}' in:\n{output}");
    }

    let output = apply(&namespace, &(cluster("my.cluster", "{}") + &cluster(&"a".repeat(41), "{}")));
    ensure!(output.matches("the name is part of host names").count() == 2, "{output}");
    namespace.apply(&cluster("bare", ""))?;
    ensure!(
        namespace.get("kastle/bare")?["spec"]["pools"][0]["replicas"] == 3,
        "a missing spec gets the defaults"
    );
    Ok(())
}
