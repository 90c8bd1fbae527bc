//! The conditions under which a Kastle broker can run beside the Kafka brokers of a ZooKeeper-mode cluster.

use std::collections::{BTreeMap, BTreeSet};

use metadata::ResourceKind;
use model::NodeId;
use zk_mode::{Plan, SwitchState};
use zookeeper::{Finding, KafkaRelease, Severity, summarize};

use super::cluster::{RegisteredBroker, ZooKeeperCluster, json};
use super::plan::voters_text;

pub(super) const PROTOCOL_VERSION: &str = "inter.broker.protocol.version";
const MESSAGE_FORMAT: &str = "log.message.format.version";
const KAFKA_MIGRATION: &str = "zookeeper.metadata.migration.enable";
const TIERED_STORAGE: &str = "remote.log.storage.system.enable";
/// The keys that name a Java class, each with the classes that Kastle has built in.
const PLUGINS: [(&str, &[&str]); 4] = [
    (
        "authorizer.class.name",
        &["kafka.security.authorizer.AclAuthorizer", "kafka.security.auth.SimpleAclAuthorizer"],
    ),
    (
        "principal.builder.class",
        &["org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"],
    ),
    ("create.topic.policy.class.name", &[]),
    ("alter.config.policy.class.name", &[]),
];

/// The keys of [`BrokerSettings`].
pub const BROKER_KEYS: [&str; 8] = [
    PROTOCOL_VERSION,
    MESSAGE_FORMAT,
    KAFKA_MIGRATION,
    TIERED_STORAGE,
    PLUGINS[0].0,
    PLUGINS[1].0,
    PLUGINS[2].0,
    PLUGINS[3].0,
];

/// Configs of one broker, from DescribeConfigs or from its file.
pub type BrokerSettings = BTreeMap<String, String>;

/// The first release with the only message format that Kastle writes.
const FORMAT_2: KafkaRelease = KafkaRelease::new(0, 11);
/// From this protocol version, brokers ignore the configured message format (KIP-724).
const FORMAT_IGNORED: KafkaRelease = KafkaRelease::new(3, 0);

/// Checks the configs of a broker. `protocol` is the cluster's protocol version.
pub(super) fn broker(id: NodeId, settings: &BrokerSettings, protocol: KafkaRelease) -> Vec<Finding> {
    let value = |key: &str| settings.get(key).map(|value| value.trim()).filter(|value| !value.is_empty());
    let is_enabled = |key| value(key).is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let mut problems: Vec<(String, String)> = Vec::new();
    let required = protocol.max(KafkaRelease::OLDEST);
    if let Some(version) =
        value(PROTOCOL_VERSION).filter(|it| !it.parse().is_ok_and(|it: KafkaRelease| it >= required))
    {
        problems.push((
            format!("its {PROTOCOL_VERSION} is {version}, and the live migration needs {required} or later"),
            "raise it with a rolling restart of Kafka, or use the offline migration".to_owned(),
        ));
    }
    if let Some(format) = value(MESSAGE_FORMAT).filter(|format| is_old_format(format, protocol)) {
        let remedy = "remove the key with a rolling restart of Kafka, or use the offline migration";
        problems.push((
            format!("its {MESSAGE_FORMAT} is {format}, and Kastle writes only format 2"),
            remedy.to_owned(),
        ));
    }
    if is_enabled(KAFKA_MIGRATION) {
        let remedy = format!(
            "finish that migration and migrate the KRaft cluster, or revert it and remove {KAFKA_MIGRATION}"
        );
        problems.push(("Kafka's own migration to KRaft is enabled".to_owned(), remedy));
    }
    if is_enabled(TIERED_STORAGE) {
        let remedy = format!("disable tiering on all topics, and remove {TIERED_STORAGE}");
        problems.push((
            "tiered storage is enabled, which Kastle does not support on ZooKeeper".to_owned(),
            remedy,
        ));
    }
    for (key, built_in) in PLUGINS {
        if let Some(class) = value(key).filter(|class| !built_in.contains(class)) {
            let remedy = "replace the plugin with ACLs or principal mapping rules first";
            problems
                .push((format!("its {key} is {class}, and Kastle runs no Java classes"), remedy.to_owned()));
        }
    }
    problems
        .into_iter()
        .map(|(what, remedy)| Finding::blocker(format!("broker {id}"), what, remedy))
        .collect()
}

fn is_old_format(format: &str, protocol: KafkaRelease) -> bool {
    protocol < FORMAT_IGNORED && format.parse().is_ok_and(|format: KafkaRelease| format < FORMAT_2)
}

/// Compares the listeners in the file of broker `id` with those of the others. Kafka's controller stops processing
/// broker changes if a registration lacks the listener that it connects to.
pub(super) fn listeners(cluster: &ZooKeeperCluster, id: NodeId, own: &RegisteredBroker) -> Option<Finding> {
    let names = |broker: &RegisteredBroker| {
        let names = broker
            .endpoints
            .iter()
            .map(|at| format!("{}:{}", at.listener, at.security_protocol).to_uppercase());
        names.collect::<BTreeSet<_>>().into_iter().collect::<Vec<_>>().join(",")
    };
    let (other, broker) = cluster.brokers.iter().find(|(_, broker)| names(broker) != names(own))?;
    Some(Finding::blocker(
        format!("broker {id}"),
        format!(
            "its file advertises the listeners {}, but broker {other} has registered {}",
            names(own),
            names(broker)
        ),
        "give all brokers the same listener names and security protocols",
    ))
}

/// Checks the znodes. `local` are the brokers of this machine.
pub(super) fn znodes(
    cluster: &ZooKeeperCluster,
    local: &BTreeSet<NodeId>,
    protocol: KafkaRelease,
) -> Vec<Finding> {
    let mut findings: Vec<Finding> =
        cluster.findings.iter().filter_map(|it| for_running_cluster(it, local)).collect();
    let has_no_id =
        |name: &&str| json(&cluster.tree, &format!("/brokers/topics/{name}"))["topic_id"].is_null();
    let names = cluster.image.topics().map(|topic| topic.name.as_str());
    let without_id: Vec<String> = names.filter(has_no_id).map(str::to_owned).collect();
    if !without_id.is_empty() {
        findings.push(Finding::blocker(
            "topics",
            format!("their znodes have no topic_id: {}", summarize(&without_id)),
            "if the replicas have a partition.metadata file, add its ID to the znode with zkCli.sh; otherwise restart \
             Kafka's controller, which then assigns one",
        ));
    }
    let old_format = cluster.image.all_configs().filter(|(resource, configs)| {
        let format = configs.get("message.format.version").filter(|_| resource.kind == ResourceKind::TOPIC);
        format.is_some_and(|format| is_old_format(format, protocol))
    });
    let old_format: Vec<String> = old_format.map(|(resource, _)| resource.name.to_string()).collect();
    if !old_format.is_empty() {
        findings.push(Finding::blocker(
            "topics",
            format!(
                "their message.format.version is before 0.11, and Kastle writes only format 2: {}",
                summarize(&old_format)
            ),
            "delete that config with `kastle configs unset`; the existing records stay readable",
        ));
    }
    findings.extend(out_of_sync(cluster, local));
    for id in cluster.assigned.iter().filter(|id| !cluster.brokers.contains_key(id) && !local.contains(id)) {
        let description = "it has replicas but is not running, which would block the switch";
        findings.push(Finding::warning(format!("broker {id}"), description, cluster.removal_advice(*id)));
    }
    findings.extend(switch_in_progress(cluster));
    findings
}

/// Adapts a finding of the translation to a live migration.
fn for_running_cluster(finding: &Finding, local: &BTreeSet<NodeId>) -> Option<Finding> {
    let subject = finding.subject.as_str();
    let broker =
        subject.strip_prefix("znode /config/brokers/").and_then(|id| id.parse().ok()).map(NodeId::new);
    let reworded =
        |severity, remedy: &str| Some(Finding { severity, remedy: remedy.to_owned(), ..finding.clone() });
    match (subject, finding.severity) {
        ("partitions", _) | ("topics" | "znodes", Severity::Info) => None,
        ("cluster", Severity::Warning) => Some(Finding { severity: Severity::Blocker, ..finding.clone() }),
        (_, Severity::Warning) if subject.starts_with("znode /admin/") => Some(Finding::warning(
            subject,
            "only Kafka's controller processes this request",
            "wait until it is complete before you replace the last Kafka broker",
        )),
        (_, Severity::Warning) if finding.description.starts_with("it is marked for deletion") => {
            Some(Finding::warning(
                subject,
                "it is marked for deletion",
                "the deletion waits for the brokers that have its replicas; the switch completes it without them",
            ))
        }
        // A broker decrypts only its own passwords.
        (_, Severity::Blocker) if broker.is_some_and(|id| !local.contains(&id)) => reworded(
            Severity::Warning,
            "the switch needs the password.encoder.secret of every broker on every voter; use one secret for all",
        ),
        _ => Some(finding.clone()),
    }
}

/// Warns if a replica on another broker than `local` is out of sync.
pub(super) fn out_of_sync(cluster: &ZooKeeperCluster, local: &BTreeSet<NodeId>) -> Option<Finding> {
    let partitions =
        cluster.image.topics().flat_map(|topic| topic.partitions().map(move |it| (&topic.name, it)));
    let behind = partitions.filter(|(_, (_, partition))| {
        partition.replicas.iter().any(|id| !partition.isr.contains(id) && !local.contains(id))
    });
    let names: Vec<String> = behind.map(|(topic, (index, _))| format!("{topic}-{index}")).collect();
    (!names.is_empty()).then(|| {
        let description = format!("replicas on other brokers are out of sync: {}", summarize(&names));
        Finding::warning(
            "partitions",
            description,
            "stop no further broker until `kastle migrate status --wait` succeeds",
        )
    })
}

fn switch_in_progress(cluster: &ZooKeeperCluster) -> Option<Finding> {
    let (description, remedy) = match cluster.kastle.switch_state()? {
        SwitchState::Aborted => return None,
        SwitchState::Requested | SwitchState::Preparing => {
            ("a switch is in progress", "run `kastle migrate switch` to see its outcome")
        }
        SwitchState::Switched if cluster.is_switched() => {
            ("it has been switched to Kastle's quorum", "add a broker with `kastle storage format` instead")
        }
        SwitchState::Switched => (
            "the rollback of its previous migration is incomplete",
            "run `kastle migrate rollback` on the remaining machines, or delete /kastle with zkCli.sh if there is none",
        ),
    };
    Some(Finding::blocker("cluster", description, remedy))
}

/// Checks the voters of a plan that is not stored yet. `is_chosen` says that the operator has listed them.
pub(super) fn new_plan(
    cluster: &ZooKeeperCluster,
    local: &BTreeSet<NodeId>,
    plan: &Plan,
    is_chosen: bool,
) -> Vec<Finding> {
    let is_present = |id: &NodeId| cluster.brokers.contains_key(id) || local.contains(id);
    let mut findings = cluster.check_voters(local, plan);
    let absent: Vec<String> =
        cluster.assigned.iter().filter(|id| !is_present(id)).map(ToString::to_string).collect();
    if !is_chosen && !absent.is_empty() && plan.voters.len() < 3 {
        findings.push(Finding::blocker(
            format!("brokers {}", summarize(&absent)),
            "they have replicas but are not running, so they cannot be planned as voters",
            "start them first, or list the voters with --voters",
        ));
    }
    let voters = voters_text(&plan.voters);
    findings.push(Finding::info(
        "voters",
        format!(
            "{voters}; all brokers must reach these ports, and --voters on the first `join` chooses others"
        ),
    ));
    findings
}
