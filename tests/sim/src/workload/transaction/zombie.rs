//! Zombie requests: the late requests of a crashed producer and of its coordinator, which arrive once in the
//! middle of the successor's transaction.
//!
//! Only the epoch distinguishes them from the successor's requests. The batch must not be appended, and the
//! marker must not end the open transaction. The transaction checker detects either.

use checker::transactions::TransactionId;
use model::ErrorCode;
use wire::api::ApiKey;
use wire::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use wire::messages::{ProducerId as WireProducerId, ResponseKind, WriteTxnMarkersRequest, topic};

use super::{SimTxnProducer, TxnSession};
use crate::workload::client::{PartitionName, await_response, start_request};
use crate::workload::record::partition;

/// The version of WriteTxnMarkers to send.
const MARKERS_VERSION: i16 = 1;

/// A fenced session.
pub(super) struct ZombieSession {
    pub(super) session: TxnSession,
    /// Its open transaction.
    pub(super) transaction: TransactionId,
}

impl SimTxnProducer {
    /// Sends the zombie requests to a partition that the successor has just written to.
    pub(super) async fn send_zombie_requests(&mut self, key: &PartitionName) {
        let Some(mut zombie) = self.zombie.take() else { return };
        // A marker from a deposed coordinator.
        self.abort_late(&zombie.session, key).await;
        let values = self.draw_values();
        self.txn_client
            .recorder
            .transactions(|it, _| it.record_send(zombie.transaction, &partition(key), &values));
        zombie.session.next_sequence.clear();
        self.produce_once(&mut zombie.session, key, &values).await;
    }

    async fn abort_late(&mut self, session: &TxnSession, key: &PartitionName) {
        let Some(leader) = self.txn_client.client.leader(key) else { return };
        let Ok(link) = self.txn_client.client.link_to(leader.node).await else { return };
        let marker_topic =
            WritableTxnMarkerTopic::default().with_name(topic(&key.0)).with_partition_indexes(vec![key.1]);
        let marker = WritableTxnMarker::default()
            .with_producer_id(WireProducerId(session.id.get()))
            .with_producer_epoch(session.epoch.get())
            .with_transaction_result(false)
            .with_topics(vec![marker_topic]);
        let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
        let Some(version) = link.version(ApiKey::WriteTxnMarkers, MARKERS_VERSION, MARKERS_VERSION) else {
            return;
        };
        let response =
            await_response(start_request(&link, version, request, self.txn_client.client.request_timeout))
                .await;
        let Ok(ResponseKind::WriteTxnMarkers(response)) = response else { return };
        let codes = response.markers.iter().flat_map(|it| &it.topics).flat_map(|it| &it.partitions);
        for result in codes {
            self.txn_client.recorder.count_if_error(ErrorCode::from_code(result.error_code));
        }
    }
}
