//! Tracks the producer id and each partition's next sequence number (KIP-98).
//!
//! A leader accepts a batch only if its sequence follows the previous one, and acknowledges a duplicate
//! without appending it. Sequences are never reset: an out-of-order error means that records were lost, and
//! fails the producer.

use std::collections::BTreeMap;

use model::{ProducerEpoch, ProducerId};
use records::batch::BatchProducer;
use wire::messages::{self, InitProducerIdRequest};

use crate::error::{Resource, Result};
use crate::{ClusterClient, Destination};

/// The transaction timeout. It is unused, because this producer has no transactions.
const NO_TIMEOUT_MS: i32 = i32::MAX;

/// The state of an idempotent producer.
pub struct Sequences {
    id: ProducerId,
    epoch: ProducerEpoch,
    next: BTreeMap<i32, i32>,
}

/// Obtains a producer id, retrying on retriable errors. Returns it with the first sequence number.
pub async fn init_producer(cluster: &mut ClusterClient) -> Result<BatchProducer> {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(None)
        .with_transaction_timeout_ms(NO_TIMEOUT_MS)
        .with_producer_id(messages::ProducerId(-1))
        .with_producer_epoch(-1);
    let response = cluster.call_with_retries(Destination::Any, request, |it| it.error_code).await?;
    Resource::Cluster.check("get a producer id", response.error_code, None)?;
    let (id, epoch) = (ProducerId::new(response.producer_id.0), ProducerEpoch::new(response.producer_epoch));
    Ok(BatchProducer { id, epoch, base_sequence: 0 })
}

impl Sequences {
    pub fn new(id: ProducerId, epoch: ProducerEpoch) -> Self {
        Self { id, epoch, next: BTreeMap::new() }
    }

    /// Returns the producer id, epoch and base sequence of the next batch for `partition`.
    pub fn next(&self, partition: i32) -> BatchProducer {
        let base_sequence = self.next.get(&partition).copied().unwrap_or(0);
        BatchProducer { id: self.id, epoch: self.epoch, base_sequence }
    }

    /// Records that a batch of `count` records is on its way to `partition`.
    pub fn advance(&mut self, partition: i32, count: i32) {
        let next = self.next.entry(partition).or_insert(0);
        *next = add(*next, count);
    }
}

/// Advances a sequence number, which wraps from `i32::MAX` to 0.
pub fn add(sequence: i32, count: i32) -> i32 {
    sequence.wrapping_add(count) & i32::MAX
}

#[cfg(test)]
mod tests {
    use model::{ProducerEpoch, ProducerId};

    use super::Sequences;

    #[test]
    fn sequences_are_per_partition_and_wrap_around() {
        let mut sequences = Sequences::new(ProducerId::new(7), ProducerEpoch::new(0));
        sequences.advance(0, 3);
        sequences.advance(0, 2);
        sequences.advance(1, i32::MAX);
        assert_eq!([0, 1, 2].map(|partition| sequences.next(partition).base_sequence), [5, i32::MAX, 0]);
        sequences.advance(1, 1);
        assert_eq!(sequences.next(1).base_sequence, 0);
    }
}
