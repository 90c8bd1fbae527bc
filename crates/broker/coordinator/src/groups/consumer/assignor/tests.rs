//! Example and property tests of the assignors.

use fastrand::Rng;
use model::Uuid;
use proptest::prelude::*;

use super::*;

/// Returns the ID of a one-letter topic. `a` has ID 1.
fn topic(name: char) -> TopicId {
    Uuid::from_u128(u128::from(u32::from(name) - u32::from('a') + 1))
}

fn letter(topic: TopicId) -> char {
    char::from(topic.as_bytes()[15] - 1 + b'a')
}

/// Parses partitions in the form `a0,a1,b3`.
fn parse(text: &str) -> PartitionSet {
    let mut parts = PartitionSet::new();
    for topic_partition in text.split(',').filter(|topic_partition| !topic_partition.is_empty()) {
        let name = topic_partition.chars().next().expect("a topic");
        parts.entry(topic(name)).or_default().insert(topic_partition[1..].parse().expect("a partition"));
    }
    parts
}

fn format_partitions(parts: &PartitionSet) -> String {
    let topic_partitions = parts.iter().flat_map(|(&topic, partitions)| {
        partitions.iter().map(move |partition| format!("{}{partition}", letter(topic)))
    });
    topic_partitions.collect::<Vec<_>>().join(",")
}

/// Builds a spec from topics in the form `a:3 b:2` and members in the form `m reads=ab had=a0,a1 instance=i`.
fn spec(topics: &str, members: &[&str]) -> GroupSpec {
    let partitions = topics.split(' ').map(|text| {
        let (name, count) = text.split_once(':').expect("a topic and its partitions");
        (topic(name.chars().next().expect("a letter")), count.parse().expect("a count"))
    });
    let member = |line: &&str| {
        let (id, rest) = line.split_once(' ').expect("a member and its subscription");
        let value = |key: &str| {
            rest.split(' ').find_map(|word| word.strip_prefix(key)?.strip_prefix('=')).unwrap_or_default()
        };
        let member = MemberSpec {
            instance: Some(value("instance").to_owned()).filter(|text| !text.is_empty()),
            topics: Arc::new(value("reads").chars().map(topic).collect()),
            previous: Arc::new(parse(value("had"))),
        };
        (MemberId::from(id), member)
    };
    GroupSpec { members: members.iter().map(member).collect(), partitions: partitions.collect() }
}

#[track_caller]
fn check_assignment(assignor: &str, topics: &str, members: &[&str], expected: &str) {
    let parts = assign(assignor, &spec(topics, members));
    let result: Vec<String> =
        parts.iter().map(|(id, parts)| format!("{id}={}", format_partitions(parts))).collect();
    assert_eq!(result.join(" "), expected);
}

#[test]
fn range_splits_each_topic_into_consecutive_ranges() {
    check_assignment("range", "a:5 b:2", &["m reads=ab", "n reads=ab"], "m=a0,a1,a2,b0 n=a3,a4,b1");
    check_assignment("range", "a:1 b:1", &["m reads=ab", "n reads=ab"], "m=a0,b0 n=");
    check_assignment("range", "a:4 b:4", &["m reads=ab", "n reads=b"], "m=a0,a1,a2,a3,b0,b1 n=b2,b3");
}

#[test]
fn range_orders_static_members_by_instance_id() {
    let members = ["m reads=a instance=z", "n reads=a", "o reads=a instance=y"];
    check_assignment("range", "a:3", &members, "m=a1 n=a2 o=a0");
}

#[test]
fn uniform_differs_by_at_most_one_partition() {
    check_assignment("uniform", "a:3 b:2", &["m reads=ab", "n reads=ab"], "m=a0,a1,a2 n=b0,b1");
    check_assignment("uniform", "a:1", &["m reads=a", "n reads=a"], "m=a0 n=");
    check_assignment("uniform", "a:0", &["m reads=a"], "m=");
}

#[test]
fn uniform_is_sticky() {
    let members = ["m reads=a", "n reads=a had=a0,a1,a2,a3"];
    check_assignment("uniform", "a:5", &members, "m=a3,a4 n=a0,a1,a2");
    let members = ["m reads=a had=a0", "n reads=a had=a1,a2", "o reads=a had=a3"];
    check_assignment("uniform", "a:4", &members, "m=a0 n=a1,a2 o=a3");
}

#[test]
fn duplicate_and_deleted_partitions_are_dropped_from_previous_assignment() {
    let members = ["m reads=a had=a0,a1,a9,c0", "n reads=a had=a1,a2"];
    check_assignment("uniform", "a:3", &members, "m=a0,a1 n=a2");
}

#[test]
fn uniform_balances_heterogeneous_subscriptions() {
    check_assignment("uniform", "a:4 b:2", &["m reads=ab", "n reads=b"], "m=a0,a1,a2,a3 n=b0,b1");
    let members = ["m reads=ab had=b0,b1", "n reads=b"];
    check_assignment("uniform", "a:4 b:2", &members, "m=a0,a1,a2,a3 n=b0,b1");
    check_assignment("uniform", "a:2", &["m reads=a", "n reads="], "m=a0,a1 n=");
}

#[test]
fn empty_groups_and_subscriptions_get_no_partitions() {
    for assignor in NAMES {
        assert!(assign(assignor, &GroupSpec::default()).is_empty());
        check_assignment(assignor, "a:3", &["m reads=", "n reads="], "m= n=");
    }
}

/// Returns up to 8 members that subscribe to up to 5 topics, all to the same ones if `homogeneous`.
fn random_spec(random: &mut Rng, homogeneous: bool) -> GroupSpec {
    let partitions: BTreeMap<TopicId, i32> =
        "abcde".chars().map(|name| (topic(name), random.i32(0..9))).collect();
    let choose = |random: &mut Rng| -> SubscribedTopics {
        Arc::new(partitions.keys().copied().filter(|_| random.bool()).collect())
    };
    let same = choose(random);
    let mut members = BTreeMap::new();
    for number in 0..random.usize(1..9) {
        let topics = if homogeneous { same.clone() } else { choose(random) };
        let instance = random.bool().then(|| format!("i{number}"));
        members.insert(
            MemberId::from(format!("m{number}")),
            MemberSpec { instance, topics, previous: Arc::default() },
        );
    }
    GroupSpec { members, partitions }
}

fn loads(parts: &BTreeMap<MemberId, PartitionSet>) -> Vec<usize> {
    parts.values().map(|assigned| assigned.values().map(BTreeSet::len).sum()).collect()
}

fn moved(spec: &GroupSpec, parts: &BTreeMap<MemberId, PartitionSet>) -> usize {
    let moved_from = |(id, member): (&MemberId, &MemberSpec)| {
        let assigned = &parts[id];
        let is_kept = |topic: &TopicId, partition: &i32| {
            assigned.get(topic).is_some_and(|assigned| assigned.contains(partition))
        };
        member
            .previous
            .iter()
            .map(|(topic, all)| all.iter().filter(|one| !is_kept(topic, one)).count())
            .sum::<usize>()
    };
    spec.members.iter().map(moved_from).sum()
}

/// Assigns repeatedly while members join and leave. [`super::check`] validates each result.
fn run_churn(seed: u64, homogeneous: bool, assignor: &str) {
    let mut random = Rng::with_seed(seed);
    let mut spec = random_spec(&mut random, homogeneous);
    for _ in 0..6 {
        let parts = assign(assignor, &spec);
        for (id, assigned) in &parts {
            spec.members.get_mut(id).expect("a member").previous = Arc::new(assigned.clone());
        }
        let again = assign(assignor, &spec);
        if homogeneous && assignor == "uniform" {
            let loads = loads(&parts);
            let (bound, max) = (loads.iter().min().expect("some"), loads.iter().max().expect("some"));
            assert!(max - bound <= 1, "{loads:?}");
        }
        assert_eq!(again, parts, "partitions moved although nothing changed");
        let before = spec.members.len();
        if random.bool() && before > 1 {
            spec.members.pop_last();
            let after = assign(assignor, &spec);
            if homogeneous && assignor == "uniform" {
                assert_eq!(moved(&spec, &after), 0, "a leave moved partitions of the remaining members");
            }
        } else {
            let topics = spec.members.values().next().expect("some").topics.clone();
            let member = MemberSpec { instance: None, topics, previous: Arc::default() };
            spec.members.insert(MemberId::from(format!("n{}", random.u32(..))), member);
            let after = assign(assignor, &spec);
            if homogeneous && assignor == "uniform" {
                let bound = loads(&after).into_iter().max().expect("some");
                assert!(
                    moved(&spec, &after) <= bound,
                    "a join moved more partitions than the new member got"
                );
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn assignments_are_complete_and_sticky(seed in any::<u64>(), homogeneous in any::<bool>()) {
        for assignor in NAMES {
            run_churn(seed, homogeneous, assignor);
        }
    }
}
