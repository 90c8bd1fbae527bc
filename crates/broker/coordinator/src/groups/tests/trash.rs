//! The offsets of topics that are deleted, restored and purged.

use model::{java_hash, partition_for};
use record_schemas::offsets::offset_key;

use crate::groups::GroupSettings;
use crate::groups::testing::{GroupHarness, check};

/// Longer than the default retention of offsets.
const EIGHT_DAYS: u64 = 8 * 24 * 3_600_000;

/// Runs the commands, which are separated by semicolons, and returns the last response or record.
fn run(harness: &mut GroupHarness, commands: &str) -> String {
    commands.split("; ").for_each(|line| harness.run(line));
    harness.transcript.last().expect("a command ran").clone()
}

fn harness() -> GroupHarness {
    GroupHarness::new(GroupSettings::default())
}

#[test]
fn offsets_are_hidden_while_the_topic_is_deleted_and_return_with_it() {
    check(
        "
        commit - t-0=5 u-0=7
        > - commit t-0=NONE u-0=NONE
        trash t
        pass 0
        fetch all
        > - fetch NONE u-0=7
        restore t
        pass 0
        fetch all
        > - fetch NONE t-0=5 u-0=7
        log
        > offset t-0 5
        > offset u-0 7
        > offset t-0 -
        > trashed t-0 5
        > trashed t-0 -
        > offset t-0 5
        ",
    );
}

#[test]
fn offsets_return_whichever_steps_a_coordinator_misses() {
    // A step is applied, is applied and then notified, is followed by a failover, loses its records in one, or is missed.
    let steps = ["pass 0", "pass 0; forget t", "pass 0; reload", "hold; pass 0; depose; release", "log"];
    // Commits without a topic ID come from clusters without `group.version`, and from clients that set a retention.
    for (is_old, commit) in [(false, "t-0=5"), (true, "t-0=5"), (false, "v4 t-0=5 retention=900000")] {
        for name in ["t", "u"] {
            for (first, second) in steps.iter().flat_map(|first| steps.map(|second| (first, second))) {
                let mut harness = harness();
                harness.topics.is_old = is_old;
                let script = format!(
                    "commit - {commit}; trash t; {first}; restore t {name}; {second}; pass 0; fetch all"
                );
                assert_eq!(run(&mut harness, &script), format!("> - fetch NONE {name}-0=5"), "{script}");
                assert!(harness.shard.hard().trashed().is_empty(), "{script}");
            }
        }
    }
}

#[test]
fn a_reused_name_keeps_its_own_offsets() {
    let script = "commit - t-0=5; trash t; remake t; pass 0; commit - t-0=1; restore t u; pass 0; fetch all";
    assert_eq!(run(&mut harness(), script), "> - fetch NONE t-0=1 u-0=5");
}

#[test]
fn a_commit_to_the_restored_topic_takes_precedence() {
    let mut harness = harness();
    run(&mut harness, "commit - t-0=5; trash t; pass 0; restore t");
    // A coordinator of an earlier release accepts the commit.
    let deleted = std::mem::take(&mut harness.topics.deleted);
    run(&mut harness, "reload; commit - t-0=9");
    harness.topics.deleted = deleted;
    assert_eq!(run(&mut harness, "reload; pass 0; fetch all"), "> - fetch NONE t-0=9");
    assert!(harness.shard.hard().trashed().is_empty());
}

#[test]
fn only_the_affected_group_waits_while_its_offsets_cannot_be_moved() {
    check(
        "
        commit - t-0=5
        > - commit t-0=NONE
        trash t
        remake t
        fail unavailable
        pass 0
        commit - t-0=1
        > - commit t-0=COORDINATOR_LOAD_IN_PROGRESS
        pass 1000
        restore t u
        fail unavailable
        pass 0
        fetch u-0
        > - fetch COORDINATOR_LOAD_IN_PROGRESS
        group h
        fetch all
        > - fetch NONE
        group g
        pass 1000
        fetch u-0
        > - fetch NONE u-0=5
        ",
    );
}

#[test]
fn a_fetch_waits_until_the_restored_offsets_are_committed() {
    check(
        "
        commit - t-0=5
        > - commit t-0=NONE
        trash t
        pass 0
        hold
        restore t
        pass 0
        fetch t-0
        release
        > - fetch NONE t-0=5
        ",
    );
}

#[test]
fn a_group_that_expired_meanwhile_gets_its_offsets_for_a_whole_retention_period() {
    let mut harness = harness();
    run(&mut harness, &format!("commit - t-0=5; trash t; pass {EIGHT_DAYS}; reload"));
    assert_eq!(harness.shard.groups().count(), 0);
    assert_eq!(run(&mut harness, "restore t; pass 3600000; fetch all"), "> - fetch NONE t-0=5");
    assert_eq!(run(&mut harness, &format!("pass {EIGHT_DAYS}; fetch all")), "> - fetch NONE");
}

#[test]
fn purging_the_topic_or_deleting_the_group_deletes_the_offsets() {
    for command in ["purge t", "delete"] {
        let mut harness = harness();
        run(&mut harness, "commit - t-0=5; trash t; pass 0");
        assert_eq!(harness.shard.hard().trashed().len(), 1);
        run(&mut harness, &format!("{command}; pass 0"));
        assert!(harness.shard.hard().trashed().is_empty(), "{command}");
    }
}

#[test]
fn offsets_with_long_metadata_are_moved_in_several_batches() {
    let mut harness = harness();
    let commits: Vec<String> = (0..300).map(|index| format!("t-{index}=5'{}'", "m".repeat(4000))).collect();
    run(&mut harness, &format!("commit - {}; trash t", commits.join(" ")));
    let records = harness.shard.tick(harness.now());
    assert!(records.iter().filter_map(|it| it.value.as_ref()).map(Vec::len).sum::<usize>() < 500_000);
    harness.append(records);
    run(&mut harness, "pass 0; restore t; pass 0");
    assert_eq!(harness.shard.committed_offsets().len(), 300);
}

#[test]
fn kafka_2_8_loads_the_trash_as_another_group_of_the_same_partition() {
    let mut harness = harness();
    harness.topics.is_old = true;
    run(&mut harness, "commit - t-0=5; trash t; pass 0");
    let record = harness.log.records.last().expect("the offset was moved");
    let (group, ..) = offset_key(&record.key).expect("the key of an offset");
    assert_ne!(group, "g");
    assert_eq!((java_hash(group), partition_for(group, 50)), (java_hash("g"), partition_for("g", 50)));
    assert_eq!(record.value.as_deref().expect("an offset")[..2], [0, 3]);
}

#[test]
fn a_share_group_starts_a_restored_topic_at_zero_only_if_it_had_consumed_it() {
    let mut harness = harness();
    run(&mut harness, "topics t:1; share a; done; share a leave");
    run(&mut harness, "trash t; pass 0; restore t; pass 0; trash t; reload; pass 0; restore t; pass 0");
    assert!(run(&mut harness, "share b; state-ops").ends_with(" t++0=0"), "{:?}", harness.transcript);
    run(&mut harness, "done");
    assert!(harness.shard.hard().trashed().is_empty());
    assert!(run(&mut harness, "group h; share c; state-ops").ends_with(" t++0"), "{:?}", harness.transcript);
}
