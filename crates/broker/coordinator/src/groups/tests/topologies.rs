//! Resolving topologies against a cluster: task counts, missing internal topics and problems.

use crate::groups::handlers::streams::topology::to_record;
use crate::groups::streams::topics::configure;
use crate::groups::testing::streams::topology;
use crate::groups::testing::{TestCluster, id_of};

/// Checks the topology `reads`, in the script notation, against topics in the form `t:3 u:2`.
#[track_caller]
fn check(reads: &str, topics: &str, expected: &str) {
    let mut cluster = TestCluster::default();
    for (name, count) in topics.split_whitespace().filter_map(|topic| topic.split_once(':')) {
        cluster.put(name, id_of(name), &vec![""; count.parse().expect("a count")]);
    }
    let configured = to_record(&topology(reads)).and_then(|topology| configure(&topology, &cluster));
    let actual = match configured {
        Err(error) => format!("rejected: {error}"),
        Ok(configured) => {
            let tasks = configured.tasks.iter().map(|(id, count)| format!("{id}={count}"));
            let missing =
                configured.missing.iter().map(|topic| format!("+{}:{}", topic.name, topic.partitions));
            let problem = configured.problem.iter().map(|it| format!("{:?}: {}", it.status, it.detail));
            tasks.chain(missing).chain(problem).collect::<Vec<_>>().join(" ")
        }
    };
    assert_eq!(actual, expected, "{reads} in {topics}");
}

#[test]
fn subtopology_has_one_task_per_input_partition() {
    check("0:t", "t:3", "0=3");
    check("0:t,u", "t:3 u:5", "0=5");
    check("0:t/1:u", "t:3 u:5", "0=3 1=5");
}

#[test]
fn internal_topics_get_the_partition_count_of_their_inputs() {
    let missing = "MissingInternalTopics: Internal topics are missing:";
    check("0:t,>r/1:<r,+c", "t:3", &format!("0=3 1=3 +c:3 +r:3 {missing} c, r"));
    check("0:t,>r/1:<r=7,+c", "t:3", &format!("0=3 1=7 +c:7 +r:7 {missing} c, r"));
    check("0:t,>r/1:<r,>q/2:<q,+c", "t:3 r:3", &format!("0=3 1=3 2=3 +c:3 +q:3 {missing} c, q"));
    check("0:t,>r/1:<r,+c", "t:3 r:3 c:3", "0=3 1=3");
    let more = "a, b, c and 2 additional topics";
    check("0:t,+a,+b,+c,+d,+e", "t:1", &format!("0=1 +a:1 +b:1 +c:1 +d:1 +e:1 {missing} {more}"));
}

#[test]
fn copartitioned_topics_have_equal_partition_counts() {
    check("0:t,u,~t&u", "t:3 u:3", "0=3");
    let differ = "IncorrectlyPartitionedTopics: Following topics do not have the same number of partitions:";
    check("0:t,u,~t&u", "t:3 u:5", &format!("{differ} [{{t=3, u=5}}]"));
    let missing = "MissingInternalTopics: Internal topics are missing: r";
    check("0:t,>r/1:u,<r,~u&r", "t:3 u:5", &format!("0=3 1=5 +r:5 {missing}"));
    check(
        "0:t,>r/1:u,<r=4,~u&r",
        "t:3 u:5",
        "IncorrectlyPartitionedTopics: Number of partitions [4] of repartition topic [r] doesn't match number of \
         partitions [5] of the source topic.",
    );
}

#[test]
fn missing_sources_and_wrong_partition_counts_are_reported() {
    check("0:t,u", "t:3", "MissingSourceTopics: Source topics u are missing.");
    check(
        "0:t,+c",
        "t:3 c:2",
        "IncorrectlyPartitionedTopics: Existing topic c has different number of partitions: expected 3, found 2",
    );
}

#[test]
fn invalid_topologies_are_rejected() {
    let check = |reads: &str, expected: &str| check(reads, "t:3", &format!("rejected: {expected}"));
    check("0:t/0:t", "Subtopology 0 is defined more than once.");
    check("0:t,+c=2", "Changelog topic c must have an undefined partition count, but it is set to 2.");
    let start = "Failed to compute number of partitions for all repartition topics";
    check("0:<r,>r", &format!("{start}. There may be loops in the topology that cannot be resolved."));
    check("0:t/1:<r", &format!("{start}, because a repartition source topic is never used as a sink topic."));
    check("0:t,~x", "A copartition group of subtopology 0 names a topic that the subtopology does not read.");
    check("0:", "No source topics found for subtopology 0");
}
