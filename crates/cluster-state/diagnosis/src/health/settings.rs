//! Checks for settings that lose data or stop clients after one fault.
//!
//! A cluster of one or two brokers is taken to be small on purpose, so the users' topics are expected to be
//! replicated only from three on.

use std::collections::BTreeMap;

use config::uniform;
use private_rpc::diagnosis::SettingDifference;

use crate::health::observation::{ClusterObservation, PartitionObservation, TopicObservation, TopicSettings};
use crate::health::report::{Check, HealthReport, Problem};
use crate::text;

/// The broker configs that the checks read, and that may differ between brokers.
const PER_BROKER_KEYS: [&str; 3] = ["controlled.shutdown.enable", "log.dir", "log.dirs"];

/// The number of brokers from which every partition should be replicated.
pub(super) const REPLICATED_FROM: usize = 3;
/// The log directories of Kafka's defaults and sample files, which many systems clean at boot.
const TEMPORARY_DIRS: [&str; 2] = ["/tmp/kafka-logs", "/tmp/kraft-"];

/// Replaces a fix that changes `min.insync.replicas` while a partition lacks replicas. A higher value would stop its
/// writes, and with Kafka's or an earlier controller any change removes the eligible leaders of an offline partition.
const POSTPONED_FIX: &str = "change no min.insync.replicas while partitions are offline or under-replicated: restore them first, and check again";

/// A risky setting: its code, its description and its fix.
type Risk = (&'static str, String, String);
type Configs = BTreeMap<String, String>;

/// Returns the broker configs that the checks read.
pub fn broker_keys() -> Vec<&'static str> {
    uniform::keys().chain(PER_BROKER_KEYS).chain([config::legacy::LOG_TIMESTAMP_DIFFERENCE]).collect()
}

pub(super) fn check(cluster: &ClusterObservation, report: &mut HealthReport) {
    let brokers = cluster.brokers().count();
    let topics = report.input(Check::Settings, None, &cluster.topics).map_or(&[][..], Vec::as_slice);
    report.input(Check::Settings, None, &cluster.all_topics);
    let is_degraded = cluster.partitions().any(|it| !it.has_leader || it.isr < it.expected_isr());
    // Nodes with the same risk share one problem.
    let mut risks: BTreeMap<Risk, Vec<i32>> = BTreeMap::new();
    let mut consoles = cluster.nodes.iter().flat_map(|node| &node.facts).flat_map(|facts| &facts.console);
    let requires_login = consoles.any(|it| it.requires_authentication);
    for node in &cluster.nodes {
        let mut found = Vec::new();
        if node.is_broker
            && let Some(configs) = report.input(Check::Settings, Some(node.id), &node.configs)
        {
            found = broker_risks(configs, brokers);
            found.extend(internal_topic_risks(configs, brokers, topics));
        }
        if let Some(facts) = report.input(Check::Settings, Some(node.id), &node.facts) {
            let fix = "correct the node's configuration file, and restart the node";
            found.extend(
                facts.config_warnings.iter().map(|it| ("config-warning", it.clone(), fix.to_owned())),
            );
            found.extend(facts.differing_settings.iter().map(disagreement));
            let open = facts.console.iter().filter(|it| !requires_login && !it.open_keys.is_empty());
            found.extend(
                open.map(|it| open_console(&it.open_keys)).map(|(risk, fix)| ("console-open", risk, fix)),
            );
            found.extend(facts.is_open_by_default.then(|| {
                let message =
                    "allow.everyone.if.no.acl.found=true opens every resource without an ACL to all users";
                (
                    "open-by-default",
                    message.to_owned(),
                    "add the ACLs that clients need, and remove the setting".to_owned(),
                )
            }));
        }
        found.into_iter().for_each(|risk| risks.entry(risk).or_default().push(node.id));
    }
    for ((code, message, fix), nodes) in risks {
        report.warn((Check::Settings, code), &nodes, format!("node {}: {message}", text::list(&nodes)), &fix);
    }
    super::differences::check(cluster, report);
    check_racks(cluster, report);
    check_internal_topics(topics, brokers, report);
    check_topics(topics, brokers, report);
    let changes_min_isr = |it: &&mut Problem| it.check == Check::Settings && it.code.contains("-min-isr");
    for problem in report.problems.iter_mut().filter(changes_min_isr).filter(|_| is_degraded) {
        POSTPONED_FIX.clone_into(&mut problem.fix);
    }
}

/// Returns the risk and the fix of a web console on loopback for which these keys are unset.
pub fn open_console(keys: &[String]) -> (String, String) {
    let risk = format!(
        "the web console relies on the default of {}: unless the cluster requires authentication, a proxy or tunnel to \
         http.listener gives its clients the access of a local user",
        keys.join(" and ")
    );
    let lines: Vec<String> = keys.iter().map(|key| format!("{key}=false")).collect();
    (risk, format!("set {} in the node's configuration file, and restart the node", lines.join(" and ")))
}

fn broker_risks(configs: &Configs, brokers: usize) -> Vec<Risk> {
    let is = |key: &str, value: &str| configs.get(key).is_some_and(|it| it.eq_ignore_ascii_case(value));
    let number = |key: &str| configs.get(key).and_then(|value| value.parse::<usize>().ok());
    let mut risks = Vec::new();
    let mut add = |code, message: &str, fix: &str| risks.push((code, message.to_owned(), fix.to_owned()));
    if is("unclean.leader.election.enable", "true") {
        let message = "unclean.leader.election.enable=true lets a failover lose acknowledged records";
        add(
            "unclean-election-default",
            message,
            "set it to false, and enable it only for topics that may lose records",
        );
    }
    match (number("default.replication.factor"), number("min.insync.replicas")) {
        (Some(1), _) if brokers >= REPLICATED_FROM => {
            let message = "default.replication.factor=1 gives new topics a single replica";
            add(
                "default-replication-factor",
                message,
                "set default.replication.factor=3 in the configuration file of each broker and controller, and restart it",
            );
        }
        (Some(factor), _) if factor > brokers => {
            let message = format!(
                "default.replication.factor={factor} exceeds the number of brokers, so creating a topic fails"
            );
            add("default-replication-factor", &message, "lower it, or add brokers");
        }
        (Some(REPLICATED_FROM..), Some(1)) => {
            let message = "min.insync.replicas=1 lets acks=all succeed with a single copy of a record";
            add(
                "default-min-isr",
                message,
                "run `kastle configs set --broker-defaults min.insync.replicas=2`",
            );
        }
        (Some(factor @ 2..), Some(min_isr)) if min_isr >= factor => {
            let message = format!(
                "min.insync.replicas={min_isr} with default.replication.factor={factor} stops writes while any replica is down"
            );
            let fix = format!(
                "raise default.replication.factor, or run `kastle configs set --broker-defaults min.insync.replicas={}`",
                factor - 1
            );
            add("default-min-isr", &message, &fix);
        }
        _ => {}
    }
    if is("log.cleaner.enable", "false") {
        let message =
            "log.cleaner.enable=false lets compacted topics and __consumer_offsets grow without limit";
        add("cleaner-disabled", message, "remove the setting, and restart the node");
    }
    if is("controlled.shutdown.enable", "false") && brokers > 1 {
        let message = "controlled.shutdown.enable=false makes every restart interrupt clients";
        add("controlled-shutdown-disabled", message, "remove the setting, and restart the node");
    }
    let dirs = configs.get("log.dirs").or(configs.get("log.dir")).map_or("", String::as_str);
    if let Some(dir) =
        dirs.split(',').map(str::trim).find(|dir| TEMPORARY_DIRS.iter().any(|it| dir.starts_with(it)))
    {
        let message = format!("the log directory {dir} is temporary, and the system may delete its files");
        add("temporary-log-dir", &message, "stop the node, move the directory, and set log.dirs");
    }
    risks
}

/// Checks the replication factors of the internal topics that do not exist yet.
fn internal_topic_risks(configs: &Configs, brokers: usize, topics: &[TopicObservation]) -> Vec<Risk> {
    let internal = [
        ("__consumer_offsets", "offsets.topic.replication.factor", "consumer groups"),
        ("__transaction_state", "transaction.state.log.replication.factor", "transactions"),
    ];
    let missing = internal.into_iter().filter(|(name, ..)| !topics.iter().any(|topic| topic.name == *name));
    let risks = missing.filter_map(|(_, key, feature)| {
        let factor: usize = configs.get(key)?.parse().ok()?;
        let effect = match factor {
            _ if factor > brokers => format!("exceeds the number of brokers, so {feature} cannot start"),
            1 if brokers >= REPLICATED_FROM => format!("makes {feature} depend on single brokers"),
            _ => return None,
        };
        let fix = format!("set {key}={}", brokers.min(REPLICATED_FROM));
        Some(("internal-replication-factor", format!("{key}={factor} {effect}"), fix))
    });
    risks.collect()
}

/// Their replication factor is fixed when they are created, often on the first broker.
fn check_internal_topics(topics: &[TopicObservation], brokers: usize, report: &mut HealthReport) {
    let wanted = brokers.min(REPLICATED_FROM);
    let internal = topics.iter().filter(|topic| model::is_internal_topic(&topic.name));
    let short = internal.filter_map(|topic| Some((topic.name.as_str(), replication_factor(topic)?)));
    let (names, factors): (Vec<_>, Vec<_>) = short.filter(|(_, factor)| *factor < wanted).unzip();
    let Some(&fewest) = factors.iter().min() else { return };
    let message = format!(
        "{} with as few as {} on {brokers} brokers, which puts committed offsets or transactions at risk: {}",
        text::count(names.len(), "internal topic"),
        text::count(fewest, "replica"),
        names.join(", ")
    );
    let fix =
        format!("run `kastle topics replicate {} --replication-factor {wanted} --execute`", names.join(" "));
    report.warn((Check::Settings, "internal-topic-replicas"), &[], message, &fix);
}

/// A reassignment adds replicas for a while, so the smallest partition counts.
pub(super) fn replication_factor(topic: &TopicObservation) -> Option<usize> {
    topic.partitions.iter().map(PartitionObservation::expected_isr).min()
}

fn disagreement(SettingDifference { key, own, agreed }: &SettingDifference) -> Risk {
    let agreed = if agreed.is_empty() { "empty" } else { agreed };
    let message = format!("{key}={own} has no effect, because the cluster's agreed value is {agreed}");
    let fix = "use one value in the configuration files and dynamic configs of all brokers";
    ("settings-differ", message, format!("{fix}; {}", uniform::change_rule(key)))
}

fn check_racks(cluster: &ClusterObservation, report: &mut HealthReport) {
    let running = || cluster.brokers().filter(|broker| broker.configs.is_ok());
    let without: Vec<i32> =
        running().filter(|broker| broker.rack.is_none()).map(|broker| broker.id).collect();
    if !without.is_empty() && running().any(|broker| broker.rack.is_some()) {
        report.warn(
            (Check::Settings, "rack-missing"),
            &without,
            format!(
                "broker {} has no broker.rack, unlike the others, so replicas may share a rack",
                text::list(&without)
            ),
            "set broker.rack on every broker",
        );
    }
}

fn check_topics(topics: &[TopicObservation], brokers: usize, report: &mut HealthReport) {
    type Rule = fn(usize, usize, Option<TopicSettings>) -> bool;
    let rules: [(&str, Rule, &str, &str); 4] = [
        (
            "topic-single-replica",
            |brokers, factor, _| factor == 1 && brokers >= REPLICATED_FROM,
            "a replication factor of 1, offline during a restart and lost with one disk",
            "run `kastle topics replicate {topic} --replication-factor 3 --execute`",
        ),
        (
            "topic-min-isr-low",
            |_, factor, settings| factor >= REPLICATED_FROM && settings.is_some_and(|it| it.min_isr == 1),
            "min.insync.replicas=1, where acks=all succeeds with a single copy of a record",
            "run `kastle topics alter {topic} --set min.insync.replicas=2`",
        ),
        (
            "topic-min-isr-high",
            |_, factor, settings| settings.is_some_and(|it| it.min_isr >= factor && factor > 1),
            "a min.insync.replicas of at least the replication factor, where writes stop while any replica is down",
            "add replicas, or run `kastle topics alter {topic} --set min.insync.replicas={spare}`",
        ),
        (
            "topic-unclean-election",
            |_, factor, settings| factor > 1 && settings.is_some_and(|it| it.allows_unclean_election),
            "unclean.leader.election.enable=true, where a failover can lose acknowledged records",
            "unless availability matters more, run `kastle topics alter {topic} --set unclean.leader.election.enable=false`",
        ),
    ];
    topics.iter().for_each(|topic| _ = report.input(Check::Settings, None, &topic.settings));
    for (code, is_risky, risk, fix) in rules {
        let risky = topics.iter().filter_map(|topic| {
            let factor = replication_factor(topic)?;
            // `check_internal_topics` has reported it.
            let is_reported = factor == 1 && model::is_internal_topic(&topic.name);
            (!is_reported && is_risky(brokers, factor, topic.settings.as_ref().ok().copied()))
                .then(|| (topic.name.clone(), factor))
        });
        let (names, factors): (Vec<String>, Vec<usize>) = risky.unzip();
        let Some((first, factor)) = names.first().zip(factors.first()) else { continue };
        let message = format!("{} with {risk}: {}", text::count(names.len(), "topic"), text::some_of(&names));
        let fix = fix.replace("{topic}", first).replace("{spare}", &factor.saturating_sub(1).to_string());
        let others = if names.len() > 1 { ", and likewise for the others" } else { "" };
        report.warn((Check::Settings, code), &[], message, &format!("{fix}{others}"));
    }
}
