//! Tests of the sticky assignor, with members and assignments as text.

use super::*;

/// Parses `a@p ran=s0,s1 copy=s2 at=s2:7`: member `a` of process `p`, its active and standby tasks, and its
/// offsets.
fn member(line: &str) -> (MemberId, StreamsMemberSpec) {
    let mut words = line.split_whitespace();
    let (id, process) = words.next().and_then(|word| word.split_once('@')).expect("a member and its process");
    let (mut current, mut offsets) = (StreamsAssignment::default(), TaskOffsets::default());
    for word in words {
        let (key, list) = word.split_once('=').expect("key=list");
        for item in list.split(',') {
            let (name, offset) = item.split_once(':').unwrap_or((item, "0"));
            match key {
                "ran" => _ = current.assigned.get_mut(TaskRole::Active).insert(task(name)),
                "copy" => _ = current.assigned.get_mut(TaskRole::Standby).insert(task(name)),
                _ => _ = offsets.current.insert(task(name), offset.parse().expect("an offset")),
            }
        }
    }
    (
        id.into(),
        StreamsMemberSpec { process: process.to_owned(), current: current.into(), offsets: offsets.into() },
    )
}

fn task(name: &str) -> TaskId {
    let (subtopology, partition) = name.split_at(1);
    TaskId { subtopology: subtopology.into(), partition: partition.parse().expect("a partition") }
}

/// Checks the assignment of the tasks of a stateful subtopology `s` and a stateless one `l`.
fn check((stateful, stateless): (i32, i32), replicas: usize, members: &str, expected: &str) {
    let lines = |text: &str| -> Vec<String> {
        text.lines().map(|line| line.trim().to_owned()).filter(|line| !line.is_empty()).collect()
    };
    let members: BTreeMap<MemberId, StreamsMemberSpec> =
        lines(members).iter().map(|line| member(line)).collect();
    let subtopologies = [("l", stateless, false), ("s", stateful, true)];
    let subtopologies = subtopologies.map(|(name, tasks, is_stateful)| SubtopologySpec {
        subtopology: name.into(),
        tasks,
        is_stateful,
    });
    let assignments = assign(&members, &subtopologies, replicas);
    let result = assignments.iter().map(|(id, tasks)| {
        let list = |role| {
            let names: Vec<String> = tasks
                .get(role)
                .iter()
                .map(|task| format!("{}{}", task.subtopology, task.partition))
                .collect();
            names.join(",")
        };
        format!("{id} [{}] [{}]", list(TaskRole::Active), list(TaskRole::Standby))
    });
    assert_eq!(result.collect::<Vec<_>>(), lines(expected));
}

#[test]
fn tasks_are_spread_evenly() {
    check((4, 2), 0, "a@p\n b@q", "a [l0,s0,s2] []\n b [l1,s1,s3] []");
    check((3, 0), 0, "a@p\n b@p\n c@q", "a [s0] []\n b [s2] []\n c [s1] []");
    check((1, 0), 0, "a@p\n b@q", "a [s0] []\n b [] []");
    check((2, 0), 0, "", "");
}

#[test]
fn active_task_stays_within_quota() {
    check((4, 0), 0, "a@p ran=s1,s3\n b@q ran=s0,s2", "a [s1,s3] []\n b [s0,s2] []");
    check((4, 0), 0, "a@p ran=s0,s1,s2,s3\n b@q", "a [s0,s1] []\n b [s2,s3] []");
}

#[test]
fn task_goes_to_member_with_most_recent_state() {
    check((2, 0), 0, "a@p ran=s0\n b@q\n c@r copy=s1", "a [s0] []\n b [] []\n c [s1] []");
    check((1, 0), 0, "a@p at=s0:5\n b@q at=s0:9", "a [] []\n b [s0] []");
    check((1, 0), 0, "a@p at=s0:99\n b@q copy=s0 at=s0:9", "a [] []\n b [s0] []");
}

#[test]
fn standbys_are_for_stateful_tasks_in_other_processes() {
    check((2, 1), 1, "a@p\n b@q", "a [l0,s1] [s0]\n b [s0] [s1]");
    check((2, 0), 1, "a@p\n b@p", "a [s0] []\n b [s1] []");
    check((1, 0), 5, "a@p\n b@q\n c@r", "a [s0] []\n b [] [s0]\n c [] [s0]");
    check((2, 0), 1, "a@p ran=s0 copy=s1\n b@q ran=s1 copy=s0", "a [s0] [s1]\n b [s1] [s0]");
}

#[test]
fn standby_becomes_active_and_other_member_gets_standby() {
    check((1, 0), 1, "b@q copy=s0\n c@r", "b [s0] []\n c [] [s0]");
}
