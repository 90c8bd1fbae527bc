//! Tests of topic, broker and group configs: validation, error messages and DescribeConfigs.

use std::time::Duration;

use kastle_config::describe::{self, ConfigEntry};
use kastle_config::{Compression, Layers, NodeConfig, Overrides, Scope, Source, TopicConfig, alter};
use model::ErrorCode;

fn overrides(text: &str) -> Overrides {
    let lines = text.split(';').filter_map(|pair| pair.split_once('='));
    lines.map(|(key, value)| (key.trim().to_owned(), value.to_owned())).collect()
}

/// Checks the result of a topic config change: `ok` or Kafka's error message.
fn check(change: &str, expected: &str) {
    let outcome = alter::topic(&Overrides::new(), &overrides(change), &Layers::defaults())
        .map_or_else(|error| error.to_string(), |()| "ok".to_owned());
    assert_eq!(outcome, expected, "{change}");
}

#[test]
fn a_dead_letter_queue_cannot_have_schema_validation() {
    check("errors.deadletterqueue.group.enable=true;confluent.key.schema.validation=false", "ok");
    check(
        "errors.deadletterqueue.group.enable=true;confluent.value.schema.validation=TRUE",
        "A dead-letter queue cannot have schema validation, because the records that it rejected would be lost.",
    );
}

/// Quadratic deduplication would take minutes.
#[test]
fn a_very_long_list_is_parsed_in_one_pass() {
    let many: String = (0..200_000).map(|at| format!("{at}:1,")).collect();
    check(&format!("leader.replication.throttled.replicas={many}0:1"), "ok");
}

#[test]
fn invalid_topic_configs_get_kafkas_messages() {
    check("nope=1", "Unknown topic config name: nope");
    check("retention.ms=x", "Invalid value x for configuration retention.ms: Not a number of type LONG");
    check("retention.ms=-5", "Invalid value -5 for configuration retention.ms: Value must be at least -1");
    check("retention.ms= 5 ", "ok");
    check("retention.bytes=-7", "ok");
    check(
        "cleanup.policy=foo",
        "Invalid value foo for configuration cleanup.policy: String must be one of: compact, delete",
    );
    check("cleanup.policy=", "ok");
    check("cleanup.policy=compact, delete", "ok");
    check("cleanup.policy=compact,delete,compact", "ok");
    check("cleanup.policy=,", "Configuration 'cleanup.policy' values must not be empty.");
    check(
        "compression.type=bzip",
        "Invalid value bzip for configuration compression.type: String must be one of: uncompressed, zstd, lz4, \
         snappy, gzip, producer",
    );
    check(
        "min.insync.replicas=0",
        "Invalid value 0 for configuration min.insync.replicas: Value must be at least 1",
    );
    check(
        "segment.bytes=1",
        "Invalid value 1 for configuration segment.bytes: Value must be at least 1048576",
    );
    check("segment.bytes=", "Invalid value  for configuration segment.bytes: Not a number of type INT");
    check(
        "preallocate=yes",
        "Invalid value yes for configuration preallocate: Expected value to be either true or false",
    );
    check("preallocate=TRUE", "ok");
    check(
        "min.cleanable.dirty.ratio=2",
        "Invalid value 2.0 for configuration min.cleanable.dirty.ratio: Value must be no more than 1",
    );
    check(
        "min.cleanable.dirty.ratio=abc",
        "Invalid value abc for configuration min.cleanable.dirty.ratio: Not a number of type DOUBLE",
    );
    check(
        "max.message.bytes=99999999999",
        "Invalid value 99999999999 for configuration max.message.bytes: Not a number of type INT",
    );
    check(
        "compression.gzip.level=0",
        "Invalid value 0 for configuration compression.gzip.level: Value must be between 1 and 9 or equal to -1",
    );
    check("compression.gzip.level=-1", "ok");
    check(
        "leader.replication.throttled.replicas=bla",
        "Invalid value [bla] for configuration leader.replication.throttled.replicas: \
         leader.replication.throttled.replicas must be the literal '*' or a list of replicas in the following format: \
         [partitionId]:[brokerId],[partitionId]:[brokerId],...",
    );
    check("leader.replication.throttled.replicas=*", "ok");
    check("leader.replication.throttled.replicas=0:1,1:2", "ok");
    check(
        "max.compaction.lag.ms=5;min.compaction.lag.ms=50",
        "conflict topic config setting min.compaction.lag.ms (50) > max.compaction.lag.ms (5)",
    );
    check(
        "remote.storage.enable=true",
        "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage.",
    );
    let nulls = alter::topic_nulls(["b", "a"]).expect("two nulls");
    assert_eq!(nulls.to_string(), "Null value not supported for topic configs: a,b");
    assert_eq!(nulls.code(), ErrorCode::InvalidConfig);
}

/// Checks the result of a per-broker or cluster-wide config change.
fn check_broker(for_all: bool, change: &str, expected: &str) {
    let outcome = alter::broker(&overrides(change), for_all);
    assert!(outcome.as_ref().err().is_none_or(|error| error.code() == ErrorCode::InvalidRequest));
    assert_eq!(outcome.map_or_else(|error| error.to_string(), |()| "ok".to_owned()), expected, "{change}");
}

#[test]
fn broker_configs_have_kafkas_update_modes() {
    check_broker(false, "node.id=4", "Cannot update these configs dynamically: [node.id]");
    check_broker(
        false,
        "log.retention.hours=1",
        "Cannot update these configs dynamically: [log.retention.hours]",
    );
    check_broker(
        true,
        "listeners=x;background.threads=5",
        "Cannot update these configs at default cluster level, broker id must be specified: [listeners]",
    );
    check_broker(
        true,
        "background.threads=0",
        "Invalid value 0 for configuration background.threads: Value must be at least 1",
    );
    check_broker(true, "nope=x", "ok");
    check_broker(true, "leader.replication.throttled.rate=10", "ok");
    check_broker(
        false,
        "ssl.keystore.location=x",
        "These security configs can be dynamically updated only per-listener using the listener prefix: \
         [ssl.keystore.location]",
    );
    check_broker(false, "listener.name.foo.ssl.keystore.location=x", "ok");
    check_broker(false, "sasl.kerberos.min.time.before.relogin=58000;ssl.client.auth=none", "ok");
    check_broker(
        true,
        "sasl.kerberos.min.time.before.relogin=58000",
        "Cannot update these configs at default cluster level, broker id must be specified: \
         [sasl.kerberos.min.time.before.relogin]",
    );
    check_broker(
        false,
        "listener.name.foo.max.connections=x",
        "Invalid value x for configuration max.connections: Not a number of type INT",
    );
    assert_eq!(alter::broker_name(""), Ok(None));
    assert_eq!(alter::broker_name("7"), Ok(Some(7)));
    let error = alter::broker_name("x").expect_err("not a number");
    assert_eq!(error.to_string(), "Unable to parse broker name as a base 10 number.");
}

/// Checks the result of a group config change on a broker that was started with `file`.
fn check_group(changed: &str, file: &str, expected: &str) {
    let actual = alter::group(&overrides(""), &overrides(changed), &overrides(file));
    assert_eq!(actual.map_or_else(|error| error.to_string(), |()| "ok".to_owned()), expected, "{changed}");
}

#[test]
fn group_configs_must_be_within_the_brokers_bounds() {
    let below =
        "consumer.session.timeout.ms must be greater than or equal to group.consumer.min.session.timeout.ms";
    check_group("consumer.session.timeout.ms=44999", "", below);
    check_group("consumer.session.timeout.ms=44999", "group.consumer.min.session.timeout.ms=6000", "ok");
    let above = "consumer.heartbeat.interval.ms must be less than or equal to group.consumer.max.heartbeat.interval.ms";
    check_group("consumer.heartbeat.interval.ms=15001", "", above);
    check_group("consumer.heartbeat.interval.ms=15000", "", "ok");
    let above = "consumer.assignment.interval.ms must be less than or equal to group.consumer.max.assignment.interval.ms";
    check_group("consumer.assignment.interval.ms=15001", "", above);
    check_group("consumer.assignment.interval.ms=0", "", "ok");
    let above =
        "streams.num.standby.replicas must be less than or equal to group.streams.max.standby.replicas";
    check_group("streams.num.standby.replicas=3", "", above);
    check_group(
        "consumer.session.timeout.ms=6000;consumer.heartbeat.interval.ms=6000",
        "group.consumer.min.session.timeout.ms=6000",
        "consumer.session.timeout.ms must be greater than consumer.heartbeat.interval.ms",
    );
    check_group(
        "errors.deadletterqueue.topic.name=__x",
        "",
        "errors.deadletterqueue.topic.name: DLQ topic name must not start with '__'",
    );
    check_group("errors.deadletterqueue.topic.name=dlq.x", "", "ok");
}

#[test]
fn groups_and_metrics_subscriptions_have_their_own_keys() {
    check_group("consumer.session.timeout.ms=50000", "", "ok");
    check_group("retention.ms=1", "", "Unknown group config name: retention.ms");
    check_group("share.auto.offset.reset=by_duration:PT1H", "", "ok");
    assert!(
        alter::group(&overrides(""), &overrides("share.auto.offset.reset=by_duration:soon"), &overrides(""))
            .is_err()
    );
    assert_eq!(alter::client(&overrides("interval.ms=1000;metrics=a,b")), Ok(()));
    let unknown = alter::client(&overrides("x=1")).expect_err("an unknown key");
    assert_eq!(unknown.to_string(), "Unknown client metrics configuration: x");
}

#[test]
fn every_default_is_valid() {
    for scope in [Scope::Broker, Scope::Topic, Scope::Group, Scope::Client] {
        for key in kastle_config::keys(scope) {
            if let kastle_config::Default::Text(text) = key.default {
                // An empty default and the default of `broker.id` mean "not set", and would be invalid in a
                // file.
                let unset = text.is_empty() || key.name == "broker.id";
                assert!(unset || key.parse(text).is_ok(), "{}: {:?}", key.name, key.parse(text));
                let _ = key.default_value();
            }
            assert_eq!(
                key.is_honored,
                !key.doc.is_empty(),
                "{}: exactly the honored keys have a description",
                key.name
            );
        }
    }
}

/// The keys that Kafka does not have.
const OWN_KEYS: &[&str] = &[
    "audit.log.file",
    "confluent.key.schema.validation",
    "confluent.key.subject.name.strategy",
    "confluent.value.schema.validation",
    "balancer.broker.timeout.ms",
    "balancer.disk.threshold.percent",
    "balancer.excluded.topics",
    "balancer.imbalance.min.bytes",
    "balancer.imbalance.min.bytes.per.second",
    "balancer.imbalance.percent",
    "balancer.max.bytes.per.second",
    "balancer.missing.brokers.percent",
    "balancer.mode",
    "balancer.moves.per.broker",
    "balancer.window.ms",
    "confluent.value.subject.name.strategy",
    "console.allowed.hosts",
    "console.changes.enable",
    "console.details.enable",
    "console.enable",
    "console.login.ignored.listeners",
    "console.records.enable",
    "console.schema.registry.basic.auth.user.info",
    "console.schema.registry.ssl.truststore.location",
    "console.schema.registry.ssl.truststore.password",
    "console.schema.registry.url",
    "console.session.timeout.ms",
    "deletion.protection.enable",
    "http.listener",
    "http.listener.ssl.key.password",
    "http.listener.ssl.keystore.location",
    "http.listener.ssl.keystore.password",
    "http.listener.users",
    "java.security.auth.login.config",
    "log.dir.reserve.bytes",
    "log.scrub.interval.ms",
    "log.scrub.max.bytes.per.second",
    "log.trash.min.free.bytes",
    "log.trash.retention.ms",
    "metrics.max.series",
    "otlp.endpoint",
    "otlp.headers",
    "otlp.metrics.interval.ms",
    "otlp.resource.attributes",
    "otlp.service.name",
    "otlp.ssl.truststore.location",
    "otlp.ssl.truststore.password",
    "otlp.traces.sampling.ratio",
    "remote.log.storage.azure.account.key",
    "remote.log.storage.azure.account.name",
    "remote.log.storage.azure.endpoint",
    "remote.log.storage.azure.sas.token",
    "remote.log.storage.gcs.credentials.location",
    "remote.log.storage.gcs.endpoint",
    "remote.log.storage.location",
    "remote.log.storage.location.id",
    "remote.log.storage.proxy.url",
    "remote.log.storage.s3.access.key.id",
    "remote.log.storage.s3.checksum.header.enable",
    "remote.log.storage.s3.endpoint",
    "remote.log.storage.s3.region",
    "remote.log.storage.s3.secret.access.key",
    "remote.log.storage.s3.session.token",
    "remote.log.storage.s3.sse.kms.key.id",
    "remote.log.storage.s3.virtual.hosted.style.enable",
    "remote.log.storage.ssl.ca.location",
    "sasl.oauthbearer.header.urlencode",
    "schema.registry.compatibility.level",
    "schema.registry.group.id",
    "schema.registry.listener",
    "schema.registry.listener.ssl.key.password",
    "schema.registry.listener.ssl.keystore.location",
    "schema.registry.listener.ssl.keystore.password",
    "ssl.crl.location",
    "replica.move.max.bytes.per.second",
    "replica.repair.max.bytes.per.second",
];

#[test]
fn the_table_has_kafkas_keys() {
    let kafka_keys = |scope: Scope| kastle_config::keys(scope).filter(|key| !OWN_KEYS.contains(&key.name));
    let count = |scope: Scope| kafka_keys(scope).count();
    assert_eq!([Scope::Broker, Scope::Topic, Scope::Group, Scope::Client].map(count), [382, 38, 27, 3]);
    let dynamic = kafka_keys(Scope::Broker).filter(|key| key.update != kastle_config::Update::Fixed).count();
    assert_eq!(dynamic, 110, "those that Kafka's DynamicBrokerConfig lists, three of them dynamic only");
    assert_eq!(
        kastle_config::nearest(Scope::Broker, "log.retention.hour").map(|key| key.name),
        Some("log.retention.hours")
    );
    assert!(kastle_config::nearest(Scope::Broker, "something.else.entirely").is_none());
}

#[test]
fn topic_configs_override_broker_configs_and_defaults() {
    let defaults = TopicConfig::default();
    assert_eq!(defaults.retention, Some(Duration::from_hours(168)));
    assert_eq!(defaults.retention_bytes, None);
    assert_eq!(defaults.segment_bytes, 1 << 30);
    assert_eq!(defaults.compression, Compression::Producer);
    assert!(defaults.cleanup.delete && !defaults.cleanup.compact);
    let resolve = |topic: &str, broker: &str, cluster: &str, file: &str| {
        let (broker, cluster, file) = (overrides(broker), overrides(cluster), overrides(file));
        let layers = Layers::new(Some(&broker), Some(&cluster), &file);
        TopicConfig::resolve(&overrides(topic), &layers)
    };
    let millis = |config: TopicConfig| config.retention.map(|retention| retention.as_millis());
    assert_eq!(millis(resolve("", "", "", "log.retention.hours=1")), Some(3_600_000));
    assert_eq!(millis(resolve("", "", "", "log.retention.hours=1;log.retention.minutes=1")), Some(60_000));
    assert_eq!(millis(resolve("", "", "log.retention.ms=7", "log.retention.minutes=1")), Some(7));
    assert_eq!(millis(resolve("", "log.retention.ms=8", "log.retention.ms=7", "")), Some(8));
    assert_eq!(millis(resolve("retention.ms=9", "log.retention.ms=8", "", "")), Some(9));
    assert_eq!(millis(resolve("retention.ms=-1", "", "", "")), None);
    assert_eq!(millis(resolve("", "", "", "log.retention.hours=-1")), None);
    // Released versions accepted a dynamic retention of 0, so their metadata may hold it.
    assert_eq!(millis(resolve("", "log.retention.ms=0", "log.retention.ms=0", "")), Some(604_800_000));
    assert_eq!(millis(resolve("retention.ms=0", "", "", "")), Some(0));
    assert_eq!(
        millis(resolve("retention.ms=junk", "", "", "log.retention.ms=5")),
        Some(5),
        "an invalid value is treated as unset"
    );
    let zstd = resolve("compression.type=zstd", "", "compression.zstd.level=7", "");
    assert_eq!(zstd.compression, Compression::Zstd(7));
    let tiny = resolve("internal.segment.bytes=1000;cleanup.policy=compact,delete", "", "", "");
    assert_eq!((tiny.segment_bytes, tiny.cleanup.compact), (1000, true));
}

fn entry<'a>(entries: &'a [ConfigEntry], name: &str) -> &'a ConfigEntry {
    entries.iter().find(|entry| entry.name == name).unwrap_or_else(|| panic!("{name} is not described"))
}

#[test]
fn a_described_topic_lists_every_key_with_its_sources() {
    let (cluster, file) = (overrides("log.retention.ms=7"), overrides("log.retention.hours=1"));
    let none = Overrides::new();
    let layers = Layers::new(Some(&none), Some(&cluster), &file);
    let entries = describe::topic(&overrides("retention.ms=9"), &layers);
    assert_eq!(entries.len(), 37, "every key but the internal one");
    let retention = entry(&entries, "retention.ms");
    assert_eq!((retention.value.as_deref(), retention.source), (Some("9"), Source::DynamicTopic));
    let sources: Vec<(&str, &str, Source)> = retention
        .synonyms
        .iter()
        .map(|synonym| (&*synonym.name, synonym.value.as_deref().unwrap_or(""), synonym.source))
        .collect();
    assert_eq!(
        sources,
        [
            ("retention.ms", "9", Source::DynamicTopic),
            ("log.retention.ms", "7", Source::DynamicDefaultBroker),
            ("log.retention.hours", "1", Source::StaticBroker),
            ("log.retention.hours", "168", Source::Default),
        ]
    );
    let inherited = describe::topic(&none, &Layers::from_file(&file));
    let retention = entry(&inherited, "retention.ms");
    assert_eq!((retention.value.as_deref(), retention.source), (Some("3600000"), Source::StaticBroker));
    assert!(!retention.read_only);
}

#[test]
fn a_described_group_shows_the_brokers_defaults() {
    let file = overrides("group.consumer.session.timeout.ms=6000");
    let actual = |own: &str, name: &str| {
        let entries = describe::group(&overrides(own), &Layers::from_file(&file));
        let entry = entry(&entries, name);
        let sources = entry
            .synonyms
            .iter()
            .map(|it| format!("{:?}:{}={}", it.source, it.name, it.value.as_deref().unwrap_or("")));
        (entry.value.clone().unwrap_or_default(), sources.collect::<Vec<_>>().join(" "))
    };
    let timeout = "consumer.session.timeout.ms";
    let broker_sources = format!("StaticBroker:group.{timeout}=6000 Default:group.{timeout}=45000");
    assert_eq!(actual("", timeout), ("6000".to_owned(), broker_sources.clone()));
    let own = format!("Group:{timeout}=7000 {broker_sources}");
    assert_eq!(actual(&format!("{timeout}=7000"), timeout), ("7000".to_owned(), own));
    let (value, sources) = actual("", "share.isolation.level");
    assert_eq!(
        (value.as_str(), sources.as_str()),
        ("read_uncommitted", "Default:share.isolation.level=read_uncommitted")
    );
}

#[test]
fn a_described_broker_hides_secrets_and_marks_read_only_keys() {
    let file = overrides(
        "node.id=3;ssl.keystore.password=hunter2;log.segment.bytes= 2000000 ;http.listener.users=ann:hunter2",
    );
    let entries = describe::broker(&Layers::from_file(&file));
    assert!(entries.len() > 330, "every key that Kafka documents: {}", entries.len());
    for name in ["ssl.keystore.password", "http.listener.users"] {
        let secret = entry(&entries, name);
        assert!(secret.sensitive && secret.value.is_none() && secret.synonyms[0].value.is_none());
    }
    assert!(entry(&entries, "node.id").read_only);
    let segment = entry(&entries, "log.segment.bytes");
    assert_eq!((segment.value.as_deref(), segment.read_only), (Some("2000000"), false));
    assert_eq!(entry(&entries, "log.retention.ms").value, None);
    assert!(entry(&entries, "log.retention.ms").synonyms.is_empty());
    let set = overrides("log.retention.ms=7");
    let synonyms = describe::broker(&Layers { cluster: &set, ..Layers::from_file(&file) });
    let synonyms = &entry(&synonyms, "log.retention.ms").synonyms;
    let names: Vec<&str> = synonyms.iter().map(|synonym| &*synonym.name).collect();
    assert_eq!(
        names,
        ["log.retention.ms", "log.retention.hours"],
        "a key that is set lists its fallback keys"
    );
    let cluster = describe::cluster(&overrides("log.retention.ms=7"));
    assert_eq!((cluster.len(), cluster[0].source), (1, Source::DynamicDefaultBroker));
    assert_eq!(describe::client(&Overrides::new()).len(), 3);
}

/// Kafka 4.4.0 describes unknown keys, such as those of its authorizer, in the same way.
#[test]
fn a_described_broker_lists_unknown_keys_without_their_values() {
    let file = overrides("super.users=User:ann;my.secret=hunter2;listener.name.a.max.connections=5");
    let entries = describe::broker(&Layers::from_file(&file));
    for name in ["super.users", "my.secret"] {
        let other = entry(&entries, name);
        assert!(other.sensitive && other.read_only && other.kind.is_none() && other.value.is_none());
        assert_eq!((other.synonyms.len(), &other.synonyms[0].value), (1, &None));
    }
    let names = entries.iter().filter(|entry| entry.name.ends_with("max.connections"));
    assert_eq!(names.count(), 2, "a key with a listener prefix is listed once");
}

/// Kafka 4.4.0 describes a dynamically configured keystore in the same way.
#[test]
fn a_described_broker_shows_keys_with_a_listener_prefix() {
    let file = overrides("ssl.keystore.location=old;listener.name.a.plain.sasl.jaas.config=hunter2");
    let set = overrides("listener.name.a.ssl.keystore.location=new;listener.name.a.ssl.keystore.type=PEM");
    let entries = describe::broker(&Layers { broker: &set, ..Layers::from_file(&file) });
    let shown = |name: &str| {
        let synonyms = entry(&entries, name).synonyms.iter();
        let synonyms = synonyms.map(|it| format!("{:?}:{}={:?}", it.source, it.name, it.value.as_deref()));
        synonyms.collect::<Vec<_>>().join(", ")
    };
    assert_eq!(
        shown("listener.name.a.ssl.keystore.location"),
        "DynamicBroker:listener.name.a.ssl.keystore.location=Some(\"new\"), \
         StaticBroker:ssl.keystore.location=Some(\"old\")"
    );
    assert_eq!(
        shown("listener.name.a.ssl.keystore.type"),
        "DynamicBroker:listener.name.a.ssl.keystore.type=Some(\"PEM\"), Default:ssl.keystore.type=Some(\"JKS\")"
    );
    let secret = entry(&entries, "listener.name.a.plain.sasl.jaas.config");
    assert!(secret.sensitive && secret.value.is_none() && secret.synonyms[0].value.is_none());
}

#[test]
fn the_file_is_the_static_layer_of_a_node() {
    let text = "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@h:2\n\
                controller.listener.names=C\nlisteners=PLAINTEXT://h:1,C://h:2\nlog.retention.minutes=2\n";
    let properties = kastle_config::Properties::parse("f", text.as_bytes()).expect("well-formed");
    let node = NodeConfig::from_properties(&properties).expect("valid");
    let topic = TopicConfig::resolve(&Overrides::new(), &Layers::from_file(&node.file));
    assert_eq!(topic.retention, Some(Duration::from_mins(2)));
}

#[test]
fn per_broker_configs_override_cluster_defaults_and_the_file() {
    let set = |name: &str, value: &str| Overrides::from([(name.to_owned(), value.to_owned())]);
    let (own, all) = (set("num.replica.fetchers", "4"), set("num.replica.fetchers", "3"));
    let (file, none) = (set("num.replica.fetchers", "2"), Overrides::new());
    let value = |layers: Layers<'_>| layers.value("num.replica.fetchers").map(|value| value.to_string());
    let effective = [
        value(Layers::new(Some(&own), Some(&all), &file)),
        value(Layers::new(Some(&none), Some(&all), &file)),
        value(Layers::new(Some(&none), Some(&none), &file)),
        value(Layers::defaults()),
    ];
    assert_eq!(effective.map(|it| it.expect("it has a default")), ["4", "3", "2", "1"]);
    assert_eq!(Layers::defaults().value("broker.rack"), None);
}
