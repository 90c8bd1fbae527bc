//! The cache between modeled consumers and a store whose every request takes 50 ms.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use model::{LeaderEpoch, Millis, Offset, PartitionIndex, Timestamp, Uuid};
use records::batch::{BatchBuilder, NewRecord};
use tiering::names::SegmentId;
use tiering::{RemoteSegment, RemoteSegmentIndex};

use super::{ABANDONED, CacheLookup, CachedPiece, Download, DownloadSpan, IDLE, RETRY, RemoteCache};

const LATENCY: Duration = Duration::from_millis(50);
/// The default of `remote.log.reader.threads`.
const THREADS: usize = 10;
const MIB: usize = 1 << 20;

/// A batch of one record and 1 MB, which is one chunk.
static BATCH: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mut builder = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(0));
    builder.push(&NewRecord { value: Some(&vec![0; 1_000_000]), ..NewRecord::default() });
    let mut batch = Vec::new();
    builder.finish(&mut batch).expect("no codec");
    batch
});

struct Model {
    cache: RemoteCache,
    capacity: usize,
    /// The same for every partition.
    segments: Vec<RemoteSegment>,
    contents: Vec<Arc<RemoteSegmentIndex>>,
    now: Millis,
    requests: usize,
    downloaded_chunks: usize,
}

impl Model {
    fn new(capacity_mib: usize, segments: i64, chunks: i64) -> Self {
        let mut batch = BATCH.clone();
        let segment = |number: i64| {
            let base = Offset::new(number * chunks);
            let mut content = RemoteSegmentIndex::new(base);
            for offset in number * chunks..(number + 1) * chunks {
                batch[..8].copy_from_slice(&offset.to_be_bytes());
                content.push(&batch).expect("a whole batch");
            }
            let id = SegmentId { base, epoch: LeaderEpoch::new(0), attempt: 0 };
            let (end, bytes, newest) = (content.end(), content.bytes(), Timestamp::new(0));
            (RemoteSegment { id, end, bytes, index_bytes: 100, max_timestamp: newest }, Arc::new(content))
        };
        let (segments, contents) = (0..segments).map(segment).unzip();
        let (capacity, now) = (capacity_mib * MIB, Millis::new(5));
        Self {
            cache: RemoteCache::new(capacity),
            capacity,
            segments,
            contents,
            now,
            requests: 0,
            downloaded_chunks: 0,
        }
    }

    fn lookup(&self, partition: usize, offset: i64) -> &'static str {
        let (key, at) = ((Uuid::from_u128(partition as u128), PartitionIndex::new(0)), Offset::new(offset));
        let from = self.segments.partition_point(|segment| segment.end <= at);
        match self.cache.lookup(self.now, key, &self.segments[from..], at) {
            CacheLookup::Hit { chunk, .. } => {
                assert_eq!(chunk, offset.to_be_bytes()[..], "the chunk of another offset");
                "here"
            }
            CacheLookup::Pending => "coming",
            CacheLookup::PastEnd => "passed",
            CacheLookup::Failed => "failed",
        }
    }

    /// Returns the pieces of a download. A chunk holds only its offset: the cache takes sizes from the index.
    fn pieces(&self, download: &Download) -> Vec<Option<CachedPiece>> {
        let number =
            self.segments.iter().position(|it| it.id == download.segment.id).expect("a known segment");
        let offset = |index: usize| download.segment.id.base.get() + index as i64;
        let chunk =
            |index: usize| Some(CachedPiece::Chunk(Bytes::copy_from_slice(&offset(index).to_be_bytes())));
        match &download.span {
            DownloadSpan::Index => vec![Some(CachedPiece::Index(self.contents[number].clone()))],
            DownloadSpan::Chunks(_, indexes) => indexes.clone().map(chunk).collect(),
        }
    }

    /// Runs as many downloads as there are threads.
    fn round_trip(&mut self) {
        let downloads: Vec<_> = std::iter::from_fn(|| self.cache.next_download()).take(THREADS).collect();
        self.now = self.now.after(LATENCY);
        for download in downloads {
            self.requests += 1;
            self.downloaded_chunks += download.bytes() / BATCH.len();
            self.cache.complete(self.now, &download, self.pieces(&download));
            assert!(self.cache.bytes() <= self.capacity, "the cache exceeds its capacity");
        }
    }

    /// Reads `partitions` up to `end`, each at most `pace` chunks per round trip. Returns the round trips.
    fn consume(&mut self, partitions: std::ops::Range<usize>, end: i64, pace: i64) -> usize {
        let mut positions: Vec<_> = partitions.map(|partition| (partition, 0)).collect();
        for round_trips in 0..10_000 {
            for (partition, next) in &mut positions {
                let stop = end.min(*next + pace);
                while *next < stop && self.lookup(*partition, *next) == "here" {
                    *next += 1;
                }
            }
            if positions.iter().all(|(_, next)| *next == end) {
                return round_trips;
            }
            self.round_trip();
        }
        panic!("the consumers are stuck at {positions:?}");
    }
}

#[test]
fn read_ahead_sustains_200_mb_per_second_far_past_the_capacity_and_across_segments() {
    for (segments, chunks) in [(1, 400), (25, 16), (50, 8)] {
        let mut model = Model::new(100, segments, chunks);
        let round_trips = model.consume(0..1, 400, 400);
        assert!(round_trips <= 40, "400 MB in segments of {chunks} MB took {round_trips} round trips");
        assert_eq!(model.downloaded_chunks, 400);
        assert!(model.requests <= 300, "{} requests", model.requests);
    }
}

#[test]
fn consumers_of_any_number_and_pace_download_each_chunk_once() {
    for (capacity_mib, partitions, pace) in
        [(100, 1, 1), (100, 8, 1), (100, 40, 99), (100, 80, 2), (2, 1, 99)]
    {
        let mut model = Model::new(capacity_mib, 3, 20);
        model.consume(0..partitions, 60, pace);
        assert_eq!(model.downloaded_chunks, 60 * partitions, "{partitions} partitions at a pace of {pace}");
    }
}

#[test]
fn more_partitions_than_chunks_fit_are_all_read() {
    Model::new(4, 2, 3).consume(0..30, 6, 99);
}

#[test]
fn a_consumer_that_reads_one_record_causes_little_read_ahead() {
    let mut model = Model::new(100, 1, 50);
    model.consume(0..1, 1, 1);
    model.round_trip();
    assert_eq!(model.downloaded_chunks, 3);
}

#[test]
fn abandoned_read_ahead_does_not_slow_the_next_consumer_and_expires() {
    let mut model = Model::new(100, 1, 200);
    model.consume(0..2, 100, 4);
    (0..3).for_each(|_| model.round_trip());
    model.now = model.now.after(ABANDONED);
    assert_eq!(model.consume(2..3, 200, 200), Model::new(100, 1, 200).consume(0..1, 200, 200));
    model.cache.expire(model.now.after(IDLE));
    assert_eq!((model.cache.bytes(), model.cache.lock().unread_bytes), (0, 0));
}

#[test]
fn a_waiting_consumer_comes_before_read_ahead() {
    let mut model = Model::new(100, 1, 8);
    model.lookup(0, 0);
    model.round_trip();
    assert_eq!([model.lookup(0, 0), model.lookup(0, 2)], ["coming"; 2]);
    let first = model.cache.next_download().expect("several are queued");
    assert!(matches!(first.span, DownloadSpan::Chunks(_, indexes) if indexes == (2..3)));
}

#[test]
fn a_corrupt_chunk_fails_alone_and_is_retried_after_a_backoff() {
    let mut model = Model::new(100, 1, 20);
    model.consume(0..1, 3, 3);
    let download = std::iter::from_fn(|| model.cache.next_download()).last().expect("read-ahead is queued");
    let DownloadSpan::Chunks(_, indexes) = &download.span else { panic!("the index is cached") };
    let (bad, mut pieces) = (indexes.start as i64, model.pieces(&download));
    pieces[0] = None;
    model.cache.complete(model.now, &download, pieces);
    assert_eq!([model.lookup(0, bad), model.lookup(0, bad + 1)], ["failed", "here"]);
    model.now = model.now.after(RETRY);
    assert_eq!(model.lookup(0, bad), "coming");
    model.round_trip();
    assert_eq!(model.lookup(0, bad), "here");
}
