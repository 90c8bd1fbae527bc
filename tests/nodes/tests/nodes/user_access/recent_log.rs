//! The recent log of a dedicated controller, which a broker fetches for its client.

use model::ErrorCode;
use private_rpc::diagnosis::{DiagnosisRequest, DiagnosisResponse, operation};
use private_rpc::private_tags;
use wire::messages::{DescribeClusterRequest, ResponseKind};

use super::start_separate;
use crate::support::{Client, run};

/// Returns the error code, and whether the response has a log.
async fn read(client: &Client, node_id: i32) -> (ErrorCode, bool) {
    let field = DiagnosisRequest { node_id, ..DiagnosisRequest::new(operation::RECENT_LOG) }.to_bytes();
    let request =
        DescribeClusterRequest::default().with_unknown_tagged_field(private_tags::DIAGNOSIS, field.into());
    let ResponseKind::DescribeCluster(response) = client.send(0, request).await else {
        panic!("unexpected response type")
    };
    let response = DiagnosisResponse::from_bytes(&response.unknown_tagged_fields[&private_tags::DIAGNOSIS])
        .expect("valid");
    (ErrorCode::from_code(response.error_code), response.log.is_some())
}

#[test]
fn a_broker_relays_the_log_of_a_running_controller() {
    run(async {
        let mut cluster = start_separate("", "").await;
        let client = cluster.client(2).await;
        assert_eq!(read(&client, 1).await, (ErrorCode::None, true));
        assert_eq!(read(&client, 9).await, (ErrorCode::ResourceNotFound, false));
        cluster.kill(1);
        assert_eq!(read(&client, 1).await, (ErrorCode::NetworkException, false));
        assert_eq!(read(&client, 2).await, (ErrorCode::None, true));
        cluster.kill(2);
    });
}
