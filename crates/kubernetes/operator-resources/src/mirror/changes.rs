//! Compares a `KastleMirror` with the mirror in its cluster.

use config::Properties;
use k8s_openapi::api::core::v1::Secret;
use mirror::status::{Summary, by_topic, state, topics_with};
use mirror::{SourceSettings, option};
use private_rpc::diagnosis::{MirrorEntry, MirrorStatus};
use record_schemas::metadata::MirrorState;

use super::{ConfigSecret, DesiredState, KastleMirrorSpec, MirrorDetails, MirrorSource};
use crate::entity::Problem;

const ALL: &str = ".*";

impl KastleMirrorSpec {
    /// Returns the options that differ from the `actual` ones.
    pub fn changed_options(&self, actual: &[MirrorEntry]) -> Vec<MirrorEntry> {
        let pattern = |all: &Option<Vec<String>>| all.as_ref().map_or(ALL.to_owned(), |it| it.join("|"));
        let principals = Vec::from_iter(self.principals.iter().map(|(from, to)| format!("{from}->{to}")));
        let options = [
            (option::TOPICS, Some(pattern(&self.topics)), ALL),
            (option::EXCLUDED_TOPICS, Some(self.exclude_topics.join("|")), ""),
            (option::GROUPS, Some(pattern(&self.groups)), ALL),
            (option::FROM, Some(self.from.iter().map(|it| it.0.as_millisecond().to_string()).collect()), ""),
            (option::REPLICATION_FACTOR, Some(self.replicas.iter().map(i32::to_string).collect()), ""),
            (option::RATE, Some(self.byte_rate.unwrap_or_default().to_string()), "0"),
            (option::OWN_RETENTION, self.own_retention.map(|it| it.to_string()), "false"),
            (option::LOCAL_CONFIGS, self.local_configs.as_ref().map(|it| it.join(",")), ""),
            (option::ACLS, Some(self.acls.to_string()), "false"),
            (option::PRINCIPALS, Some(principals.join("\n")), ""),
        ];
        let changed = options.into_iter().filter_map(|(name, value, default)| {
            let actual = actual.iter().find(|it| it.name == name).map_or(default, |it| &it.value);
            Some(MirrorEntry { name: name.to_owned(), value: value.filter(|it| it != actual)? })
        });
        changed.collect()
    }

    /// Checks that a mirror is in the desired state, and has no problem that needs a person.
    pub fn check(&self, status: &MirrorStatus) -> Result<(), Problem> {
        let promoting = topics_with(status, |it| state(it) == MirrorState::Promoting);
        let problem = mirror::problems::problems(status).into_iter().find(|it| it.kind != "mirror-note");
        if let Some(problem) = problem {
            let reason = if problem.is_error { "MirrorFailed" } else { "MirrorStalled" };
            Err(Problem::error(reason, format!("{}; {}", problem.message, problem.fix)))
        } else if let Some(topic) = promoting.first() {
            let message =
                format!("{topic} becomes writable once each partition has a leader and min.insync.replicas");
            Err(Problem::in_progress("Promoting", message))
        } else if status.is_closed && !self.state.is_final() {
            Err(Problem::error(
                "AlreadyPromoted",
                "spec.state: the topics are writable, and are no longer copied; set it to Promoted",
            ))
        } else {
            Ok(())
        }
    }
}

impl DesiredState {
    /// Whether the topics are writable in this state.
    pub fn is_final(self) -> bool {
        matches!(self, Self::Promoted | Self::FailedOver)
    }
}

impl MirrorSource {
    /// Returns the settings, given the Secret if it exists. Also returns the version of that Secret.
    pub fn settings(&self, secret: Option<&Secret>) -> Result<(Vec<MirrorEntry>, Option<String>), Problem> {
        let (mut values, mut version) = (config::Overrides::new(), None);
        if let Some(ConfigSecret { name, key }) = &self.config_secret {
            let Some((secret, bytes)) = secret.and_then(|it| Some((it, it.data.as_ref()?.get(key)?))) else {
                let message = format!(
                    "spec.source.configSecret: there is no Secret {name} with the key {key}; create it, or correct the field"
                );
                return Err(Problem::error("SecretNotFound", message));
            };
            let parsed = Properties::parse(key, &bytes.0);
            values = parsed
                .map_err(|error| Problem::invalid("spec.source.configSecret", &error.to_string()))?
                .to_overrides();
            version = secret.metadata.resource_version.as_ref().map(|it| format!("{key}@{it}"));
        }
        values.extend(
            self.bootstrap_servers.clone().map(|it| (SourceSettings::BOOTSTRAP_SERVERS.to_owned(), it)),
        );
        Ok((values.into_iter().map(|(name, value)| MirrorEntry { name, value }).collect(), version))
    }
}

impl MirrorDetails {
    /// Updates the fields that the cluster reports.
    pub fn observe(&mut self, status: &MirrorStatus) {
        let Summary { state, lag, .. } = Summary::of(&status.partitions);
        (self.state, self.lag, self.warnings) = (Some(state.to_owned()), lag, status.notes.clone());
        self.topics = u32::try_from(by_topic(status).count()).ok();
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::{KastleMirrorSpec, MirrorEntry, Secret};

    fn spec(mut fields: Value) -> KastleMirrorSpec {
        fields["cluster"] = json!("main");
        fields["source"] = json!({"bootstrapServers": "b:1", "configSecret": {"name": "old"}});
        serde_json::from_value(fields).expect("a valid spec")
    }

    fn text(entries: &[MirrorEntry]) -> String {
        Vec::from_iter(entries.iter().map(|it| format!("{}={}", it.name, it.value))).join(" ")
    }

    #[test]
    fn a_removed_field_is_reset_unless_that_can_delete_records() {
        let full = spec(json!({
            "topics": ["a", "b.*"], "groups": [], "from": "1970-01-01T00:00:01Z", "replicas": 2, "byteRate": 9,
            "ownRetention": true, "localConfigs": ["retention.ms"], "acls": true, "principals": {"User:a": "User:b"},
        }));
        let options = full.changed_options(&[]);
        assert_eq!(
            text(&options),
            "topics=a|b.* groups= from.timestamp=1000 replication.factor=2 rate.bytes=9 own.retention=true \
             local.configs=retention.ms acls=true acls.principals=User:a->User:b"
        );
        assert_eq!(full.changed_options(&options), []);
        assert_eq!(
            text(&spec(json!({})).changed_options(&options)),
            "topics=.* groups=.* from.timestamp= replication.factor= rate.bytes=0 acls=false acls.principals="
        );
    }

    #[test]
    fn the_addresses_of_the_spec_replace_those_of_the_secret() {
        let source = spec(json!({})).source;
        let mut secret = Secret::default();
        assert_eq!(source.settings(Some(&secret)).map_err(|it| it.reason), Err("SecretNotFound"));
        let file = k8s_openapi::ByteString(b"bootstrap.servers=a:1\r\nsecurity.protocol=SSL".to_vec());
        (secret.data, secret.metadata.resource_version) =
            (Some([("client.properties".to_owned(), file)].into()), Some("7".into()));
        let (settings, version) = source.settings(Some(&secret)).expect("it is valid");
        assert_eq!(
            (text(&settings).as_str(), version.as_deref()),
            ("bootstrap.servers=b:1 security.protocol=SSL", Some("client.properties@7"))
        );
    }
}
