//! A text format for tests. Parses records from lines like `change t 0 isr=1,2 leader=1`, and renders changes
//! as lines like `t-0 leader=1 epoch=2 state=3 replicas=1,2 isr=1,2`. A topic's id is derived from its name.

use std::collections::BTreeMap;

use model::{NodeId, PartitionIndex, TopicId, Uuid};
use record_schemas::Float64;
use record_schemas::metadata::*;

use crate::delta::MetadataDelta;
use crate::image::Image;
use crate::partition::{LeaderRecoveryState, PartitionRegistration};

/// The arguments on a line: positional ones in order, and `key=value` ones by key.
struct LineArgs<'a> {
    positional: Vec<&'a str>,
    keyed: BTreeMap<&'a str, &'a str>,
}

impl<'a> LineArgs<'a> {
    fn new(line: &'a str) -> Self {
        let (keyed, positional): (Vec<&str>, Vec<&str>) =
            line.split_whitespace().partition(|word| word.contains('='));
        Self { positional, keyed: keyed.iter().filter_map(|word| word.split_once('=')).collect() }
    }

    fn number<T: TryFrom<i64>>(&self, key: &str, default: i64) -> T {
        let number = self.keyed.get(key).map_or(default, |text| text.parse().expect("a number"));
        T::try_from(number).ok().expect("a number that fits")
    }

    fn arg<T: std::str::FromStr>(&self, position: usize) -> T {
        self.positional[position].parse().ok().expect("a numeric argument")
    }

    fn list(&self, key: &str) -> Option<Vec<i32>> {
        let text = self.keyed.get(key)?;
        Some(text.split(',').filter(|id| !id.is_empty()).map(|id| id.parse().expect("ids")).collect())
    }

    fn ids(&self, key: &str) -> Option<Vec<Uuid>> {
        Some(self.list(key)?.into_iter().map(|id| Uuid::from_u128(id as u128)).collect())
    }

    fn text(&self, key: &str) -> Option<String> {
        self.keyed.get(key).map(|text| (*text).to_owned())
    }
}

pub(super) fn topic_id(name: &str) -> TopicId {
    Uuid::from_u128(name.bytes().fold(0x1_0000, |id, byte| id << 8 | u128::from(byte)))
}

pub(super) fn lines(text: &str) -> Vec<String> {
    text.lines().map(str::trim).filter(|line| !line.is_empty()).map(str::to_owned).collect()
}

pub(super) fn records(script: &str) -> Vec<MetadataRecord> {
    lines(script).iter().map(|line| record(&LineArgs::new(line))).collect()
}

fn record(args: &LineArgs<'_>) -> MetadataRecord {
    match args.positional[0] {
        "topic" => topic(args).into(),
        "remove" => RemoveTopicRecord { topic_id: topic_id(args.positional[1]), deletion: None }.into(),
        "partition" => partition(args).into(),
        "change" => change(args).into(),
        "clear-elr" => {
            let topic_name = args.positional.get(1).copied().unwrap_or_default().to_owned();
            ClearElrRecord { topic_name }.into()
        }
        "level" => level(args).into(),
        "config" => config(args).into(),
        "producer-ids" => {
            ProducerIdsRecord { next_producer_id: args.arg(1), ..ProducerIdsRecord::default() }.into()
        }
        "zk" => ZkMigrationStateRecord { zk_migration_state: args.arg(1) }.into(),
        "noop" => NoOpRecord::default().into(),
        "begin" => BeginTransactionRecord { name: args.text("name") }.into(),
        "end" => EndTransactionRecord::default().into(),
        "abort" => AbortTransactionRecord::default().into(),
        _ => node(args).unwrap_or_else(|| security(args)),
    }
}

fn topic(args: &LineArgs<'_>) -> TopicRecord {
    let name = args.positional[1];
    let id = args.keyed.get("id").map_or_else(|| topic_id(name), |like| topic_id(like));
    TopicRecord { name: name.to_owned(), topic_id: id, origin: None }
}

fn partition(args: &LineArgs<'_>) -> PartitionRecord {
    let replicas = args.list("replicas").unwrap_or_default();
    PartitionRecord {
        partition_id: args.arg(2),
        topic_id: topic_id(args.positional[1]),
        isr: args.list("isr").unwrap_or_else(|| replicas.clone()),
        leader: args.number("leader", replicas.first().map_or(-1, |id| i64::from(*id))),
        replicas,
        removing_replicas: args.list("removing").unwrap_or_default(),
        adding_replicas: args.list("adding").unwrap_or_default(),
        leader_recovery_state: args.number("recovery", 0),
        leader_epoch: args.number("epoch", 0),
        partition_epoch: args.number("state", 0),
        directories: args.ids("dirs").unwrap_or_default(),
        eligible_leader_replicas: args.list("elr"),
        last_known_elr: args.list("last"),
        recovered_logs: None,
        unconfirmed_replicas: Vec::new(),
        unconfirmed_logs: Vec::new(),
        restarted_log: None,
        unclean_epoch: Default::default(),
        restart_epoch: Default::default(),
        restore: None,
        balancer_move: None,
        damaged_replicas: Vec::new(),
        verified_replicas: Vec::new(),
    }
}

fn change(args: &LineArgs<'_>) -> PartitionChangeRecord {
    PartitionChangeRecord {
        partition_id: args.arg(2),
        topic_id: topic_id(args.positional[1]),
        isr: args.list("isr"),
        leader: args.number("leader", -2),
        replicas: args.list("replicas"),
        removing_replicas: args.list("removing"),
        adding_replicas: args.list("adding"),
        leader_recovery_state: args.number("recovery", -1),
        directories: args.ids("dirs"),
        eligible_leader_replicas: args.list("elr"),
        last_known_elr: args.list("last"),
        ..Default::default()
    }
}

fn level(args: &LineArgs<'_>) -> FeatureLevelRecord {
    FeatureLevelRecord { name: args.positional[1].to_owned(), feature_level: args.arg(2) }
}

fn config(args: &LineArgs<'_>) -> ConfigRecord {
    let (kind, name) = args.positional[1].split_once('/').expect("kind/name");
    let (key, value) = args.keyed.iter().next().expect("a key");
    let value = (!value.is_empty()).then(|| (*value).to_owned());
    let resource_type = kind.parse().expect("a number");
    ConfigRecord { resource_type, resource_name: name.to_owned(), name: (*key).to_owned(), value }
}

fn node(args: &LineArgs<'_>) -> Option<MetadataRecord> {
    let id = args.positional.get(1)?.parse().ok()?;
    let epoch = args.number("epoch", 0);
    Some(match args.positional[0] {
        "broker" => broker(args, id).into(),
        "controller-gone" => UnregisterControllerRecord { controller_id: id }.into(),
        "unregister" => UnregisterBrokerRecord { broker_id: id, broker_epoch: epoch }.into(),
        "fence" => FenceBrokerRecord { id, epoch }.into(),
        "unfence" => UnfenceBrokerRecord { id, epoch }.into(),
        "rebroker" => BrokerRegistrationChangeRecord {
            broker_id: id,
            broker_epoch: epoch,
            fenced: args.number("fenced", 0),
            in_controlled_shutdown: args.number("shutdown", 0),
            log_dirs: args.ids("dirs").unwrap_or_default(),
            cordoned_log_dirs: args.ids("cordoned"),
            ..Default::default()
        }
        .into(),
        "controller" => {
            RegisterControllerRecord { controller_id: id, ..RegisterControllerRecord::default() }.into()
        }
        _ => return None,
    })
}

fn broker(args: &LineArgs<'_>, broker_id: i32) -> RegisterBrokerRecord {
    let listener = |port: u16| BrokerEndpoint { name: "PLAIN".into(), port, ..BrokerEndpoint::default() };
    let range = |level| BrokerFeature {
        name: "metadata.version".into(),
        min_supported_version: 7,
        max_supported_version: level,
    };
    RegisterBrokerRecord {
        broker_id,
        broker_epoch: args.number("epoch", 0),
        incarnation_id: Uuid::from_u128(args.number("incarnation", 0)),
        end_points: args.list("ports").unwrap_or_default().into_iter().map(|p| listener(p as u16)).collect(),
        features: args.list("to").unwrap_or_default().into_iter().map(|l| range(l as i16)).collect(),
        rack: args.text("rack"),
        fenced: args.number::<i64>("fenced", 1) == 1,
        in_controlled_shutdown: args.number::<i64>("shutdown", 0) == 1,
        log_dirs: args.ids("dirs").unwrap_or_default(),
        cordoned_log_dirs: args.ids("cordoned"),
        ..RegisterBrokerRecord::default()
    }
}

fn security(args: &LineArgs<'_>) -> MetadataRecord {
    let number = |position: usize| Uuid::from_u128(args.arg(position));
    let text = |position: usize| args.positional[position].to_owned();
    match args.positional[0] {
        "acl" => AccessControlEntryRecord { id: number(1), principal: text(2), ..Default::default() }.into(),
        "acl-gone" => RemoveAccessControlEntryRecord { id: number(1) }.into(),
        "scram" => UserScramCredentialRecord {
            mechanism: args.arg(1),
            name: text(2),
            iterations: 4096,
            ..Default::default()
        }
        .into(),
        "scram-gone" => RemoveUserScramCredentialRecord { mechanism: args.arg(1), name: text(2) }.into(),
        "token" => DelegationTokenRecord { token_id: text(1), owner: text(2), ..Default::default() }.into(),
        "token-gone" => RemoveDelegationTokenRecord { token_id: text(1) }.into(),
        "quota" => quota(args).into(),
        other => panic!("unknown record type {other}"),
    }
}

/// Parses `quota user=ann rate 5`. Without the number it removes the quota. `*` is the default entity.
fn quota(args: &LineArgs<'_>) -> ClientQuotaRecord {
    let entity = args.keyed.iter().map(|(kind, name)| EntityData {
        entity_type: (*kind).to_owned(),
        entity_name: (*name != "*").then(|| (*name).to_owned()),
    });
    let value: Option<f64> = args.positional.get(2).map(|text| text.parse().expect("a number"));
    ClientQuotaRecord {
        entity: entity.collect(),
        key: args.positional[1].to_owned(),
        value: Float64::new(value.unwrap_or(0.0)),
        remove: value.is_none(),
    }
}

/// Renders the current state of each changed resource.
pub(super) fn render(image: &Image, changes: &MetadataDelta) -> Vec<String> {
    let mut lines = Vec::new();
    lines.extend(changes.features.iter().map(|name| feature(image, name)));
    lines.extend(changes.brokers.iter().map(|id| broker_text(image, *id)));
    lines.extend(changes.controllers.iter().map(|id| {
        let exists = image.controllers().any(|controller| controller.id == *id);
        format!("controller {id}{}", if exists { "" } else { " gone" })
    }));
    lines.extend(changes.topics_deleted.values().map(|name| format!("{name} gone")));
    lines.extend(changes.topics_created.values().map(|name| format!("{name} new")));
    for (topic, index) in &changes.partitions {
        let partition = image.partition(*topic, *index).expect("a changed partition exists");
        let name = &image.topic_by_id(*topic).expect("its topic exists").name;
        lines.push(partition_text(name.as_str(), *index, partition));
    }
    for resource in &changes.configs {
        let values = image.configs(resource).into_iter().flatten();
        let values: Vec<String> = values.map(|(key, value)| format!("{key}={value}")).collect();
        lines.push(format!("config {}/{} {}", resource.kind.0, resource.name, or_none(&values.join(" "))));
    }
    lines.extend(security_text(image, changes));
    if changes.producer_ids {
        lines.push(format!("producer-ids {}", image.next_producer_id()));
    }
    lines
}

fn feature(image: &Image, name: &str) -> String {
    format!("level {name} {}", image.feature(name).map_or("none".to_owned(), |level| level.to_string()))
}

fn broker_text(image: &Image, id: NodeId) -> String {
    let Some(broker) = image.broker(id) else { return format!("broker {id} gone") };
    let mut text = format!("broker {id} epoch={}", broker.epoch);
    let mut add = |key: &str, value: String| text.push_str(&format!(" {key}{value}"));
    for endpoint in &broker.listeners {
        add("port=", endpoint.port.to_string());
    }
    for (name, range) in &broker.features {
        add(name, format!("={}..{}", range.min, range.max));
    }
    broker.rack.iter().for_each(|rack| add("rack=", rack.clone()));
    if broker.fenced {
        add("fenced", String::new());
    }
    if broker.in_controlled_shutdown {
        add("shutdown", String::new());
    }
    if !broker.log_dirs.is_empty() {
        add("dirs=", ids(&broker.log_dirs));
    }
    broker.cordoned_log_dirs.iter().for_each(|dirs| add("cordoned=", ids(dirs)));
    text
}

fn partition_text(topic: &str, index: PartitionIndex, partition: &PartitionRegistration) -> String {
    let leader = partition.leader.map_or("none".to_owned(), |leader| leader.to_string());
    let mut text = format!(
        "{topic}-{index} leader={leader} epoch={} state={} replicas={} isr={}",
        partition.leader_epoch,
        partition.partition_epoch,
        nodes(&partition.replicas),
        nodes(&partition.isr)
    );
    let lists = [
        ("adding", &partition.adding),
        ("removing", &partition.removing),
        ("elr", &partition.elr),
        ("last", &partition.last_known_elr),
    ];
    for (key, list) in lists.iter().filter(|(_, list)| !list.is_empty()) {
        text.push_str(&format!(" {key}={}", nodes(list)));
    }
    if partition.directories.iter().any(|id| !id.is_zero()) {
        text.push_str(&format!(" dirs={}", ids(&partition.directories)));
    }
    if partition.leader_recovery_state == LeaderRecoveryState::Recovering {
        text.push_str(" recovering");
    }
    text
}

fn security_text(image: &Image, changes: &MetadataDelta) -> Vec<String> {
    let mut lines = Vec::new();
    for id in &changes.acls {
        let acl = image.acl(*id).map_or("none", |acl| acl.principal.as_str());
        lines.push(format!("acl {} {acl}", ids(&[*id])));
    }
    for (mechanism, user) in &changes.scram {
        let iterations = image.scram(*mechanism, user).map_or(0, |credential| credential.iterations);
        lines.push(format!("scram {mechanism} {user} {iterations}"));
    }
    for id in &changes.delegation_tokens {
        let owner = image.delegation_tokens().find(|token| token.token_id == *id);
        lines.push(format!("token {id} {}", owner.map_or("none", |token| token.owner.as_str())));
    }
    for entity in &changes.quotas {
        let parts = entity.0.iter();
        let parts: Vec<String> =
            parts.map(|(kind, name)| format!("{kind}={}", name.as_deref().unwrap_or("*"))).collect();
        let values = image.quotas().find(|(candidate, _)| *candidate == entity);
        let values: Vec<String> = values
            .into_iter()
            .flat_map(|(_, values)| values)
            .map(|(key, value)| format!("{key}={value}"))
            .collect();
        lines.push(format!("quota {} {}", parts.join(" "), or_none(&values.join(" "))));
    }
    lines
}

fn nodes(nodes: &[NodeId]) -> String {
    nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join(",")
}

fn ids(ids: &[Uuid]) -> String {
    let number = |id: &Uuid| u128::from_be_bytes(*id.as_bytes()).to_string();
    ids.iter().map(number).collect::<Vec<_>>().join(",")
}

fn or_none(text: &str) -> &str {
    if text.is_empty() { "none" } else { text }
}
