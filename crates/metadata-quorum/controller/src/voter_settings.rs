//! The settings in which the other voters' files overrule a less safe value of the active controller.
//!
//! A controller registers each value as the highest level of a feature that is never finalized, because Kafka and
//! earlier releases store such a feature unchanged. A voter without it abstains.
//!
//! The result is never less safe than the controller's own file, so an outdated registration risks no records.

use metadata::Image;

use crate::settings::ControllerSettings;

pub(crate) const UNCLEAN_LEADER_ELECTION: &str = "unclean.leader.election.enable";

/// A setting, as a level of which the higher is the safer.
#[derive(Clone, Copy, Debug)]
pub(crate) enum VoterSetting {
    /// 1 if `unclean.leader.election.enable` is false.
    UncleanElectionDisabled,
    /// 1 if `delete.topic.enable` is false.
    TopicDeletionDisabled,
    /// `default.replication.factor`.
    ReplicationFactor,
}

/// Returns the features by which a controller registers its values, each with its lowest and highest level.
pub fn features(settings: &ControllerSettings) -> [(String, (i16, i16)); 3] {
    [
        VoterSetting::UncleanElectionDisabled,
        VoterSetting::TopicDeletionDisabled,
        VoterSetting::ReplicationFactor,
    ]
    .map(|it| (it.feature().to_owned(), (0, it.own_level(settings))))
}

/// Parses a boolean config.
pub(crate) fn is_true(text: &str) -> bool {
    text.trim().eq_ignore_ascii_case("true")
}

impl VoterSetting {
    /// Returns this controller's level, or a higher one that at least half of the voters reach.
    pub(crate) fn level(self, image: &Image, settings: &ControllerSettings) -> i16 {
        let own = self.own_level(settings);
        let others = settings.voters.iter().filter(|id| **id != settings.node);
        let registered = others.filter_map(|id| image.controller(*id)?.features.get(self.feature()));
        let mut levels: Vec<i16> = registered.map(|range| range.max).chain([own]).collect();
        levels.sort_unstable();
        own.max(levels[levels.len() / 2])
    }

    fn own_level(self, settings: &ControllerSettings) -> i16 {
        match self {
            Self::UncleanElectionDisabled => {
                i16::from(settings.static_configs.get(UNCLEAN_LEADER_ELECTION).is_none_or(|it| !is_true(it)))
            }
            Self::TopicDeletionDisabled => i16::from(!settings.may_delete_topics),
            Self::ReplicationFactor => settings.default_replication_factor.max(1),
        }
    }

    fn feature(self) -> &'static str {
        match self {
            Self::UncleanElectionDisabled => "kastle.unclean.election.disabled",
            Self::TopicDeletionDisabled => "kastle.topic.deletion.disabled",
            Self::ReplicationFactor => "kastle.default.replication.factor",
        }
    }
}

#[cfg(test)]
mod tests {
    use model::NodeId;
    use record_schemas::metadata::{ControllerFeature, RegisterControllerRecord};

    use super::{ControllerSettings, UNCLEAN_LEADER_ELECTION, features};
    use crate::testing::{TestCluster, cluster};

    fn settings(is_safe: bool) -> ControllerSettings {
        ControllerSettings {
            default_replication_factor: if is_safe { 3 } else { 1 },
            may_delete_topics: !is_safe,
            static_configs: [(UNCLEAN_LEADER_ELECTION.to_owned(), (!is_safe).to_string())].into(),
            ..ControllerSettings::default()
        }
    }

    /// Registers a controller for each of the `files`. The first is active, and the first `voters` vote.
    fn with_controllers(spec: &str, files: &str, voters: i32) -> TestCluster {
        let mut cluster = cluster(spec);
        cluster.settings = settings(files.starts_with("safe"));
        cluster.settings.voters = (0..voters).map(NodeId::new).collect();
        for (controller_id, file) in (0..).zip(files.split(' ')) {
            let all = features(&settings(file == "safe")).map(|(name, (min, max))| ControllerFeature {
                name,
                min_supported_version: min,
                max_supported_version: max,
            });
            let features = if file == "old" { Vec::new() } else { all.to_vec() };
            cluster
                .replay(&[RegisterControllerRecord { controller_id, features, ..Default::default() }.into()]);
        }
        cluster
    }

    #[test]
    fn a_less_safe_value_needs_the_active_controller_and_a_majority_of_the_voters() {
        for (files, voters, is_safe) in [
            ("risky safe safe", 3, true),
            ("risky safe old", 3, true),
            ("safe risky risky", 3, true),
            ("risky risky safe", 3, false),
            ("risky old old", 3, false),
            ("risky safe safe", 1, false),
        ] {
            let cluster = with_controllers("", files, voters);
            let view = cluster.view();
            let values =
                (view.unclean_allowed("t"), view.may_delete_topics(), view.default_replication_factor());
            assert_eq!(values, if is_safe { (false, false, 3) } else { (true, true, 1) }, "{files} {voters}");
        }
    }

    #[test]
    fn a_dynamic_config_overrides_all_files() {
        for (files, value) in [("safe safe safe", true), ("risky risky risky", false)] {
            let spec = format!("config broker - {UNCLEAN_LEADER_ELECTION}={value}");
            assert_eq!(with_controllers(&spec, files, 3).view().unclean_allowed("t"), value);
        }
    }
}
