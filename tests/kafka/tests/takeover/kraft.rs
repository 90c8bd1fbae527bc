//! Migration and rollback of a single-node KRaft cluster.

use kastle_kafka_tests::{Kafka, KafkaCluster, KafkaSpec, PLAINTEXT};

use super::clients::Clients;

const CLUSTER: &str = "MkU3OEVBNTcwNTJENDM2Qg";
const PROPERTIES: &str = "log.dirs={dir}/a,{dir}/b
num.partitions=3
offsets.topic.replication.factor=1
offsets.topic.num.partitions=3
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=3
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
share.coordinator.state.topic.num.partitions=3
group.initial.rebalance.delay.ms=0
";

/// Starts Kafka on a single node.
pub fn start_single_node() -> KafkaCluster {
    let kafka = Kafka::find().expect("Kafka's jars, and Java");
    let spec = KafkaSpec::combined(&format!("{PLAINTEXT}{PROPERTIES}"));
    let mut cluster = KafkaCluster::prepare(kafka, spec).expect("the file is written");
    cluster.format(CLUSTER).expect("new directories");
    cluster.start_all_kafka().expect("the process starts");
    cluster
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn kraft_cluster_keeps_all_state_through_migration_and_rollback() {
    let mut cluster = start_single_node();
    let mut clients = Clients::new(&cluster);
    clients.fill().expect("the workload runs on Kafka");

    let error = cluster.migrate_all("--yes --shutdown-timeout 0").expect_err("Kafka is still running");
    assert!(error.to_string().contains("another process uses"), "{error}");
    cluster.stop_all().expect("the process stops");
    cluster.migrate_all("").expect("the checks pass");
    assert!(
        !cluster.file(1).with_extension("kastle.properties").exists(),
        "nothing is written without --yes"
    );
    for _ in 0..2 {
        cluster.migrate_all("--kraft --yes").expect("the migration is idempotent");
    }
    cluster.start_kastle([1]).expect("the process starts");
    clients.check().expect("the state is unchanged");
    cluster.verify_logs().expect("no log is damaged");
    cluster.migrate_all("verify").expect("the verification passes");
    cluster.stop_all().expect("the process stops");
    cluster.migrate_all("rollback").expect("the rollback succeeds");
    assert!(!cluster.dir.join("a/kastle-migration.json").exists());

    cluster.start_all_kafka().expect("Kafka starts after the rollback");
    clients.check().expect("the state is unchanged");
    clients.check_user().expect("the user is unchanged");
}
