//! Parses the acknowledgements in a request and applies them to share partitions.

use auth::RequestContext;
use metadata::Image;
use model::{ErrorCode, Offset};
use share_partition::{AcknowledgeType, Acknowledgement};
use tokio::sync::oneshot;
use wire::messages::{StrBytes, from_wire_uuid, share_acknowledge_request, share_fetch_request, text};

use crate::requests::share::authorize_partition;
use crate::share::SharePartitionManager;
use crate::share::partition::{AckResult, ShareAckError};
use crate::share::sessions::{RequestedPartition, ShareSessionKey};
use crate::share::settings::ShareGroupSettings;

/// An acknowledgement batch: one type for a range of offsets, or one for each offset.
pub struct WireAckBatch {
    first: i64,
    last: i64,
    ack_types: Vec<i8>,
}

impl From<share_fetch_request::AcknowledgementBatch> for WireAckBatch {
    fn from(it: share_fetch_request::AcknowledgementBatch) -> Self {
        Self { first: it.first_offset, last: it.last_offset, ack_types: it.acknowledge_types }
    }
}

impl From<share_acknowledge_request::AcknowledgementBatch> for WireAckBatch {
    fn from(it: share_acknowledge_request::AcknowledgementBatch) -> Self {
        Self { first: it.first_offset, last: it.last_offset, ack_types: it.acknowledge_types }
    }
}

/// An error code with an optional message.
pub type ErrorWithMessage = (ErrorCode, Option<StrBytes>);

/// The pending result of one partition's acknowledgements.
pub struct PendingAck {
    /// The partition.
    pub key: RequestedPartition,
    outcome: Result<Option<oneshot::Receiver<Result<(), ErrorCode>>>, ErrorWithMessage>,
}

impl PendingAck {
    /// Waits until the acknowledgements are persisted.
    pub async fn wait(self) -> (RequestedPartition, ErrorWithMessage) {
        let result = match self.outcome {
            Ok(None) => Ok(()),
            // The sender is dropped when this broker loses leadership.
            Ok(Some(waiting)) => {
                waiting.await.unwrap_or(Err(ErrorCode::NotLeaderOrFollower)).map_err(|code| (code, None))
            }
            Err(result) => Err(result),
        };
        (self.key, result.err().unwrap_or((ErrorCode::None, None)))
    }
}

/// Applies the acknowledgements of one member's request.
pub struct Acknowledger<'a> {
    /// The share partitions of this broker.
    pub shares: &'a SharePartitionManager,
    /// The metadata.
    pub image: &'a Image,
    /// The request context.
    pub ctx: &'a RequestContext,
    /// The member.
    pub session_key: &'a ShareSessionKey,
    /// Its group's settings.
    pub settings: &'a ShareGroupSettings,
    /// Whether the request may renew acquisition locks.
    pub allows_renew: bool,
}

impl Acknowledger<'_> {
    /// Applies one partition's acknowledgements at once. The result completes when they are persisted.
    pub fn acknowledge(
        &self,
        key: RequestedPartition,
        batches: impl Iterator<Item = WireAckBatch>,
    ) -> PendingAck {
        let acks = authorize_partition(self.image, self.ctx, key)
            .and_then(|()| parse_batches(batches, self.allows_renew));
        let outcome = acks.map_err(|code| (code, None)).and_then(|acks| {
            let applied = self.apply(key, &acks);
            applied.map_err(|error| (error.code(), Some(text(&error.to_string()))))
        });
        PendingAck { key, outcome }
    }

    fn apply(&self, (topic, index): RequestedPartition, acks: &[Acknowledgement]) -> AckResult {
        if !self.settings.allows_renew && acks.iter().any(|acks| acks.ack_type == AcknowledgeType::Renew) {
            return Err(ShareAckError::RenewDisabled);
        }
        let share_partition = self.shares.get(&self.session_key.group, from_wire_uuid(topic), index);
        share_partition.ok_or(ShareAckError::NotLoaded)?.acknowledge(
            &self.session_key.member,
            acks,
            self.settings,
        )
    }
}

/// Validates and parses the batches, merging adjacent offsets of the same type.
fn parse_batches(
    batches: impl Iterator<Item = WireAckBatch>,
    allows_renew: bool,
) -> Result<Vec<Acknowledgement>, ErrorCode> {
    let mut acks: Vec<Acknowledgement> = Vec::new();
    for WireAckBatch { first, last, ack_types } in batches {
        let count = last.checked_sub(first).and_then(|rest| rest.checked_add(1));
        let is_per_offset = usize::try_from(count.unwrap_or(0)).is_ok_and(|count| count == ack_types.len());
        if first < 0 || last < first || last == i64::MAX || !(is_per_offset || ack_types.len() == 1) {
            return Err(ErrorCode::InvalidRequest);
        }
        let end_of_one = if ack_types.len() == 1 { last + 1 } else { first + 1 };
        let mut range = Offset::new(first)..Offset::new(end_of_one);
        for number in ack_types {
            let verdict = AcknowledgeType::from_wire(number)
                .filter(|verdict| *verdict != AcknowledgeType::Renew || allows_renew);
            let verdict = verdict.ok_or(ErrorCode::InvalidRequest)?;
            match acks.last_mut().filter(|it| it.ack_type == verdict && it.range.end == range.start) {
                Some(before) => before.range.end = range.end,
                None => acks.push(Acknowledgement { range: range.clone(), ack_type: verdict }),
            }
            range = range.end..range.end.next();
        }
    }
    Ok(acks)
}

#[cfg(test)]
mod tests {
    use super::{WireAckBatch, parse_batches};

    fn check(batches: &[(i64, i64, &[i8])], allows_renew: bool, expected: &str) {
        let batches = batches.iter().map(|&(first, last, ack_types)| WireAckBatch {
            first,
            last,
            ack_types: ack_types.to_vec(),
        });
        let result = match parse_batches(batches, allows_renew) {
            Ok(acks) => {
                let each =
                    acks.iter().map(|it| format!("{}-{}:{:?}", it.range.start, it.range.end, it.ack_type));
                each.collect::<Vec<_>>().join(" ")
            }
            Err(code) => code.name().to_owned(),
        };
        assert_eq!(result, expected, "{allows_renew}");
    }

    #[test]
    fn a_batch_has_one_type_or_one_per_offset() {
        check(&[(0, 9, &[1])], false, "0-10:Accept");
        check(&[(0, 3, &[1, 1, 2, 0]), (4, 4, &[0])], false, "0-2:Accept 2-3:Release 3-5:Gap");
        check(&[(5, 6, &[4]), (7, 7, &[3])], true, "5-7:Renew 7-8:Reject");
    }

    /// The expected error is the one that Kafka 4.4.0 returns.
    #[test]
    fn invalid_batches_are_rejected() {
        for (first, last, ack_types) in [
            (6, 8, &[1, 2][..]),
            (6, 8, &[9]),
            (6, 8, &[4]),
            (8, 6, &[1]),
            (6, 6, &[]),
            (-1, 6, &[1]),
            (0, i64::MAX, &[1]),
            (i64::MIN, i64::MAX, &[1]),
        ] {
            check(&[(first, last, ack_types)], false, "INVALID_REQUEST");
        }
    }
}
