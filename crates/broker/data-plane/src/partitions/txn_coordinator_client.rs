//! Sends AddPartitionsToTxn to transaction coordinators, like Kafka's `AddPartitionsToTxnManager`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_link::{BrokerConnections, PeerError, PublishedMetadata, RequestVersions};
use futures_util::future::BoxFuture;
use metadata::Image;
use model::{
    ErrorCode, NodeId, PartitionIndex, TRANSACTIONS_TOPIC, TopicName, TopicPartition, partition_for,
};
use net::SendError;
use tokio::time::Instant;
use wire::api::ApiKey;
use wire::messages::add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use wire::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, ProducerId as WireProducerId, ResponseKind,
    TransactionalId, text, topic,
};

use crate::options::DataPlaneOptions;
use crate::partitions::transactions::{TxnVerifier, VerificationRequest, VerificationResult};

/// The AddPartitionsToTxn version that brokers use.
pub const ADD_PARTITIONS_VERSION: i16 = 5;
/// Version 4 is the first that brokers may send (KIP-890).
const VERSIONS: RequestVersions =
    RequestVersions::new(ApiKey::AddPartitionsToTxn, 4..=ADD_PARTITIONS_VERSION);
/// Caps the producer's timeout, because its other requests wait behind this one.
pub const TIMEOUT_MAX: Duration = Duration::from_secs(30);

/// A network client for the cluster's transaction coordinators.
#[derive(Clone)]
pub struct TxnCoordinatorClient {
    node: NodeId,
    published: PublishedMetadata,
    peers: Arc<BrokerConnections>,
}

impl TxnVerifier for TxnCoordinatorClient {
    fn verify(
        &self,
        verification: VerificationRequest,
        deadline: Instant,
    ) -> BoxFuture<'static, VerificationResult> {
        let this = self.clone();
        Box::pin(async move {
            let sending = this.send(verification);
            tokio::time::timeout_at(deadline, sending).await.unwrap_or(Err(ErrorCode::NetworkException))
        })
    }
}

impl TxnCoordinatorClient {
    /// Creates a client without connecting.
    pub fn new(options: &DataPlaneOptions) -> Self {
        let peers = Arc::new(options.broker_connections("verifies-transactions"));
        Self { node: options.node, published: options.published.clone(), peers }
    }

    /// Returns the coordinator of `transactional_id` according to the current metadata.
    pub fn coordinator(&self, transactional_id: &str) -> Option<NodeId> {
        coordinator(&self.published.get().image, transactional_id)
    }

    async fn send(&self, verification: VerificationRequest) -> VerificationResult {
        let versioned = self.published.get();
        let coordinator = coordinator(&versioned.image, &verification.transactional_id);
        let node = coordinator.ok_or(ErrorCode::CoordinatorNotAvailable)?;
        let link = match self.peers.connection(&versioned.image, node).await {
            Ok(link) => link,
            Err(PeerError::Unknown(_)) => return Err(ErrorCode::CoordinatorNotAvailable),
            Err(error) => {
                tracing::debug!(node = %self.node, coordinator = %node, %error, "cannot connect to the transaction coordinator");
                return Err(ErrorCode::NetworkException);
            }
        };
        let sent = match VERSIONS.for_cluster(&versioned.image).choose(&link, TIMEOUT_MAX).await {
            Ok(version) => link.send(version, add_partitions_request(&verification), TIMEOUT_MAX).await,
            Err(error) => Err(error),
        };
        match sent {
            // A coordinator before Kafka 3.6 cannot verify. Kafka's brokers then append without verification too.
            Err(SendError::Unsupported { .. }) if !verification.adds_partitions => Ok(BTreeMap::new()),
            Ok(ResponseKind::AddPartitionsToTxn(response)) => {
                parse_add_partitions_response(&response, &verification.transactional_id)
            }
            Ok(_) => Err(ErrorCode::NetworkException),
            Err(error) => {
                tracing::debug!(node = %self.node, coordinator = %node, %error, "cannot verify a transaction");
                Err(ErrorCode::NetworkException)
            }
        }
    }
}

/// Returns the leader of the `__transaction_state` partition for `transactional_id`.
fn coordinator(image: &Image, transactional_id: &str) -> Option<NodeId> {
    let topic = image.topic(TRANSACTIONS_TOPIC)?;
    let count = i32::try_from(topic.partitions().count()).ok()?;
    let index = partition_for(transactional_id, count);
    image.partition(topic.id, PartitionIndex::new(index))?.leader
}

/// Builds the AddPartitionsToTxn request.
pub fn add_partitions_request(verification: &VerificationRequest) -> AddPartitionsToTxnRequest {
    let mut topics: BTreeMap<&TopicName, Vec<i32>> = BTreeMap::new();
    for partition in &verification.partitions {
        topics.entry(&partition.topic).or_default().push(partition.partition.get());
    }
    let topics = topics.into_iter().map(|(name, partitions)| {
        AddPartitionsToTxnTopic::default().with_name(topic(name.as_str())).with_partitions(partitions)
    });
    let transaction = AddPartitionsToTxnTransaction::default()
        .with_transactional_id(TransactionalId(text(&verification.transactional_id)))
        .with_producer_id(WireProducerId(verification.producer.get()))
        .with_producer_epoch(verification.epoch.get())
        .with_verify_only(!verification.adds_partitions)
        .with_topics(topics.collect());
    AddPartitionsToTxnRequest::default().with_transactions(vec![transaction])
}

/// Extracts the per-partition errors from an AddPartitionsToTxn response.
pub fn parse_add_partitions_response(
    response: &AddPartitionsToTxnResponse,
    transactional_id: &str,
) -> VerificationResult {
    match ErrorCode::from_code(response.error_code) {
        ErrorCode::None => {}
        // An authorization failure between brokers is not exposed to producers.
        ErrorCode::ClusterAuthorizationFailed => return Err(ErrorCode::InvalidTxnState),
        code => return Err(code),
    }
    let transactions = response.results_by_transaction.iter();
    let topics = transactions
        .filter(|transaction| transaction.transactional_id.as_str() == transactional_id)
        .flat_map(|transaction| &transaction.topic_results);
    let mut errors = BTreeMap::new();
    for topic_result in topics {
        let Ok(name) = TopicName::new(topic_result.name.as_str()) else { continue };
        for result in &topic_result.results_by_partition {
            let code = ErrorCode::from_code(result.partition_error_code);
            if code != ErrorCode::None {
                let partition = PartitionIndex::new(result.partition_index);
                errors.insert(TopicPartition { topic: name.clone(), partition }, code);
            }
        }
    }
    Ok(errors)
}
