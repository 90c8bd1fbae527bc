//! A node on a file system like that of a Mac: it ignores case, and the Finder leaves files in it.

use std::path::Path;

use model::ErrorCode;
use wire::messages::create_topics_request::CreatableTopic;
use wire::messages::metadata_request::MetadataRequestTopic;
use wire::messages::{CreateTopicsRequest, MetadataRequest, ResponseKind, topic};

use crate::support::records::{batch, create, fetch, leader, produce};
use crate::support::{Cluster, run};

/// Creates `Orders`, restarts the node, and returns the results of creating similar topics, the last one automatically.
fn create_similar_topics(ignores_case: bool) -> Vec<ErrorCode> {
    let mut codes = Vec::new();
    run(async {
        let mut cluster = Cluster::start(1).await;
        let client = cluster.client(1).await;
        create(&client, "Orders", 1, 1, &[]).await;
        let (_, id) = leader(&client, "Orders").await;
        assert_eq!(produce(&client, "Orders", -1, batch(&["a"], None)).await, Ok(0));
        cluster.stop(1).await;
        if ignores_case {
            cluster.disk(1).ignore_case();
        }
        for dir in ["/data", "/data/Orders-0", "/data/__cluster_metadata-0"] {
            for name in [".DS_Store", "._00000000000000000000.log"] {
                disk::write_atomically(cluster.disk(1), &Path::new(dir).join(name), b"Finder")
                    .expect("no fault");
            }
        }
        cluster.boot(1).await;
        cluster.ready(1).await;
        let client = cluster.client(1).await;
        let template = CreatableTopic::default().with_num_partitions(1).with_replication_factor(1);
        let names = ["Orders", "new", "NEW", "orders", "__Consumer_Offsets", "__CLUSTER_METADATA"];
        let topics = names.map(|name| template.clone().with_name(topic(name)));
        let request = CreateTopicsRequest::default().with_topics(topics.into()).with_timeout_ms(10_000);
        let ResponseKind::CreateTopics(response) = client.send(7, request).await else {
            panic!("unexpected response type")
        };
        codes.extend(response.topics.iter().map(|result| ErrorCode::from_code(result.error_code)));
        let topics = vec![MetadataRequestTopic::default().with_name(Some(topic("ORDERS")))];
        let request =
            MetadataRequest::default().with_topics(Some(topics)).with_allow_auto_topic_creation(true);
        let ResponseKind::Metadata(response) = client.send(12, request).await else {
            panic!("unexpected response type")
        };
        codes.push(ErrorCode::from_code(response.topics[0].error_code));
        assert_eq!(fetch(&client, id, 0, 0).await, "@0 a hw=1");
        cluster.stop_all().await;
    });
    codes
}

#[test]
fn names_that_differ_in_case_are_rejected_only_if_the_file_system_ignores_it() {
    for (ignores_case, expected) in [(true, ErrorCode::InvalidTopicException), (false, ErrorCode::None)] {
        let codes = create_similar_topics(ignores_case);
        assert_eq!(codes[..2], [ErrorCode::TopicAlreadyExists, ErrorCode::None]);
        assert_eq!(codes[2..], [expected; 5]);
    }
}
