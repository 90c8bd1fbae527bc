//! Lists the trash of a cluster.

use private_rpc::diagnosis::{DiagnosisRequest, DiagnosisResponse, TrashEntry, TrashQuery, operation};
use private_rpc::private_tags;
use wire::messages::{DescribeClusterRequest, ResponseKind};

use super::Client;

/// Returns the entries of all brokers.
pub async fn entries(client: &Client) -> Vec<TrashEntry> {
    let trash = Some(TrashQuery::default());
    let field =
        DiagnosisRequest { node_id: -1, trash, ..DiagnosisRequest::new(operation::LIST_TRASH) }.to_bytes();
    let request =
        DescribeClusterRequest::default().with_unknown_tagged_field(private_tags::DIAGNOSIS, field.into());
    let ResponseKind::DescribeCluster(response) = client.send(0, request).await else {
        panic!("unexpected response type")
    };
    let response = DiagnosisResponse::from_bytes(&response.unknown_tagged_fields[&private_tags::DIAGNOSIS])
        .expect("valid");
    response.trash.unwrap_or_else(|| panic!("{}", response.error_message)).entries
}

/// Returns the entries of all brokers, each as `BROKER CAUSE START..END`.
pub async fn describe(client: &Client) -> Vec<String> {
    let describe =
        |it: &TrashEntry| format!("{} {} {}..{}", it.broker_id, it.cause, it.start_offset, it.end_offset);
    entries(client).await.iter().map(describe).collect()
}
