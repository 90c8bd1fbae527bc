//! Creation, lookup and eviction of fetch sessions.

use std::sync::Arc;

use model::{ErrorCode, Millis};
use wire::messages::{StrBytes, WireUuid};

use super::{FetchSessionCache, SessionFields, SessionLookup, SessionPartitions, next_epoch};
use crate::requests::fetch::cached_partition::{CachedPartition, RequestedTopic};

const MINUTE: u64 = 60_000;

fn fetched(index: i32) -> CachedPartition {
    let topic = Arc::new(RequestedTopic { name: StrBytes::from_static_str("t"), id: WireUuid::nil() });
    CachedPartition::missing(topic, index)
}

fn partitions(size: i32) -> SessionPartitions {
    SessionPartitions::new((0..size).map(fetched).collect(), Millis::new(0))
}

fn open(sessions: &FetchSessionCache, at: u64, id: i32, epoch: i32) -> Result<SessionLookup, ErrorCode> {
    sessions.open(Millis::new(at), SessionFields { id, epoch, uses_ids: false })
}

/// Uses a session once, like a completed request.
fn touch(sessions: &FetchSessionCache, at: u64, id: i32, epoch: i32) -> Result<(), ErrorCode> {
    match open(sessions, at, id, epoch)? {
        SessionLookup::Incremental(ticket, partitions) => assert!(sessions.put_back(ticket, partitions)),
        _ => panic!("epoch {epoch} is not incremental"),
    }
    Ok(())
}

/// Creates sessions in order, each given as `f` or `c` (follower or client), its size and the minute. The
/// outcome has the index of each surviving session, `x` if it was evicted, and `-` if it was not opened.
fn check(capacity: usize, created: &[(char, i32, u64)], expected: &str) {
    let sessions = FetchSessionCache::new(capacity, 1);
    let ids: Vec<i32> = created
        .iter()
        .map(|&(kind, size, at)| {
            let now = Millis::new(at * MINUTE);
            // Keep the existing sessions active.
            let existing: Vec<(i32, i32)> =
                sessions.lock().sessions.iter().map(|(id, session)| (*id, session.epoch)).collect();
            existing.iter().for_each(|&(id, epoch)| touch(&sessions, at * MINUTE, id, epoch).expect("alive"));
            sessions.create(now, kind == 'f', false, partitions(size))
        })
        .collect();
    let state = sessions.lock();
    let actual = ids.iter().enumerate().map(|(index, id)| match id {
        0 => "-".to_owned(),
        id if state.sessions.contains_key(id) => index.to_string(),
        _ => "x".to_owned(),
    });
    assert_eq!(actual.collect::<Vec<_>>().join(" "), expected);
}

#[test]
fn a_young_session_is_evicted_only_if_a_follower_replaces_a_client() {
    check(2, &[('c', 5, 0), ('c', 5, 0), ('c', 9, 1)], "0 1 -");
    check(2, &[('c', 4, 0), ('c', 5, 0), ('f', 1, 1)], "x 1 2");
    check(2, &[('f', 5, 0), ('f', 5, 0), ('f', 9, 1)], "0 1 -");
    check(2, &[('f', 5, 0), ('c', 5, 0), ('f', 1, 1)], "0 x 2");
}

#[test]
fn an_old_session_is_evicted_by_a_larger_one_of_its_kind() {
    check(2, &[('c', 5, 0), ('c', 3, 0), ('c', 4, 3)], "0 x 2");
    check(2, &[('c', 5, 0), ('c', 3, 0), ('c', 3, 3)], "0 1 -");
    check(2, &[('c', 5, 0), ('c', 3, 0), ('c', 2, 3)], "0 1 -");
    check(1, &[('f', 5, 0), ('c', 99, 3)], "0 -");
    check(0, &[('f', 5, 0)], "-");
}

#[test]
fn an_idle_session_is_evicted_by_any_other() {
    let sessions = FetchSessionCache::new(1, 1);
    let first = sessions.create(Millis::new(0), true, false, partitions(100));
    assert_eq!(sessions.create(Millis::new(2 * MINUTE), false, false, partitions(1)), 0);
    assert!(sessions.create(Millis::new(2 * MINUTE + 1), false, false, partitions(1)) > 0);
    assert_eq!(touch(&sessions, 2 * MINUTE + 2, first, 1), Err(ErrorCode::FetchSessionIdNotFound));
}

#[test]
fn a_request_needs_an_existing_session_and_its_next_epoch() {
    let sessions = FetchSessionCache::new(9, 1);
    let id = sessions.create(Millis::new(0), false, false, partitions(2));
    assert_eq!(touch(&sessions, 0, id + 1, 1), Err(ErrorCode::FetchSessionIdNotFound));
    assert_eq!(touch(&sessions, 0, id, 2), Err(ErrorCode::InvalidFetchSessionEpoch));
    assert_eq!(touch(&sessions, 0, id, 1), Ok(()));
    assert_eq!(touch(&sessions, 0, id, 1), Err(ErrorCode::InvalidFetchSessionEpoch));
    let fields = SessionFields { id, epoch: 2, uses_ids: true };
    let opened = sessions.open(Millis::new(0), fields).err();
    assert_eq!(opened, Some(ErrorCode::FetchSessionTopicIdError));
    assert_eq!(touch(&sessions, 0, id, 2), Ok(()));
    assert!(matches!(open(&sessions, 0, id, 0), Ok(SessionLookup::Full)), "it closes the old one");
    assert_eq!(touch(&sessions, 0, id, 3), Err(ErrorCode::FetchSessionIdNotFound));
}

#[test]
fn an_abandoned_request_closes_its_session() {
    let sessions = FetchSessionCache::new(9, 1);
    let id = sessions.create(Millis::new(0), false, false, partitions(2));
    drop(open(&sessions, 0, id, 1));
    assert_eq!(touch(&sessions, 0, id, 2), Err(ErrorCode::FetchSessionIdNotFound));
}

#[test]
fn the_index_stays_consistent_when_partitions_are_added_and_removed() {
    let mut partitions = partitions(4);
    partitions.remove(&fetched(1).key());
    partitions.remove(&fetched(9).key());
    partitions.put(fetched(7));
    partitions.put(fetched(3));
    let indexes: Vec<i32> = partitions.entries.iter().map(|fetched| fetched.index).collect();
    assert_eq!(indexes, [0, 3, 2, 7]);
    for (index, fetched) in partitions.entries.iter().enumerate() {
        assert_eq!(partitions.indexes.get(&fetched.key()), Some(&index));
    }
    assert_eq!(partitions.indexes.len(), 4);
}

#[test]
fn the_epoch_wraps_to_one() {
    assert_eq!((next_epoch(0), next_epoch(7), next_epoch(i32::MAX)), (1, 8, 1));
}
