//! A broker and a dedicated controller whose configuration files differ.

use private_rpc::operations::DescribeNode;
use wire::messages::metadata_request::MetadataRequestTopic;
use wire::messages::{MetadataRequest, ResponseKind, topic};

use crate::support::records::{configure, create, leader};
use crate::support::{Client, formatted, run};
use crate::user_access::{start_separate, stop_separate};

/// Returns the number of replicas of each partition. The request creates the topic if it is missing.
pub async fn replica_counts(client: &Client, name: &str) -> Vec<usize> {
    let topics = vec![MetadataRequestTopic::default().with_name(Some(topic(name)))];
    let request = MetadataRequest::default().with_topics(Some(topics)).with_allow_auto_topic_creation(true);
    let ResponseKind::Metadata(response) = client.send(12, request).await else {
        panic!("unexpected response type")
    };
    response.topics[0].partitions.iter().map(|it| it.replica_nodes.len()).collect()
}

#[test]
fn an_auto_created_topic_gets_the_brokers_defaults_and_otherwise_the_controllers() {
    const DEFAULTS: &str = "num.partitions=4\ndefault.replication.factor=2\n";
    for (controller, broker, expected) in
        [("", DEFAULTS, vec![2; 4]), (DEFAULTS, "", vec![2; 4]), (DEFAULTS, "num.partitions=1\n", vec![2])]
    {
        run(async {
            let mut cluster = start_separate(controller, broker).await;
            cluster.replace_disk(3, formatted(3));
            cluster.boot(3).await;
            cluster.ready(3).await;
            let client = cluster.client(2).await;
            assert_eq!(replica_counts(&client, "orders").await, expected, "{broker}");
            cluster.stop(3).await;
            stop_separate(cluster).await;
        });
    }
}

#[test]
fn a_node_reports_the_keys_of_its_file_and_the_dynamic_keys_that_it_reads() {
    /// The config resource type of brokers.
    const BROKER: i8 = 4;
    run(async {
        let cluster = start_separate("log.roll.hours=1\n", "delete.topic.enable=false\n").await;
        let (controller, broker) = (cluster.client_at(1, 9093).await, cluster.client(2).await);
        configure(&broker, BROKER, "", "log.roll.ms", "60000").await;
        // A broker that knows the topic has applied the config.
        create(&broker, "t", 1, 1, &[]).await;
        leader(&broker, "t").await;
        for (client, expected) in
            [(controller, "log.roll.hours node.id"), (broker, "delete.topic.enable log.roll.ms node.id")]
        {
            let mut keys = client.invoke(DescribeNode {}).await.expect("the node responds").configured_keys;
            keys.retain(|key| {
                key.starts_with("log.roll.") || key == "delete.topic.enable" || key == "node.id"
            });
            assert_eq!(keys.join(" "), expected);
        }
        stop_separate(cluster).await;
    });
}

#[test]
fn a_dedicated_controller_reports_its_values_of_the_compared_settings() {
    run(async {
        let cluster = start_separate("delete.topic.enable=FALSE\n", "").await;
        let facts =
            cluster.client_at(1, 9093).await.invoke(DescribeNode {}).await.expect("the node responds");
        for line in ["delete.topic.enable=false", "default.replication.factor=1"] {
            assert!(facts.controller_settings.iter().any(|it| it == line), "{:?}", facts.controller_settings);
        }
        stop_separate(cluster).await;
    });
}
