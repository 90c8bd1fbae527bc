//! Exposes the log filter as Kafka's broker loggers, whose levels clients can describe and alter.
//!
//! Levels set at run time are appended to the initial filter and override it. As in Kafka, they last until
//! the process exits.

use std::collections::BTreeMap;
use std::sync::PoisonError;

use locks::Mutex;
use server::loggers::{Loggers, ROOT};
use tracing_subscriber::EnvFilter;

/// Loggers that are always listed, in addition to those in the filter.
const DEFAULT_LOGGERS: [&str; 3] = ["kastle::audit", "kastle_broker", "kastle_quorum"];

/// Logger names of earlier releases, and the crates that log in their place.
const ALIASES: [(&str, &[&str]); 5] = [
    ("kastle_broker", &["kastle_server", "kastle_controller_runtime"]),
    ("kastle_coordinators", &["kastle_coordinator_runtime"]),
    ("kastle_membership", &["kastle_cluster_link"]),
    ("kastle_monitor", &["kastle_observability"]),
    ("kastle_store", &["kastle_remote_storage"]),
];

/// The log filter, with a callback that reloads it.
pub struct LogLevels<F> {
    /// The initial filter, in the syntax of `KASTLE_LOG`.
    initial: String,
    /// The levels set at run time, by logger.
    set: Mutex<BTreeMap<String, String>>,
    reload: F,
}

impl<F: Fn(EnvFilter) + Send + Sync> LogLevels<F> {
    /// Creates the levels for a log that started with the filter `initial`.
    pub fn new(initial: String, reload: F) -> Self {
        Self { initial, set: Mutex::default(), reload }
    }

    /// Builds the effective filter. A later directive replaces an earlier one for the same logger.
    fn filter(&self, set: &BTreeMap<String, String>) -> String {
        let mut filter = self.initial.clone();
        for (logger, level) in set {
            let prefix = if logger == ROOT { String::new() } else { format!("{logger}=") };
            filter.push_str(&format!(",{prefix}{level}"));
        }
        filter
    }
}

impl<F: Fn(EnvFilter) + Send + Sync> Loggers for LogLevels<F> {
    fn levels(&self) -> BTreeMap<String, &'static str> {
        let filter = self.filter(&self.set.lock().unwrap_or_else(PoisonError::into_inner));
        let directives = directives(&filter);
        let named = directives.keys().map(String::as_str);
        let level = |logger: &str| {
            let ancestors =
                directives.iter().filter(|(name, _)| name.as_str() == ROOT || logger.starts_with(*name));
            let nearest =
                ancestors.max_by_key(|(name, _)| if name.as_str() == ROOT { 0 } else { name.len() });
            nearest.map_or("OFF", |(_, level)| *level)
        };
        named.chain([ROOT]).chain(DEFAULT_LOGGERS).map(|logger| (logger.to_owned(), level(logger))).collect()
    }

    fn set(&self, logger: &str, level: Option<&str>) {
        let mut set = self.set.lock().unwrap_or_else(PoisonError::into_inner);
        match level {
            // `tracing` has no FATAL level.
            Some("FATAL") => set.insert(logger.to_owned(), "error".to_owned()),
            Some(level) => set.insert(logger.to_owned(), level.to_lowercase()),
            None => set.remove(logger),
        };
        (self.reload)(EnvFilter::new(expand_aliases(&self.filter(&set))));
    }
}

/// Repeats each directive for an alias with the crates that it stands for.
pub fn expand_aliases(filter: &str) -> String {
    let mut expanded = Vec::new();
    for directive in filter.split(',') {
        expanded.push(directive.to_owned());
        let logger = directive.split('=').next().unwrap_or_default().trim();
        let crates = ALIASES.iter().filter(|(alias, _)| *alias == logger).flat_map(|(_, crates)| *crates);
        expanded.extend(crates.map(|name| directive.replacen(logger, name, 1)));
    }
    expanded.join(",")
}

/// Parses a filter into levels by logger. Directives for spans or fields are ignored.
fn directives(filter: &str) -> BTreeMap<String, &'static str> {
    let plain =
        filter.split(',').map(str::trim).filter(|part| !part.is_empty() && !part.contains(['[', '{']));
    let read = |part: &str| match part.split_once('=') {
        Some((logger, name)) => Some((logger.to_owned(), level(name)?)),
        // A bare word is either the root level or a logger with all levels enabled.
        None => {
            Some(level(part).map_or_else(|| (part.to_owned(), "TRACE"), |level| (ROOT.to_owned(), level)))
        }
    };
    plain.filter_map(read).collect()
}

fn level(name: &str) -> Option<&'static str> {
    let names = ["OFF", "ERROR", "WARN", "INFO", "DEBUG", "TRACE"];
    let by_number = name.parse::<usize>().ok().and_then(|number| names.get(number));
    by_number.or_else(|| names.iter().find(|level| level.eq_ignore_ascii_case(name))).copied()
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use server::loggers::Loggers;

    use super::{LogLevels, expand_aliases};

    #[test]
    fn logger_names_of_earlier_releases_still_apply() {
        assert_eq!(
            expand_aliases("warn,kastle_store=debug,kastle_quorum=info"),
            "warn,kastle_store=debug,kastle_remote_storage=debug,kastle_quorum=info"
        );
    }

    #[test]
    fn level_override_applies_until_removed() {
        let filters = Arc::new(Mutex::new(Vec::new()));
        let recorded = filters.clone();
        let record = move |filter: tracing_subscriber::EnvFilter| {
            recorded.lock().expect("the lock is not poisoned").push(filter.to_string());
        };
        let levels =
            LogLevels::new("warn,kastle=info,openraft=error,kastle_broker[x]=trace".to_owned(), record);
        let current = || {
            let levels = levels.levels();
            ["root", "kastle", "kastle_broker", "kastle_quorum", "openraft"].map(|logger| levels[logger])
        };
        assert_eq!(current(), ["WARN", "INFO", "INFO", "INFO", "ERROR"]);
        levels.set("kastle_quorum", Some("DEBUG"));
        levels.set("root", Some("FATAL"));
        assert_eq!(current(), ["ERROR", "INFO", "INFO", "DEBUG", "ERROR"]);
        levels.set("kastle_quorum", None);
        assert_eq!(current(), ["ERROR", "INFO", "INFO", "INFO", "ERROR"]);
        let filters = filters.lock().expect("the lock is not poisoned");
        assert!(filters[0].contains("kastle_quorum=debug"), "{filters:?}");
        assert!(!filters[2].contains("kastle_quorum=debug"), "{filters:?}");
    }
}
