//! Checks that Kastle accepts and rejects the same 6,000 config values as Apache Kafka.
//!
//! `kafka/start.tsv` and `kafka/change.tsv` hold Kafka's verdicts. [`DIFFERENCES`] lists the intended
//! differences with their reasons. An entry that no longer applies also fails the test.

use kastle_config::{DynamicConfigs, Layers, NodeConfig, Overrides, Properties, alter};

/// The base file, to which each tested value is added as one more line.
const FILE: &str = "
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:19193
listeners=PLAINTEXT://127.0.0.1:19192,CONTROLLER://127.0.0.1:19193
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
log.dirs=/tmp/x
";

const UNSUPPORTED: &str = "Kastle does not support this setting, and ignoring it would be unsafe";
const CLASS: &str = "Kafka loads the class; in Kastle the key has no effect, and a warning reports that";
const NOT_A_NUMBER: &str = "NaN passes every range check and breaks later calculations";
const HEXADECIMAL: &str = "hexadecimal floating-point notation is specific to Java and unused in practice";
const ANY_FACTOR: &str = "Kastle has no thread pools to resize, so thread counts may change by any factor";
const DUPLICATES: &str = "duplicate list items are removed";
const CONTROLLERS: &str = "the controller rejects it, because it knows whether ELR is enabled";

/// The scope (`brokers` means per-broker and cluster-wide), the key, the values, and the reason why Kastle
/// differs.
const DIFFERENCES: &[(&str, &str, &[&str], &str)] = &[
    ("file", "authorizer.class.name", &["zzz"], UNSUPPORTED),
    ("file", "remote.log.storage.system.enable", &["TRUE"], UNSUPPORTED),
    ("file", "security.providers", &["zzz"], UNSUPPORTED),
    ("file", "replica.selector.class", &["zzz"], UNSUPPORTED),
    ("file", "client.quota.callback.class", &["zzz"], CLASS),
    ("file", "group.streams.topology.description.plugin.class", &["zzz"], CLASS),
    ("file", "log.cleaner.io.buffer.load.factor", &["NaN"], NOT_A_NUMBER),
    ("file", "log.cleaner.io.max.bytes.per.second", &["NaN"], NOT_A_NUMBER),
    ("file", "log.cleaner.min.cleanable.ratio", &["NaN"], NOT_A_NUMBER),
    ("file", "remote.log.manager.task.retry.jitter", &["NaN"], NOT_A_NUMBER),
    ("file", "sasl.kerberos.ticket.renew.jitter", &["NaN"], NOT_A_NUMBER),
    ("file", "sasl.kerberos.ticket.renew.window.factor", &["NaN"], NOT_A_NUMBER),
    ("file", "sasl.login.refresh.window.factor", &["NaN"], NOT_A_NUMBER),
    ("file", "sasl.login.refresh.window.jitter", &["NaN"], NOT_A_NUMBER),
    ("file", "log.cleaner.io.buffer.load.factor", &["0x1p3"], HEXADECIMAL),
    ("file", "log.cleaner.io.max.bytes.per.second", &["0x1p3"], HEXADECIMAL),
    ("file", "sasl.kerberos.ticket.renew.jitter", &["0x1p3"], HEXADECIMAL),
    ("file", "sasl.kerberos.ticket.renew.window.factor", &["0x1p3"], HEXADECIMAL),
    ("file", "sasl.login.refresh.window.factor", &["0x1p3"], HEXADECIMAL),
    ("file", "sasl.login.refresh.window.jitter", &["0x1p3"], HEXADECIMAL),
    ("file", "group.streams.rack.aware.assignment.tags", &["a,a"], DUPLICATES),
    ("group", "streams.rack.aware.assignment.tags", &["a,a"], DUPLICATES),
    ("broker", "sasl.enabled.mechanisms", &["a,a"], DUPLICATES),
    ("broker", "sasl.kerberos.principal.to.local.rules", &["a,a"], DUPLICATES),
    ("broker", "ssl.cipher.suites", &["a,a"], DUPLICATES),
    ("broker", "ssl.enabled.protocols", &["a,a"], DUPLICATES),
    ("broker", "min.insync.replicas", &["1", " 7 ", "2147483647"], CONTROLLERS),
    ("brokers", "config.providers", &["a", "a,a", "a,,b", "delete,compact", "*", "0:1,1:2"], UNSUPPORTED),
    ("brokers", "background.threads", &["1", "2147483647"], ANY_FACTOR),
    ("brokers", "log.cleaner.threads", &[" 7 "], ANY_FACTOR),
    ("brokers", "num.io.threads", &["1", "2147483647"], ANY_FACTOR),
    ("brokers", "num.network.threads", &[" 7 ", "2147483647"], ANY_FACTOR),
    ("brokers", "num.recovery.threads.per.data.dir", &[" 7 ", "2147483647"], ANY_FACTOR),
    ("brokers", "num.replica.fetchers", &[" 7 ", "2147483647"], ANY_FACTOR),
    ("brokers", "remote.log.manager.copier.thread.pool.size", &["1", "2147483647"], ANY_FACTOR),
    ("brokers", "remote.log.manager.expiration.thread.pool.size", &["1", "2147483647"], ANY_FACTOR),
    ("brokers", "remote.log.manager.follower.thread.pool.size", &[" 7 ", "2147483647"], ANY_FACTOR),
    ("brokers", "remote.log.reader.threads", &["1", "2147483647"], ANY_FACTOR),
];

/// A key and a value, and whether Kafka accepts them.
struct Verdict<'a> {
    scope: &'a str,
    key: &'a str,
    value: &'a str,
    is_accepted: bool,
}

fn verdicts(table: &str) -> Vec<Verdict<'_>> {
    let mut lists: Vec<(&str, Vec<&str>)> = Vec::new();
    let mut verdicts = Vec::new();
    for line in table.lines().filter(|line| !line.starts_with('#')) {
        let columns: Vec<&str> = line.split('\t').collect();
        if let ["values", name, values @ ..] = &columns[..] {
            lists.push((name, values.to_vec()));
            continue;
        }
        let [scope, key, list, signs] = columns[..] else { panic!("four columns: {line}") };
        let values = match list.strip_prefix('=') {
            Some(only) => vec![only],
            None => lists.iter().find(|(name, _)| *name == list).expect("a list of values").1.clone(),
        };
        assert_eq!(values.len(), signs.len(), "{line}");
        let each = values.into_iter().zip(signs.chars());
        verdicts.extend(each.map(|(value, sign)| Verdict { scope, key, value, is_accepted: sign == '+' }));
    }
    verdicts
}

/// Whether a difference in `scope` applies to a verdict in `other`.
fn applies_to(scope: &str, other: &str) -> bool {
    scope == other || (scope == "brokers" && ["broker", "cluster"].contains(&other))
}

fn properties() -> Properties {
    Properties::parse("server.properties", FILE.as_bytes()).expect("well-formed")
}

/// Validates the value with Kastle. The error is its message.
fn validate(node: &NodeConfig, verdict: &Verdict<'_>) -> Result<(), String> {
    let (key, value) = (verdict.key, verdict.value);
    let set = Overrides::from([(key.to_owned(), value.to_owned())]);
    let none = Overrides::new();
    let before = DynamicConfigs { cluster: &none, broker: &none };
    let change = match verdict.scope {
        "file" => {
            let mut properties = properties();
            properties.set(key, value);
            return NodeConfig::from_properties(&properties).map(drop).map_err(|errors| errors.to_string());
        }
        "cluster" => node.validate_change(before, DynamicConfigs { cluster: &set, ..before }, &set, true),
        "broker" => node.validate_change(before, DynamicConfigs { broker: &set, ..before }, &set, false),
        "topic" => alter::topic(&none, &set, &Layers::defaults()),
        "group" => alter::group(&none, &set, &none),
        "client" => alter::client(&set),
        other => panic!("unknown scope: {other}"),
    };
    change.map_err(|error| error.to_string())
}

fn check(table: &str, at_least: usize) {
    let node = NodeConfig::from_properties(&properties()).expect("valid");
    let verdicts = verdicts(table);
    assert!(verdicts.len() >= at_least, "only {} verdicts", verdicts.len());
    let mut mismatches = Vec::new();
    for verdict in &verdicts {
        let Verdict { scope, key, value, is_accepted } = *verdict;
        let result = validate(&node, verdict);
        let reason = DIFFERENCES.iter().find(|(in_scope, of, values, _)| {
            applies_to(in_scope, scope) && *of == key && values.contains(&value)
        });
        if (result.is_ok() == is_accepted) == reason.is_some() {
            let kafka_verdict = if is_accepted { "accepts" } else { "rejects" };
            mismatches.push(format!(
                "{scope} {key}={value:?}: Kafka {kafka_verdict} it, Kastle returns {result:?}; {reason:?}"
            ));
        }
    }
    assert!(
        mismatches.is_empty(),
        "{} verdicts of {}:\n{}",
        mismatches.len(),
        verdicts.len(),
        mismatches.join("\n")
    );
}

#[test]
fn static_configs_are_validated_as_in_kafka() {
    check(include_str!("kafka/start.tsv"), 4_400);
}

#[test]
fn dynamic_configs_are_validated_as_in_kafka() {
    check(include_str!("kafka/change.tsv"), 2_000);
}

#[test]
fn every_difference_refers_to_an_existing_verdict() {
    let all = [include_str!("kafka/start.tsv"), include_str!("kafka/change.tsv")].map(verdicts);
    for (scope, key, values, _) in DIFFERENCES {
        for value in *values {
            let mut known = all.iter().flatten();
            let exists = known.any(|it| applies_to(scope, it.scope) && (it.key, it.value) == (*key, *value));
            assert!(exists, "{scope} {key}={value:?}");
        }
    }
}
