//! Topics with `confluent.value.schema.validation`.

use model::ErrorCode;
use wire::messages::ResponseKind;

use super::{ENABLED, facts, register};
use crate::support::records::{batch, configure, create_on, offset_at, produce, produce_request};
use crate::support::{Cluster, run};

const VALIDATED: [(&str, &str); 1] = [("confluent.value.schema.validation", "true")];
/// Values with the schema IDs 1, 2 and 3.
const IDS: [&str; 3] = ["\0\0\0\0\x01a", "\0\0\0\0\x02b", "\0\0\0\0\x03c"];

#[test]
fn only_schemas_of_the_topics_subject_are_accepted_and_an_outage_is_retriable() {
    run(async {
        let mut cluster = Cluster::start_configured(1, 3, ENABLED).await;
        let (client, registrar) = (cluster.client(1).await, cluster.client(3).await);
        create_on(&client, "_schemas", &[2], &[]).await;
        create_on(&client, "t", &[1], &VALIDATED).await;
        assert_eq!(register(&registrar, "t-value", "a").await["id"], 1);
        assert_eq!(produce(&client, "t", -1, batch(&[IDS[0], IDS[0]], None)).await, Ok(0));
        assert_eq!(register(&registrar, "R", "b").await["id"], 2);

        let request = produce_request("t", -1, batch(&[IDS[0], "text", IDS[1], IDS[0]], None));
        let ResponseKind::Produce(response) = client.send(12, request).await else {
            panic!("unexpected response type")
        };
        let result = &response.responses[0].partition_responses[0];
        let errors =
            result.record_errors.iter().map(|it| (it.batch_index, it.batch_index_error_message.as_deref()));
        assert_eq!(result.error_code, ErrorCode::InvalidRecord.code());
        assert_eq!(
            errors.collect::<Vec<_>>(),
            [
                (
                    1,
                    Some(
                        "the value of record 1 is invalid: it has no schema ID; use a serializer for the schema registry"
                    )
                ),
                (
                    2,
                    Some(
                        "the value of record 2 is invalid: schema 2 is not registered under subject 't-value'"
                    )
                ),
            ]
        );
        assert_eq!(offset_at(&client, "t", -1).await, 2);

        configure(&client, 2, "t", "confluent.value.subject.name.strategy", "RecordNameStrategy").await;
        cluster.stop(2).await;
        assert_eq!(produce(&client, "t", -1, batch(&[IDS[1]], None)).await, Ok(2));
        assert_eq!(
            produce(&client, "t", -1, batch(&[IDS[2]], None)).await,
            Err(ErrorCode::NotEnoughReplicas)
        );
        assert_eq!(produce(&client, "t", -1, batch(&["text"], None)).await, Err(ErrorCode::InvalidRecord));
        cluster.stop_all().await;
    });
}

/// A topic that was migrated from Confluent Platform has the config, and earlier releases ignored it.
#[test]
fn the_config_has_no_effect_in_a_cluster_without_the_registry() {
    run(async {
        let cluster = Cluster::start(1).await;
        let client = cluster.client(1).await;
        create_on(&client, "t", &[1], &VALIDATED).await;
        assert_eq!(produce(&client, "t", -1, batch(&["text"], None)).await, Ok(0));
        assert_eq!(facts(&client).await.unvalidated_topics, ["t"]);
        cluster.stop_all().await;
    });
}
