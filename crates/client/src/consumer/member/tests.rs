//! Tests of a member's commits against a stub coordinator on an in-memory network.

use std::sync::{Arc, mpsc};

use config::ClientSecurity;
use net::pipe::PipeNetwork;
use net::{FrameReader, Network, Stream};
use tokio::io::AsyncWriteExt;
use wire::api::{ApiKey, ListenerKind};
use wire::header::RequestHeader;
use wire::messages::find_coordinator_response::Coordinator;
use wire::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use wire::messages::{
    BrokerId, FindCoordinatorResponse, MetadataResponse, OffsetCommitResponse, RequestKind, ResponseKind,
    WireUuid, text, topic,
};

use super::{GroupMember, Routes};
use crate::ClusterClient;
use crate::offsets::{NamedPartition, Offsets, PartitionRoute};

/// The topics with their IDs, when the member fetched and when it commits.
const FETCHED: [(&str, u128); 3] = [("deleted", 1), ("recreated", 2), ("unchanged", 3)];
const CURRENT: [(&str, u128); 2] = [("recreated", 4), ("unchanged", 3)];

/// Returns the requests of a commit to a known coordinator, which supports OffsetCommit up to `version_max`.
async fn requests_of_commit(version_max: i16) -> Vec<String> {
    let (network, (seen, requests)) = (PipeNetwork::new(), mpsc::channel::<String>());
    let mut listener = network.host("a").bind("a:9092").await.expect("the port is free");
    net::task::spawn(async move {
        while let Ok(stream) = listener.accept().await {
            net::task::spawn(serve(stream, version_max, seen.clone()));
        }
    });
    let (bootstrap, security) = (vec![("a".to_owned(), 9092)], ClientSecurity::default());
    let mut cluster = ClusterClient::on_network(Arc::new(network.host("client")), bootstrap, &security, None)
        .expect("there is no key store to load");
    let routes = Routes::from(FETCHED.map(|(name, id)| {
        (NamedPartition::new(name, 0), PartitionRoute { leader: 1, topic: WireUuid::from_u128(id) })
    }));
    let offsets: Offsets = routes.keys().map(|id| (id.clone(), 5)).collect();
    let (mut member, mut last) = (GroupMember::new("g", drop), Vec::new());
    // The first commit looks up the coordinator.
    for _ in 0..2 {
        assert!(member.commit(&mut cluster, &offsets, &routes).await.expect("the stub accepts it"));
        last = requests.try_iter().collect();
    }
    last
}

/// Reports each Metadata request and each committed topic to `seen`, before it responds.
async fn serve(stream: Box<dyn Stream>, version_max: i16, seen: mpsc::Sender<String>) {
    let (read, mut write) = stream.split().expect("a pipe has two ends");
    let mut frames = FrameReader::new(read, 1 << 10);
    while let Ok(Some(mut frame)) = frames.next().await {
        let header = RequestHeader::decode(&mut frame).expect("the header is valid");
        let (api, version) =
            (ApiKey::try_from(header.api_key).expect("the API is known"), header.api_version);
        let response = match *RequestKind::decode(api, &mut frame, version).expect("the request is valid") {
            RequestKind::ApiVersions(_) => {
                let mut versions = wire::response::api_versions(ListenerKind::Broker);
                let commit =
                    versions.api_keys.iter_mut().find(|it| it.api_key == ApiKey::OffsetCommit as i16);
                commit.expect("brokers serve it").max_version = version_max;
                ResponseKind::ApiVersions(versions)
            }
            RequestKind::FindCoordinator(_) => {
                let found = vec![Coordinator::default().with_node_id(BrokerId(1))];
                ResponseKind::FindCoordinator(FindCoordinatorResponse::default().with_coordinators(found))
            }
            RequestKind::Metadata(_) => {
                seen.send("metadata".to_owned()).expect("the test waits for the response");
                ResponseKind::Metadata(current_metadata())
            }
            RequestKind::OffsetCommit(request) => {
                for it in &request.topics {
                    let line = format!("v{version} name={} id={}", it.name.as_str(), it.topic_id.as_u128());
                    seen.send(line).expect("the test waits for the response");
                }
                ResponseKind::OffsetCommit(OffsetCommitResponse::default())
            }
            _ => panic!("unexpected API key {}", header.api_key),
        };
        let mut bytes = Vec::new();
        wire::response::encode(header.correlation_id, api, version, &response, &mut bytes)
            .expect("the response is valid");
        let _ = write.write_all(&bytes).await;
    }
}

fn current_metadata() -> MetadataResponse {
    let broker =
        MetadataResponseBroker::default().with_node_id(BrokerId(1)).with_host(text("a")).with_port(9092);
    let topics = CURRENT.map(|(name, id)| {
        MetadataResponseTopic::default()
            .with_name(Some(topic(name)))
            .with_topic_id(WireUuid::from_u128(id))
            .with_partitions(vec![MetadataResponsePartition::default()])
    });
    MetadataResponse::default().with_brokers(vec![broker]).with_topics(topics.into())
}

#[tokio::test(start_paused = true)]
async fn a_commit_by_name_omits_deleted_and_recreated_topics() {
    assert_eq!(Box::pin(requests_of_commit(9)).await, ["metadata", "v9 name=unchanged id=0"]);
}

#[tokio::test(start_paused = true)]
async fn a_commit_by_topic_id_needs_no_metadata() {
    assert_eq!(
        Box::pin(requests_of_commit(10)).await,
        ["v10 name= id=1", "v10 name= id=2", "v10 name= id=3"]
    );
}
