//! `kastle configs describe`: shows configs with their sources, synonyms and documentation.
//!
//! Results are printed as they arrive, so memory does not grow with the number of resources.

use clap::Args;
use client::ClusterClient;
use client::configs::{Configs, DescribeOptions, EntityType, describe_each, list_names};
use client::nodes::ClusterNodes;
use serde_json::{Value, json};
use wire::messages::describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsSynonym};

use crate::configs::entity::{Entities, EntityArguments, advice_for, option_name};
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure, print_line, print_note, record_failure};
use crate::output;

/// The number of rows after which a table is printed and a new one begins.
const ROWS_MAX: usize = 50_000;
/// Kafka's names of the config sources and types, by number.
const SOURCES: [&str; 9] = [
    "UNKNOWN",
    "DYNAMIC_TOPIC_CONFIG",
    "DYNAMIC_BROKER_CONFIG",
    "DYNAMIC_DEFAULT_BROKER_CONFIG",
    "STATIC_BROKER_CONFIG",
    "DEFAULT_CONFIG",
    "DYNAMIC_BROKER_LOGGER_CONFIG",
    "DYNAMIC_CLIENT_METRICS_CONFIG",
    "DYNAMIC_GROUP_CONFIG",
];
const TYPES: [&str; 10] =
    ["UNKNOWN", "BOOLEAN", "STRING", "INT", "SHORT", "LONG", "DOUBLE", "LIST", "CLASS", "PASSWORD"];

#[derive(Args)]
pub struct Arguments {
    /// Keys to show. Defaults to those that are set on the resource itself.
    #[arg(value_name = "KEY")]
    keys: Vec<String>,
    #[command(flatten)]
    entity: EntityArguments,
    /// Show all configs, including inherited values and defaults.
    #[arg(long, short)]
    all: bool,
    /// Show the value in each source, in order of precedence.
    #[arg(long)]
    synonyms: bool,
    /// Show the type and documentation of each config, and whether it can be changed at run time.
    #[arg(long, aliases = ["doc", "documentation"])]
    docs: bool,
    #[command(flatten)]
    target: ConnectionArguments,
}

struct Printer<'a> {
    arguments: &'a Arguments,
    kind: EntityType,
    rows: Vec<Vec<String>>,
    /// The last JSON element, which is held back until it is known whether a comma follows.
    pending: Option<String>,
    shown_configs: usize,
    /// The failure of the last resource that could not be described.
    outcome: CommandResult,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    let entities = arguments.entity.resolve("describe configs")?;
    run_with_client(&arguments.target, |cluster| describe(cluster, entities, arguments))
}

async fn describe(mut cluster: ClusterClient, entities: Entities, arguments: &Arguments) -> CommandResult {
    let Entities { kind, mut names } = entities;
    let keys: Vec<&str> = arguments.keys.iter().map(String::as_str).collect();
    let options =
        DescribeOptions { keys: &keys, synonyms: arguments.synonyms, documentation: arguments.docs };
    let mut printer =
        Printer { arguments, kind, rows: Vec::new(), pending: None, shown_configs: 0, outcome: Ok(()) };
    if kind.is_per_node() {
        let nodes = ClusterNodes::fetch(&mut cluster).await?;
        let ids =
            if names.is_empty() { nodes.running() } else { names.iter().flat_map(|it| it.parse()).collect() };
        for id in ids {
            let described = async {
                let (mut client, names) = (nodes.client(&cluster, id)?, [id.to_string()]);
                describe_each(&mut client, (kind, &names), options, |name, it| printer.add(&name, it)).await
            };
            if let Err(failure) = described.await {
                printer.fail(failure);
            }
        }
    } else {
        if names.is_empty() {
            names = list_names(&mut cluster, kind).await?.ok_or_else(|| {
                Failure::rejected("cannot list the groups with configs: the broker is too old; use --group")
            })?;
        }
        describe_each(&mut cluster, (kind, &names), options, |name, it| printer.add(&name, it)).await?;
    }
    printer.finish()
}

impl Printer<'_> {
    fn add(&mut self, name: &str, result: client::Result<Configs>) -> CommandResult {
        let (arguments, label) = (self.arguments, self.kind.label(name));
        let action = format!("describe the configs of {}", self.kind.noun());
        let Ok(mut configs) = result.map_err(|error| self.fail(error.with_action(&action).into())) else {
            return Ok(());
        };
        for key in arguments.keys.iter().filter(|key| !configs.iter().any(|it| it.name.as_str() == *key)) {
            match self.kind.scope().and_then(|scope| config::find(scope, key)) {
                Some(_) => print_note(format_args!("{key} is not set on {label}")),
                None => {
                    let advice = advice_for(self.kind, key);
                    self.fail(Failure::rejected(format!(
                        "cannot describe the configs of {label}: there is no key {key}; {advice}"
                    )));
                }
            }
        }
        let shows_inherited = arguments.all || !arguments.keys.is_empty();
        configs.retain(|it| shows_inherited || it.config_source == self.kind.own_source());
        configs.sort_by(|one, other| one.name.cmp(&other.name));
        self.shown_configs += configs.len();
        if arguments.target.json {
            let configs: Vec<Value> = configs.iter().map(|it| to_json(it, arguments)).collect();
            let mut element = json!({ "type": option_name(self.kind), "name": name });
            element["configs"] = configs.into();
            let earlier = self.pending.replace(element.to_string());
            return print_line(earlier.map_or_else(|| "[".to_owned(), |earlier| earlier + ","));
        }
        if arguments.docs {
            return configs.iter().try_for_each(|config| print_documented(&label, config));
        }
        let name = if name.is_empty() { "<default>" } else { name };
        for config in &configs {
            let source = source(config.config_source).to_owned();
            let mut row = vec![name.to_owned(), config.name.to_string(), value(config).to_owned(), source];
            row.extend(
                arguments
                    .synonyms
                    .then(|| output::list(config.synonyms.iter().map(|it| synonym(config, it)))),
            );
            self.rows.push(row);
        }
        if self.rows.len() >= ROWS_MAX { self.flush() } else { Ok(()) }
    }

    fn fail(&mut self, failure: Failure) {
        record_failure(&mut self.outcome, failure);
    }

    fn flush(&mut self) -> CommandResult {
        let first = match self.kind {
            EntityType::Topic => "TOPIC",
            EntityType::Broker | EntityType::BrokerDefaults | EntityType::BrokerLogger => "NODE",
            EntityType::Group => "GROUP",
            EntityType::ClientMetrics => "SUBSCRIPTION",
        };
        let header = [first, "KEY", "VALUE", "SOURCE", "SYNONYMS"];
        match self.rows.first().map(Vec::len) {
            Some(columns) => output::table(&header[..columns], std::mem::take(&mut self.rows)),
            None => Ok(()),
        }
    }

    fn finish(mut self) -> CommandResult {
        self.flush()?;
        if self.arguments.target.json {
            self.pending.iter().try_for_each(print_line)?;
            print_line(if self.pending.is_some() { "]" } else { "[]" })?;
        } else if self.shown_configs == 0 && self.outcome.is_ok() && self.arguments.keys.is_empty() {
            let has_defaults = self.kind != EntityType::BrokerDefaults && !self.arguments.all;
            print_note(format_args!(
                "no configs are set{}",
                if has_defaults { "; --all shows the defaults" } else { "" }
            ));
        }
        self.outcome
    }
}

fn source(number: i8) -> &'static str {
    SOURCES.get(usize::from(number.unsigned_abs())).filter(|_| number >= 0).unwrap_or(&SOURCES[0])
}

fn type_name(config: &DescribeConfigsResourceResult) -> &'static str {
    usize::try_from(config.config_type).ok().and_then(|number| TYPES.get(number)).unwrap_or(&TYPES[0])
}

/// Returns the value as people see it. No cell is empty, so that columns can be cut.
pub fn value(config: &DescribeConfigsResourceResult) -> &str {
    display(config, config.value.as_deref())
}

fn display<'a>(config: &DescribeConfigsResourceResult, value: Option<&'a str>) -> &'a str {
    match value {
        None if config.is_sensitive => "[hidden]",
        None => "-",
        Some("") => "\"\"",
        Some(value) => value,
    }
}

fn synonym(config: &DescribeConfigsResourceResult, it: &DescribeConfigsSynonym) -> String {
    format!("{}:{}={}", source(it.source), it.name.as_str(), display(config, it.value.as_deref()))
}

fn print_documented(label: &str, config: &DescribeConfigsResourceResult) -> CommandResult {
    print_line(format_args!("{}={} on {label}", config.name.as_str(), value(config)))?;
    let mode = if config.read_only { "a change needs a restart" } else { "can be changed at run time" };
    print_line(format_args!("  {}, from {}, {mode}", type_name(config), source(config.config_source)))?;
    let synonyms = config.synonyms.iter().map(|it| synonym(config, it));
    let documentation = config.documentation.as_deref().unwrap_or_default().lines().map(str::to_owned);
    synonyms.chain(documentation).try_for_each(|line| print_line(format_args!("  {line}")))
}

fn to_json(config: &DescribeConfigsResourceResult, arguments: &Arguments) -> Value {
    let mut object = json!({
        "name": config.name.as_str(), "value": config.value.as_deref(), "source": source(config.config_source),
        "type": type_name(config), "sensitive": config.is_sensitive, "readOnly": config.read_only,
    });
    if arguments.synonyms {
        let synonym = |it: &DescribeConfigsSynonym| json!({ "name": it.name.as_str(), "value": it.value.as_deref(), "source": source(it.source) });
        object["synonyms"] = config.synonyms.iter().map(synonym).collect();
    }
    if arguments.docs {
        object["documentation"] = config.documentation.as_deref().into();
    }
    object
}
