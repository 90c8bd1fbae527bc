//! The resources that `kastle configs` works on, selected by Kafka's options.

use clap::Args;
use client::configs::EntityType;

use crate::failure::{CommandResult, Failure};

#[derive(Args)]
pub struct EntityArguments {
    /// Topic. Can be repeated.
    #[arg(long, short, value_name = "NAME", value_delimiter = ',')]
    topic: Vec<String>,
    /// Node id of a broker. Can be repeated.
    #[arg(long, value_name = "NODE", value_delimiter = ',')]
    broker: Vec<String>,
    /// Select the defaults of all brokers.
    #[arg(long, aliases = ["cluster", "cluster-defaults"])]
    broker_defaults: bool,
    /// Node id of a broker, for its log levels. Can be repeated.
    #[arg(long, alias = "logger", value_name = "NODE", value_delimiter = ',')]
    broker_logger: Vec<String>,
    /// Consumer, share or streams group. Can be repeated.
    #[arg(long, short, value_name = "ID")]
    group: Vec<String>,
    /// Client metrics subscription. Can be repeated.
    #[arg(long, value_name = "NAME")]
    client_metrics: Vec<String>,
    /// Resource type: topics, brokers, broker-loggers, groups or client-metrics. Without a name, `describe`
    /// shows all resources of the type.
    #[arg(long, value_name = "TYPE", value_parser = parse_type)]
    entity_type: Option<EntityType>,
    /// Name of a resource of --entity-type. Can be repeated.
    #[arg(long, value_name = "NAME", requires = "entity_type")]
    entity_name: Vec<String>,
    /// With --entity-type brokers, the same as --broker-defaults.
    #[arg(long, requires = "entity_type", conflicts_with = "entity_name")]
    entity_default: bool,
}

/// Resources of one type.
pub struct Entities {
    pub kind: EntityType,
    /// Sorted, and empty if all resources are meant. The broker defaults have the empty name.
    pub names: Vec<String>,
}

impl EntityArguments {
    /// `action` completes "cannot ..." in errors.
    pub fn resolve(&self, action: &str) -> CommandResult<Entities> {
        let invalid = |cause: &str| Err(Failure::usage(format!("cannot {action}: {cause}")));
        let named = [
            (EntityType::Topic, &self.topic),
            (EntityType::Broker, &self.broker),
            (EntityType::BrokerLogger, &self.broker_logger),
            (EntityType::Group, &self.group),
            (EntityType::ClientMetrics, &self.client_metrics),
        ];
        let mut given: Vec<_> = named.into_iter().filter(|(_, names)| !names.is_empty()).collect();
        match self.entity_type {
            Some(EntityType::Broker) if self.entity_default => {}
            Some(_) if self.entity_default => {
                return invalid("only brokers have defaults; use --entity-name");
            }
            Some(kind) => given.push((kind, &self.entity_name)),
            None => {}
        }
        let (kind, names) = match (&given[..], self.broker_defaults || self.entity_default) {
            ([], true) => {
                return Ok(Entities { kind: EntityType::BrokerDefaults, names: vec![String::new()] });
            }
            ([only], false) => *only,
            ([], false) => {
                return invalid(
                    "no resource is given; use --topic, --broker, --broker-defaults, --broker-logger, --group, \
                     --client-metrics or --entity-type",
                );
            }
            _ => return invalid("resources of several types are given; run one command for each type"),
        };
        let mut valid = Vec::new();
        for name in names {
            // The empty name of an unset shell variable would select the defaults of all brokers.
            valid.push(match name.trim().parse::<i32>() {
                _ if name.is_empty() => {
                    return invalid(&format!("the name of the {} is empty", option_name(kind)));
                }
                _ if !kind.is_per_node() => name.clone(),
                Ok(id) if id >= 0 => id.to_string(),
                _ => return invalid(&format!("'{name}' is not a node id; see `kastle cluster describe`")),
            });
        }
        valid.sort_unstable();
        valid.dedup();
        Ok(Entities { kind, names: valid })
    }
}

fn parse_type(text: &str) -> Result<EntityType, &'static str> {
    match text.trim_end_matches('s') {
        "topic" => Ok(EntityType::Topic),
        "broker" => Ok(EntityType::Broker),
        "broker-logger" => Ok(EntityType::BrokerLogger),
        "group" => Ok(EntityType::Group),
        "client-metric" => Ok(EntityType::ClientMetrics),
        "user" | "client" | "ip" => Err("use `kastle quotas` for quotas, and `kastle users` for passwords"),
        _ => Err("expected topics, brokers, broker-loggers, groups or client-metrics"),
    }
}

/// Returns the name in JSON, which is that of the type's option.
pub fn option_name(kind: EntityType) -> &'static str {
    match kind {
        EntityType::Topic => "topic",
        EntityType::Broker => "broker",
        EntityType::BrokerDefaults => "broker-defaults",
        EntityType::BrokerLogger => "broker-logger",
        EntityType::Group => "group",
        EntityType::ClientMetrics => "client-metrics",
    }
}

/// Suggests a key for one that does not exist.
pub fn advice_for(kind: EntityType, key: &str) -> String {
    let as_broker_key = |scope| config::find(scope, &format!("log.{key}"));
    let Some(scope) = kind.scope() else {
        return "see `kastle configs describe` for the loggers".to_owned();
    };
    match as_broker_key(scope).or_else(|| config::nearest(scope, key)) {
        Some(nearest) => format!("did you mean {}?", nearest.name),
        None => "see `kastle configs describe --all` for the keys".to_owned(),
    }
}
