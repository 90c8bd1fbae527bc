//! The actions of a step, and their order.

use record_schemas::metadata::{
    ConfigRecord, MetadataRecord, MoveKind, PartitionRecord, RemoveTopicRecord, TopicDeletion, deleted_state,
};

use super::ReplicaPresence::{DirMissing, Hosted, Queued};
use super::*;
use crate::testing::*;

static NO_MOVES: IncomingMoves = IncomingMoves::new();

fn local(presence: Option<ReplicaPresence>) -> LocalState<'static> {
    let replicas = presence.into_iter().map(|it| (KEY, it)).collect();
    LocalState {
        is_first_step: false,
        replicas,
        unclaimed: Vec::new(),
        dirs: vec![DIR_A],
        incoming: &NO_MOVES,
    }
}

fn existing() -> Vec<MetadataRecord> {
    vec![topic("t"), partition(&[2, 1, 3]).into()]
}

fn config(resource_type: i8, resource: &str) -> MetadataRecord {
    let (resource_name, name) = (resource.to_owned(), "min.insync.replicas".to_owned());
    ConfigRecord { resource_type, resource_name, name, value: Some("2".to_owned()) }.into()
}

/// Compares the names of the actions, followed by `queued` and `round` for the backlog.
#[track_caller]
fn check(before: &[MetadataRecord], step: &[MetadataRecord], local: &LocalState<'_>, expected: &str) {
    let mut image = image_of(before);
    let changes = replay(&mut image, step);
    let plan = plan(view(&image), &changes, local);
    let variant = |action| format!("{action:?}").chars().take_while(char::is_ascii_alphabetic).collect();
    let mut words: Vec<String> = plan.actions.iter().map(variant).collect();
    words.extend(plan.queued.iter().map(|_| "queued".to_owned()));
    words.extend(plan.starts_round.then(|| "round".to_owned()));
    assert_eq!(words.join(" "), expected, "{:?} after {step:?}", local.replicas);
}

#[test]
fn a_changed_partition_is_added_retained_or_removed() {
    for (presence, changed, expected) in [
        (None, partition(&[1, 2]), "UpdateFetchers queued round"),
        (None, partition(&[2]), "UpdateFetchers"),
        (Some(Queued), partition(&[1, 2]), "UpdateFetchers"),
        (Some(Queued), partition(&[2]), "UpdateFetchers"),
        (Some(Hosted), in_dir(&[1, 2], DIR_A), "AssignRoles UpdateFetchers"),
        (Some(Hosted), partition(&[2]), "RemoveReplica UpdateFetchers round"),
        (Some(DirMissing), in_dir(&[1, 2], DIR_UNKNOWN), "AssignRoles UpdateFetchers"),
        (Some(DirMissing), in_dir(&[1, 2], DIR_A), "RemoveReplica UpdateFetchers queued round"),
        (Some(DirMissing), partition(&[2]), "RemoveReplica UpdateFetchers round"),
    ] {
        check(&existing(), &[changed.into()], &local(presence), expected);
    }
}

#[test]
fn only_the_first_step_and_internal_topics_bypass_the_backlog() {
    let at_once = "ConfigureTopic UpdateFetchers RenameLogs OpenReplicas AssignRoles UpdateFetchers";
    for (is_first_step, name, expected) in [
        (true, "t", at_once),
        (false, "__consumer_offsets", at_once),
        (false, "t", "ConfigureTopic UpdateFetchers queued round"),
    ] {
        check(
            &[],
            &[topic(name), partition(&[1]).into()],
            &LocalState { is_first_step, ..local(None) },
            expected,
        );
    }
}

#[test]
fn remote_objects_are_deleted_only_with_a_topic_that_bypasses_the_trash() {
    for (presence, deletion, expected) in [
        (Hosted, None, "DeleteRemoteFolder RemoveReplica UpdateFetchers round"),
        (Hosted, Some(TopicDeletion::default()), "RemoveReplica UpdateFetchers round"),
        (Queued, Some(TopicDeletion::default()), "UpdateFetchers"),
    ] {
        let step = [RemoveTopicRecord { topic_id: TOPIC, deletion }.into()];
        check(&existing(), &step, &local(Some(presence)), expected);
    }
}

#[test]
fn an_unclaimed_log_is_removed_only_if_its_topic_is_known_to_be_deleted() {
    let name = name("old");
    let local = LocalState { unclaimed: vec![(&name, OLD_TOPIC)], ..local(None) };
    check(&[], &[], &local, "UpdateFetchers");
    let deleted = deleted_topic(OLD_TOPIC, deleted_state::RESTORABLE);
    check(&[], &[deleted.into()], &local, "RemoveUnclaimed UpdateFetchers");
}

#[test]
fn a_config_change_reaches_only_the_topics_that_it_affects() {
    for (step, expected) in [
        (vec![config(4, "")], "ConfigureBroker ConfigureTopic UpdateFetchers"),
        (vec![config(4, "1")], "ConfigureBroker ConfigureTopic UpdateFetchers"),
        (vec![config(4, "2")], "UpdateFetchers"),
        (vec![config(2, "t")], "ConfigureTopic UpdateFetchers"),
        (vec![config(32, "t")], "UpdateFetchers"),
        (mirrored(0).to_vec(), "ConfigureTopic UpdateFetchers"),
    ] {
        check(&existing(), &step, &local(None), expected);
    }
}

#[test]
fn only_the_successor_of_a_deleted_topic_inherits_its_settings() {
    check(&[], &[restored_topic(true)], &local(None), "InheritSettings ConfigureTopic UpdateFetchers");
    check(&[], &[restored_topic(false)], &local(None), "ConfigureTopic UpdateFetchers");
}

#[test]
fn configs_restores_and_truncations_precede_the_role_and_moves_follow_it() {
    let changed = PartitionRecord {
        restore: Some(restore_on(-1)),
        ..moving(&[1, 2], running(MoveKind::Directory, 1, 1))
    };
    check(
        &[existing(), mirrored(5).to_vec()].concat(),
        &[changed.into(), config(2, "t")],
        &local(Some(Hosted)),
        "ConfigureTopic RestoreInPlace TruncateMirrored AssignRoles UpdateFetchers Balancer Balancer",
    );
}

#[test]
fn a_round_frees_the_names_of_the_replicas_that_are_still_assigned_and_opens_them() {
    for (records, rename, opened) in [
        (existing(), Action::RenameLogs(vec![name("t")]), vec![KEY]),
        (vec![restored_topic(true), partition(&[1]).into()], Action::RenameAllLogs, vec![KEY]),
        (vec![topic("t"), partition(&[2]).into()], Action::RenameLogs(vec![]), vec![]),
        (vec![], Action::RenameLogs(vec![]), vec![]),
    ] {
        let round = CreationRound { create: vec![KEY], completed: Vec::new() };
        let expected = [rename, Action::OpenReplicas(opened), Action::UpdateFetchers(BTreeSet::new())];
        assert_eq!(plan_creation(view(&image_of(&records)), &round), expected);
    }
}
