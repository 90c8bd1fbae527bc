//! One broker's authorization settings can neither allow nor prevent a removal that bypasses the trash.

use std::time::Duration;

use model::ErrorCode;
use private_rpc::diagnosis::TrashQuery;
use private_rpc::operations::PurgeTrash;
use wire::messages::create_acls_request::AclCreation;
use wire::messages::{CreateAclsRequest, ResponseKind, text};

use crate::restored_offsets::delete;
use crate::support::records::{batch, create_on, delete_records, produce, wait_for_isr};
use crate::support::{Client, Cluster, OPEN_AUTHORIZER, run, trash};

const TOPIC: i8 = 2;
const CLUSTER: i8 = 4;
const ALL: i8 = 2;
const DELETE: i8 = 6;
const DENY: i8 = 2;
const ALLOW: i8 = 3;

/// Allows everything on a resource but Delete.
async fn deny_deletion(client: &Client, kind: i8, name: &str) {
    let creation = |(operation, permission)| {
        AclCreation::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_resource_pattern_type(3)
            .with_principal(text("User:*"))
            .with_host(text("*"))
            .with_operation(operation)
            .with_permission_type(permission)
    };
    let creations = [(ALL, ALLOW), (DELETE, DENY)].map(creation).into();
    let request = CreateAclsRequest::default().with_creations(creations);
    let ResponseKind::CreateAcls(response) = client.send(3, request).await else {
        panic!("unexpected response type")
    };
    assert!(response.results.iter().all(|it| it.error_code == 0), "{response:?}");
}

#[test]
fn a_purge_needs_the_authorization_of_most_brokers() {
    let with_super_user: &str = format!("{OPEN_AUTHORIZER}super.users=User:ANONYMOUS\n").leak();
    for lax in ["", with_super_user] {
        run(async {
            let mut cluster = Cluster::start_configured(1, 3, OPEN_AUTHORIZER).await;
            cluster.restart_with(3, lax).await;
            let client = cluster.client(1).await;
            create_on(&client, "t", &[1], &[]).await;
            wait_for_isr(&client, "t", "1 [1]").await;
            assert_eq!(produce(&client, "t", -1, batch(&["a"], None)).await, Ok(0));
            delete(&client, "t").await;
            deny_deletion(&client, CLUSTER, "kafka-cluster").await;
            tokio::time::sleep(Duration::from_secs(2)).await;

            let purge = || PurgeTrash { query: TrashQuery::default() };
            let third = cluster.client(3).await;
            let error = third.invoke(purge()).await.expect_err("brokers 1 and 2 deny it");
            assert_eq!(error.code(), ErrorCode::ClusterAuthorizationFailed);
            assert!(error.to_string().contains("deny it to User:ANONYMOUS: 1, 2."), "{error}");
            assert_eq!(trash::describe(&client).await, ["1 topic-deleted 0..1"]);

            cluster.restart_with(2, lax).await;
            third.invoke(purge()).await.expect("only broker 1 denies it");
            assert_eq!(trash::describe(&client).await, [""; 0]);
        });
    }
}

#[test]
fn records_of_a_repartition_topic_go_to_the_trash_if_most_brokers_would_deny_their_deletion() {
    const NAME: &str = "app-repartition";
    let with_super_user: &str = format!("{OPEN_AUTHORIZER}super.users=User:ANONYMOUS\n").leak();
    for lax in ["", with_super_user] {
        run(async {
            let mut cluster = Cluster::start_configured(1, 3, OPEN_AUTHORIZER).await;
            cluster.restart_with(3, lax).await;
            let client = cluster.client(3).await;
            create_on(&client, NAME, &[3, 1], &[]).await;
            wait_for_isr(&client, NAME, "3 [1, 3]").await;
            assert_eq!(produce(&client, NAME, -1, batch(&["a", "b", "c"], None)).await, Ok(0));
            assert_eq!(delete_records(&client, NAME, 1, 5_000).await, "low 1");
            assert_eq!(trash::describe(&client).await, [""; 0]);

            deny_deletion(&client, TOPIC, NAME).await;
            tokio::time::sleep(Duration::from_secs(2)).await;
            assert_eq!(delete_records(&client, NAME, 3, 5_000).await, "low 3");
            let mut entries = trash::describe(&client).await;
            entries.sort();
            assert_eq!(entries, ["1 unconfirmed 1..3", "3 unconfirmed 1..3"]);
        });
    }
}
