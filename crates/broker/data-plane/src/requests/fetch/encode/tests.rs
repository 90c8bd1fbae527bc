//! Checks that `kafka-protocol` decodes the hand-written encoding in every version.

use std::collections::BTreeSet;
use std::io;
use std::os::fd::RawFd;
use std::sync::Arc;

use bytes::Bytes;
use disk::DiskFile;
use log::transactions::AbortedTxn;
use model::{ErrorCode, LeaderEpoch, NodeId, Offset, ProducerId};
use net::Chunk;
use replica::EpochEnd;
use wire::api::{Api, ApiKey};
use wire::messages::{FetchResponse, ResponseKind, StrBytes, WireUuid};

use super::{FetchPartitionOutput, FetchResponseHead, FetchTopicOutput, encode};
use crate::partitions::plane::CurrentLeader;
use crate::requests::hints::LeaderEndpoint;

/// A file whose every byte is 7.
struct Sevens;

impl DiskFile for Sevens {
    fn read_at(&self, buffer: &mut [u8], _at: u64) -> io::Result<usize> {
        buffer.fill(7);
        Ok(buffer.len())
    }
    fn write_at(&self, _bytes: &[u8], _at: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
    fn truncate(&self, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    fn len(&self) -> io::Result<u64> {
        Ok(u64::MAX)
    }
    fn raw_fd(&self) -> Option<RawFd> {
        None
    }
}

fn topics() -> Vec<FetchTopicOutput> {
    let (first, last) = (Offset::new(11), Offset::new(13));
    let aborted = AbortedTxn {
        producer: ProducerId::new(77),
        first_offset: first,
        last_offset: last,
        last_stable_offset: last.next(),
    };
    let complete = |index, records| FetchPartitionOutput {
        high_watermark: Some(Offset::new(40)),
        last_stable: Some(Offset::new(38)),
        aborted: vec![aborted],
        log_start: Some(Offset::new(3)),
        records,
        ..FetchPartitionOutput::empty(index, ErrorCode::None)
    };
    let file = Chunk::File { file: Arc::new(Sevens), offset: 9, len: 300 };
    let diverging = Some(EpochEnd { epoch: LeaderEpoch::new(4), end: Offset::new(17) });
    let leader = Some(CurrentLeader { node: NodeId::new(2), epoch: LeaderEpoch::new(6) });
    let first = vec![
        complete(0, Some(Chunk::Bytes(Bytes::from_static(b"abc")))),
        complete(1, Some(file)),
        FetchPartitionOutput { diverging, preferred: Some(NodeId::new(9)), ..complete(2, None) },
    ];
    let second = vec![FetchPartitionOutput {
        leader,
        ..FetchPartitionOutput::empty(7, ErrorCode::NotLeaderOrFollower)
    }];
    let topic = |name: &'static str, id, partitions| FetchTopicOutput {
        name: StrBytes::from_static_str(name),
        id: WireUuid::from_u128(id),
        partitions,
    };
    vec![topic("one", 1, first), topic("two", 2, second)]
}

fn round_trip(version: i16, session: i32, read_committed: bool) -> FetchResponse {
    let head = FetchResponseHead { version, error: ErrorCode::None, session, read_committed };
    let endpoint = |node, rack| LeaderEndpoint { node: NodeId::new(node), host: "h", port: 9092, rack };
    let endpoints = [endpoint(2, None), endpoint(3, Some("r"))].into_iter();
    let mut frame = Vec::new();
    let open = wire::response::begin(1, ApiKey::Fetch as i16, version, &mut frame);
    let mut body = Vec::new();
    for chunk in encode(&head, topics(), endpoints) {
        match chunk {
            Chunk::Bytes(bytes) => body.extend_from_slice(&bytes),
            Chunk::File { len, .. } => body.resize(body.len() + len, 7),
        }
    }
    open.end(&mut frame, body.len()).expect("short");
    frame.extend_from_slice(&body);
    let frame = Bytes::from(frame).slice(wire::frame::LENGTH_BYTES..);
    match wire::client::decode_response(ApiKey::Fetch, version, frame) {
        Ok((1, ResponseKind::Fetch(response))) => response,
        other => panic!("version {version}: {other:?}"),
    }
}

#[test]
fn every_version_round_trips() {
    let api = Api::of(ApiKey::Fetch).expect("served");
    for version in api.min..=api.max {
        let response = round_trip(version, 5, version % 2 == 0);
        assert_eq!(response.session_id, if version >= 7 { 5 } else { 0 }, "version {version}");
        let [one, two] = response.responses.as_slice() else { panic!("version {version}: two topics") };
        if version >= 13 {
            assert_eq!((one.topic_id.as_u128(), two.topic_id.as_u128()), (1, 2));
        } else {
            assert_eq!((one.topic.as_str(), two.topic.as_str()), ("one", "two"));
        }
        let [inline, file, diverged] = one.partitions.as_slice() else { panic!("three partitions") };
        let offsets = (inline.partition_index, inline.high_watermark, inline.last_stable_offset);
        assert_eq!(offsets, (0, 40, 38), "version {version}");
        assert_eq!(inline.records.as_deref(), Some(b"abc".as_slice()));
        assert_eq!(inline.log_start_offset, if version >= 5 { 3 } else { -1 });
        let aborted = inline
            .aborted_transactions
            .as_ref()
            .map(|aborted| aborted.iter().map(|it| (it.producer_id.0, it.first_offset)).collect::<Vec<_>>());
        assert_eq!(aborted, (version % 2 == 0).then(|| vec![(77, 11)]), "version {version}");
        assert_eq!(file.records.as_deref(), Some([7; 300].as_slice()));
        assert_eq!(diverged.records.as_deref(), Some(b"".as_slice()));
        let preferred = diverged.preferred_read_replica.0;
        assert_eq!((preferred, inline.preferred_read_replica.0), (if version >= 11 { 9 } else { -1 }, -1));
        let failed = &two.partitions[0];
        assert_eq!((failed.error_code, failed.high_watermark), (6, -1));
        if version >= 12 {
            assert_eq!((diverged.diverging_epoch.epoch, diverged.diverging_epoch.end_offset), (4, 17));
            assert_eq!((failed.current_leader.leader_id.0, failed.current_leader.leader_epoch), (2, 6));
        }
        let endpoints: BTreeSet<_> =
            response.node_endpoints.iter().map(|it| (it.node_id.0, it.port)).collect();
        let expected = if version >= 16 { BTreeSet::from([(2, 9092), (3, 9092)]) } else { BTreeSet::new() };
        assert_eq!(endpoints, expected, "version {version}");
    }
}
