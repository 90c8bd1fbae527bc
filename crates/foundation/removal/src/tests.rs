//! Tests of the decisions, in both directions: doubtful removals are not erased, and ordinary ones are.

use std::time::Duration;

use model::MetadataStatus::{Current, Stale, Unconfirmed};
use model::{AgreedTime, LeaderEpoch, Offset, Timestamp, TrashCause};

use crate::*;

const NOW: i64 = 1_700_000_000_000;
const HOUR: i64 = 3_600_000;
const AGE: Duration = Duration::from_secs(3_600);
const LIMIT: ArrivalLimit = ArrivalLimit { age: AGE, lag: None, changed_at: None };
const SOUND: Evidence = Evidence { time: AgreedTime::exact(ago(0)), metadata: Current, trash_retention: AGE };
const BEHIND: Evidence = Evidence { time: AgreedTime { confirmed: ago(9 * HOUR), ..SOUND.time }, ..SOUND };
const ISOLATED: Evidence = Evidence { metadata: Unconfirmed, ..SOUND };
const STALE: Evidence = Evidence { metadata: Stale, ..SOUND };

const fn ago(millis: i64) -> Timestamp {
    Timestamp::new(NOW - millis)
}

fn times(newest: Timestamp) -> RecordTimes {
    RecordTimes { newest, arrived: None, most_delayed: None, written: None, is_undated: false }
}

fn aged(millis: i64) -> Records {
    Records {
        times: times(ago(millis)),
        created: None,
        has_append_time: None,
        offset: Offset::ZERO,
        epoch: None,
        bytes: 1_000,
        bytes_after: 5_000,
    }
}

/// Returns records with timestamps of the given age, the last of which has `arrived`.
fn arrived_at(arrived: Option<Timestamp>, millis: i64) -> Records {
    Records { times: RecordTimes { arrived, ..times(ago(millis)) }, ..aged(millis) }
}

fn appended(timestamp: Timestamp) -> Appended {
    Appended { newest: Some(timestamp), oldest: timestamp }
}

/// Returns the arrival of a batch that is late under any limit.
fn arrival(offset: Offset, time: Timestamp) -> Arrival {
    Arrival { offset, time, oldest: Timestamp::new(0) }
}

fn retention(age_ms: Option<i64>, bytes: Option<u64>) -> Retention {
    let age = age_ms.map(|it| Duration::from_millis(it.unsigned_abs()));
    Retention { limits: RetentionLimits { age, bytes }, ..Retention::default() }
}

/// Checks the decisions with sound evidence, with a clock that is behind, without a controller, and with stale metadata.
#[track_caller]
fn check(proposal: Proposal<'_>, expected: &str) {
    let decisions = [SOUND, BEHIND, ISOLATED, STALE].map(|evidence| match decide(proposal, &evidence) {
        Decision::Erase(_) => "erase",
        Decision::Trash(reason) => reason.cause.name(),
        Decision::Wait(_) => "wait",
    });
    let is_uniform = decisions.iter().all(|it| *it == decisions[0]);
    assert_eq!(decisions[..if is_uniform { 1 } else { 4 }].join(" "), expected, "{proposal:?}");
}

#[test]
fn retention_erases_only_by_confirmed_time_and_current_metadata() {
    let (by_age, by_size) = (&retention(Some(HOUR), None), &retention(None, Some(5_000)));
    check(Proposal::Retention { records: aged(HOUR), retention: by_age }, "wait");
    let records = aged(HOUR + 1);
    check(Proposal::Retention { records, retention: by_age }, "erase clock-in-doubt unconfirmed wait");
    check(Proposal::Retention { records, retention: by_size }, "erase erase unconfirmed wait");
    check(
        Proposal::RemoteRetention { records, retention: by_age },
        "expired clock-in-doubt unconfirmed wait",
    );
}

#[test]
fn uncounted_bytes_delay_only_the_size_limit() {
    for (age_ms, uncounted_bytes, expected) in [
        (HOUR, 0, "erase erase unconfirmed wait"),
        (HOUR, 1, "wait"),
        (HOUR + 1, 1, "erase clock-in-doubt unconfirmed wait"),
    ] {
        let retention = &Retention { uncounted_bytes, ..retention(Some(HOUR), Some(5_000)) };
        check(Proposal::Retention { records: aged(age_ms), retention }, expected);
    }
}

#[test]
fn local_records_of_a_tiered_log_stay_restorable() {
    for (leaves_gap, uploads_promptly, expected) in [
        (true, false, "expired clock-in-doubt unconfirmed wait"),
        (true, true, "expired wait wait wait"),
        (false, true, "erase wait wait wait"),
    ] {
        let retention = &Retention { leaves_gap, uploads_promptly, ..retention(Some(HOUR), None) };
        check(Proposal::Retention { records: aged(2 * HOUR), retention }, expected);
    }
}

#[test]
fn an_unconfirmed_entry_names_its_limits() {
    let proposal = Proposal::Retention { records: aged(2 * HOUR), retention: &retention(Some(HOUR), None) };
    let reason = Reason::new(TrashCause::Unconfirmed, "exceeded without a controller")
        .with_limits(retention(Some(HOUR), None).limits);
    assert_eq!(decide(proposal, &ISOLATED), Decision::Trash(reason));
}

#[test]
fn a_changed_limit_erases_only_what_the_earlier_one_did() {
    let change = Some((retention(Some(HOUR), None).limits, Reason::new(TrashCause::RetentionChanged, "")));
    let retention = &Retention { change, ..retention(Some(7), None) };
    let changed = "retention-changed clock-in-doubt retention-changed wait";
    check(Proposal::Retention { records: aged(8), retention }, changed);
    check(Proposal::Retention { records: aged(99 * HOUR), retention }, "erase erase unconfirmed wait");
}

#[test]
fn a_change_of_the_files_does_not_hide_a_clock_in_doubt() {
    let change = Some((retention(Some(HOUR), None).limits, Reason::new(TrashCause::NodeConfigChanged, "")));
    let retention = &Retention { change, ..retention(Some(7), None) };
    check(
        Proposal::Retention { records: aged(8), retention },
        "node-config-changed clock-in-doubt node-config-changed wait",
    );
}

#[test]
fn retention_erases_only_the_records_that_were_written_after_a_restore() {
    let restored = "retention-changed retention-changed retention-changed wait";
    for limits in [retention(Some(HOUR), None), retention(None, Some(5_000))] {
        let retention =
            &Retention { protections: vec![Protection::of_restore(LeaderEpoch::new(3))], ..limits };
        for (epoch, expected) in
            [(None, restored), (Some(2), restored), (Some(3), "erase erase unconfirmed wait")]
        {
            let records = Records { epoch: epoch.map(LeaderEpoch::new), ..aged(99 * HOUR) };
            check(Proposal::Retention { records, retention }, expected);
        }
    }
}

#[test]
fn a_past_change_protects_only_what_its_limits_kept() {
    let limits = retention(Some(50 * HOUR), None).limits;
    let protections =
        vec![Protection { limits, is_reported: true, ..Protection::of_restore(LeaderEpoch::new(3)) }];
    let retention = &Retention { protections, ..retention(Some(HOUR), None) };
    let changed = "node-config-changed node-config-changed node-config-changed wait";
    check(Proposal::Retention { records: aged(20 * HOUR), retention }, changed);
    check(Proposal::Retention { records: aged(99 * HOUR), retention }, "erase erase unconfirmed wait");
}

#[test]
fn records_that_expire_on_arrival_are_not_erased() {
    let late = arrived_at(Some(ago(0)), 99 * HOUR);
    let trashed = "expired-on-arrival expired-on-arrival expired-on-arrival wait";
    let erased = "erase erase unconfirmed wait";
    for (records, retention, expected) in [
        (aged(8), retention(Some(7), None), trashed),
        (aged(0), retention(Some(HOUR), Some(100)), trashed),
        (aged(NOW - NOW / 1_000), retention(Some(HOUR), None), trashed),
        (late, retention(Some(HOUR), None), trashed),
        (late, retention(Some(95 * HOUR), None), "expired-on-arrival wait expired-on-arrival wait"),
        (late, retention(Some(HOUR), Some(5_000)), erased),
        (arrived_at(Some(ago(99 * HOUR - HOUR / 2)), 99 * HOUR), retention(Some(HOUR), None), erased),
    ] {
        check(Proposal::Retention { records, retention: &retention }, expected);
    }
}

#[test]
fn few_arrivals_cover_all_late_records_and_no_others() {
    for (lag, count_max) in [(0, 0), (60_000, 0), (HOUR / 2, 20), (HOUR, 20), (99 * HOUR, 20)] {
        let mut arrivals = Arrivals::default();
        for second in 0..3_600 {
            let (offset, now, newest) =
                (Offset::new(second), ago(-second * 1_000), ago(lag - second * 1_000));
            if let Some(now) = arrivals.needed(appended(newest), AgreedTime::exact(now), LIMIT) {
                arrivals.push(arrival(offset, now), AGE);
            }
            let records = RecordTimes { arrived: arrivals.before(offset.next()), ..times(newest) };
            assert_eq!(records.are_late(AGE), lag >= HOUR);
            assert_eq!(records.arrived_within(AGE, ago(-HOUR - second * 1_000), AGE), count_max > 0);
        }
        assert!(arrivals.all().len() <= count_max, "{lag}");
    }
}

#[test]
fn the_start_of_a_long_backfill_keeps_its_arrival() {
    let mut arrivals = Arrivals::default();
    (0..1_000).for_each(|hour| arrivals.push(arrival(Offset::new(hour), ago(-hour * HOUR)), AGE));
    assert_eq!(arrivals.before(Offset::new(500)), Some(ago(0)));
    assert_eq!(arrivals.before(Offset::new(1_000)), Some(ago(-999 * HOUR)));
}

#[test]
fn compaction_uses_the_trash_for_records_that_had_used_up_their_lag_on_arrival() {
    const SECONDS: i64 = NOW - 1_700_000_000;
    const DAY: Duration = Duration::from_secs(86_400);
    for (newest, arrived, written, arrival_age, is_type_in_doubt, expected) in [
        (2 * HOUR, Some(0), 0, AGE, false, Some(Some(DetailFlag::Late))),
        (SECONDS, None, 0, AGE, false, Some(Some(DetailFlag::Seconds))),
        // Slightly late records, by either timestamp type.
        (HOUR + 1, Some(HOUR / 2), HOUR / 2, AGE, false, None),
        (HOUR + 1, Some(HOUR / 2), HOUR / 2, AGE, true, Some(None)),
        // The lag has passed since their arrival.
        (9 * HOUR, Some(2 * HOUR), 2 * HOUR, AGE, true, None),
        (SECONDS, None, 2 * HOUR, AGE, false, None),
        // A copy of old records.
        (9 * HOUR, Some(2 * HOUR), 0, AGE, false, None),
        (9 * HOUR, None, 0, AGE, false, None),
        (HOUR + 1, Some(HOUR + 2), 0, DAY, false, None),
    ] {
        let segment =
            RecordTimes { arrived: arrived.map(ago), written: Some(ago(written)), ..times(ago(newest)) };
        let limit = ArrivalLimit { age: arrival_age, lag: Some(AGE), ..LIMIT };
        let lag = CompactionLag { limit, is_type_in_doubt, segments: vec![segment] };
        let flag = |change| {
            let disposal = decide(Proposal::Compaction { change, lag: Some(&lag) }, &SOUND).without_waiting();
            disposal.reason().map(|it| it.detail.flag)
        };
        assert_eq!(flag(None), expected, "{lag:?}");
        let command = Reason::new(TrashCause::CompactionChanged, "");
        assert_eq!(flag(Some(&command)), Some(expected.flatten()), "{lag:?}");
    }
}

#[test]
fn the_arrivals_of_a_long_retention_show_the_records_that_have_used_up_a_short_lag() {
    let limit = ArrivalLimit { age: 1_000 * AGE, lag: Some(AGE), changed_at: None };
    for (delay, is_late, count) in [(HOUR / 2, false, 1), (2 * HOUR, true, 9), (99 * HOUR, true, 1)] {
        let mut arrivals = Arrivals::default();
        arrivals.push(Arrival { offset: Offset::ZERO, time: ago(HOUR / 2), oldest: ago(HOUR) }, AGE);
        for minute in 1..600 {
            let (offset, now) = (Offset::new(minute), ago(-minute * 60_000));
            let newest = Timestamp::new(now.get() - delay);
            if let Some(now) = arrivals.needed(appended(newest), AgreedTime::exact(now), limit) {
                arrivals.push(Arrival { offset, time: now, oldest: newest }, AGE);
            }
            let segment = RecordTimes::new(&arrivals, offset..offset.next(), newest, Some(now));
            assert_eq!(segment.are_compacted_early(AGE, now, limit.age), is_late, "{delay} {minute}");
        }
        assert!(arrivals.all().len() <= count + 1, "{delay}");
    }
}

#[test]
fn an_earlier_timestamp_in_their_segment_does_not_hide_records_that_expire_on_arrival() {
    const NONE: i64 = NOW + 1;
    // The ages of the segment's largest timestamp and of each later batch, the segment's base offset, and the result.
    for (newest, batches, base, is_late) in [
        (HOUR / 2, &[9 * HOUR][..], 0, true),
        (HOUR / 2, &[NONE], 0, true),
        (HOUR / 2, &[HOUR / 2, 9 * HOUR, HOUR / 2, 9 * HOUR], 0, true),
        (HOUR / 2, &[HOUR / 2], 0, false),
        (HOUR / 11, &[9 * HOUR], 0, false),
        // A later segment of a backfill.
        (HOUR / 2, &[9 * HOUR, HOUR / 2, 9 * HOUR], 1, true),
    ] {
        let mut arrivals = Arrivals::default();
        for (offset, age) in (0..).map(Offset::new).zip(batches) {
            let appended = Appended { oldest: ago(*age), ..appended(ago(newest)) };
            if let Some(time) = arrivals.needed(appended, SOUND.time, LIMIT) {
                arrivals.push(Arrival { offset, time, oldest: appended.oldest }, AGE);
            }
        }
        assert!(arrivals.all().len() <= 2);
        let offsets = Offset::new(base)..Offset::new(9);
        let records = RecordTimes::new(&arrivals, offsets, ago(newest), None);
        assert_eq!(records.are_late(AGE), is_late, "{newest} {batches:?}");
    }
}

#[test]
fn records_that_have_used_up_a_short_lag_get_an_arrival_under_a_long_retention() {
    let limit = ArrivalLimit { lag: Some(Duration::from_secs(50)), ..LIMIT };
    for (limit, delay, expected) in
        [(limit, 52_000, Some(ago(0))), (limit, 4_000, None), (LIMIT, 52_000, None)]
    {
        assert_eq!(Arrivals::default().needed(appended(ago(delay)), SOUND.time, limit), expected);
    }
}

#[test]
fn late_records_get_an_arrival_although_their_segment_has_a_current_one() {
    let appended = Appended { newest: Some(ago(0)), oldest: ago(9 * HOUR) };
    assert_eq!(Arrivals::default().needed(appended, SOUND.time, LIMIT), Some(ago(0)));
}

#[test]
fn the_arrivals_for_a_short_lag_do_not_displace_that_of_a_backfill() {
    let mut arrivals = Arrivals::default();
    let delayed =
        |offset, time| Arrival { offset: Offset::new(offset), time: ago(time), oldest: ago(time + 9_000) };
    let backfill = arrival(Offset::new(1), ago(HOUR / 2));
    for it in [delayed(0, HOUR / 2 + 1), backfill] {
        arrivals.push(it, AGE);
    }
    (1..1_800).for_each(|second| arrivals.push(delayed(1 + second, HOUR / 2 - second * 1_000), AGE));
    let all = arrivals.all();
    assert_eq!((all.len(), all[1]), (64, backfill));
    assert!(all.windows(2).all(|it| it[1].time.get() - it[0].time.get() <= HOUR / 20));
    assert_eq!(all[63].offset.get() - all[43].offset.get(), 20);
}

#[test]
fn a_segment_with_only_some_late_records_gives_way_before_a_deleted_topic() {
    let retention = &retention(Some(HOUR), None);
    for (arrived, rank) in [(HOUR / 2, EvictionRank::Expired), (0, EvictionRank::Requested)] {
        let most_delayed = Some(arrival(Offset::ZERO, ago(arrived)));
        let records = Records {
            times: RecordTimes { arrived: Some(ago(arrived)), most_delayed, ..times(ago(HOUR + 1)) },
            ..aged(0)
        };
        let disposal = decide(Proposal::Retention { records, retention }, &SOUND).without_waiting();
        let reason = disposal.reason().expect("they go to the trash");
        let evidence = EvictionEvidence { reason, removed: ago(0), is_reported: true, time: SOUND.time };
        assert_eq!(
            (reason.cause, evidence.order(TrashedRecords::default()).0),
            (TrashCause::ExpiredOnArrival, rank)
        );
    }
}

#[test]
fn a_later_arrival_does_not_hide_the_late_records_of_its_segment() {
    let mut arrivals = Arrivals::default();
    arrivals.push(arrival(Offset::new(1), ago(HOUR / 10)), AGE);
    arrivals.push(Arrival { offset: Offset::new(2), time: ago(0), oldest: ago(HOUR / 2) }, AGE);
    assert_eq!(
        arrivals.most_delayed(Offset::ZERO..Offset::new(3), ago(1)).map(|it| it.offset.get()),
        Some(2)
    );
    assert!(RecordTimes::new(&arrivals, Offset::ZERO..Offset::new(3), ago(HOUR / 2), None).are_late(AGE));
}

#[test]
fn records_without_timestamps_get_an_arrival_once_their_segment_shortens_their_lag() {
    let limit = ArrivalLimit { age: 1_000 * AGE, lag: Some(AGE), changed_at: None };
    let mut arrivals = Arrivals::default();
    arrivals.push(arrival(Offset::ZERO, ago(HOUR / 2)), AGE);
    let none = Timestamp::new(-1);
    let appended = Appended { newest: Some(ago(HOUR / 2)), oldest: none };
    assert_eq!(arrivals.needed(appended, SOUND.time, limit), Some(ago(0)));
}

#[test]
fn an_arrival_in_the_future_does_not_date_later_records_without_timestamps() {
    let none = Appended { newest: None, oldest: Timestamp::new(-1) };
    for (last, expected) in [(-9 * HOUR, Some(ago(0))), (-1_000, None)] {
        let mut arrivals = Arrivals::default();
        arrivals.push(arrival(Offset::ZERO, ago(last)), AGE);
        assert_eq!(arrivals.needed(none, SOUND.time, LIMIT), expected);
    }
}

#[test]
fn an_arrival_before_the_time_is_confirmed_is_not_dated_by_its_records() {
    let time = AgreedTime { stamp: ago(0), ..AgreedTime::exact(Timestamp::new(0)) };
    assert_eq!(Arrivals::default().needed(appended(ago(9 * HOUR)), time, LIMIT), Some(ago(0)));
}

#[test]
fn a_command_explains_only_the_late_records_that_preceded_it() {
    let change = Some((RetentionLimits::default(), Reason::new(TrashCause::RetentionChanged, "")));
    let retention = &Retention { change, changed_at: Some(ago(HOUR / 2)), ..retention(Some(HOUR), None) };
    let limit = ArrivalLimit { changed_at: retention.changed_at, ..LIMIT };
    let mut arrivals = Arrivals::default();
    // All are within the resolution of the arrivals.
    for (offset, before_change, count, expected) in
        [(0, 9, 1, None), (1, 0, 2, Some(DetailFlag::Late)), (2, -9, 2, Some(DetailFlag::Late))]
    {
        let (offset, time) = (Offset::new(offset), AgreedTime::exact(ago(HOUR / 2 + before_change)));
        if let Some(now) = arrivals.needed(appended(ago(5 * HOUR)), time, limit) {
            arrivals.push(arrival(offset, now), AGE);
        }
        let records = arrived_at(arrivals.before(offset.next()), 5 * HOUR);
        let disposal = decide(Proposal::Retention { records, retention }, &SOUND).without_waiting();
        let reason = disposal.reason().expect("they go to the trash");
        assert_eq!((reason.detail.flag, arrivals.all().len()), (expected, count));
        assert!(reason.is_shared_by_logs());
    }
}

#[test]
fn records_that_were_only_compacted_early_give_way_before_a_deleted_topic() {
    let command = Reason::new(TrashCause::CompactionChanged, "");
    let file = command.clone().with_flag(DetailFlag::ConfigFile);
    for (newest, change, flag, rank) in [
        (ago(9 * HOUR), None, DetailFlag::Late, EvictionRank::Expired),
        (ago(9 * HOUR), Some(&command), DetailFlag::Late, EvictionRank::Requested),
        (Timestamp::new(1_700_000_000), None, DetailFlag::Seconds, EvictionRank::Requested),
        (ago(9 * HOUR), Some(&file), DetailFlag::ConfigFile, EvictionRank::Reported),
    ] {
        let segments = vec![RecordTimes { arrived: Some(ago(0)), written: Some(ago(0)), ..times(newest) }];
        let lag = CompactionLag {
            limit: ArrivalLimit { lag: Some(AGE), ..LIMIT },
            is_type_in_doubt: false,
            segments,
        };
        let disposal = decide(Proposal::Compaction { change, lag: Some(&lag) }, &SOUND).without_waiting();
        let reason = disposal.reason().expect("they go to the trash").clone();
        let evidence =
            EvictionEvidence { reason: &reason, removed: ago(0), is_reported: true, time: SOUND.time };
        assert_eq!((reason.detail.flag, evidence.order(TrashedRecords::default()).0), (Some(flag), rank));
    }
}

#[test]
fn timestamps_in_doubt_erase_nothing_before_the_retention_has_passed_since_the_arrival() {
    let doubted = |bytes| Retention {
        early_expiry: Some(TrashCause::NodeConfigChanged),
        ..retention(Some(100 * HOUR), bytes)
    };
    let arrived = |hours| arrived_at(Some(ago(hours * HOUR)), 104 * HOUR);
    let outcome = |records, retention: &Retention| {
        let disposal = decide(Proposal::Retention { records, retention }, &SOUND).disposal();
        disposal.expect("they have expired").reason().map(|it| it.cause)
    };
    assert_eq!(outcome(arrived(50), &doubted(None)), Some(TrashCause::NodeConfigChanged));
    assert_eq!(outcome(arrived(103), &doubted(None)), Some(TrashCause::NodeConfigChanged));
    assert_eq!(outcome(arrived(104), &doubted(None)), Some(TrashCause::Unconfirmed));
    assert_eq!(outcome(arrived(106), &doubted(None)), None);
    assert_eq!(outcome(aged(104 * HOUR), &doubted(None)), None);
    assert_eq!(outcome(arrived(50), &doubted(Some(5_000))), None);
    assert_eq!(outcome(arrived(50), &retention(Some(100 * HOUR), None)), None);

    let stamping = Retention { expects_append_time: true, ..doubted(None) };
    let stamped = |records, it| Records { has_append_time: Some(it), ..records };
    assert_eq!(outcome(stamped(arrived(50), true), &stamping), None, "a follower has fetched them late");
    assert_eq!(outcome(stamped(arrived(50), false), &stamping), Some(TrashCause::NodeConfigChanged));
    assert_eq!(outcome(stamped(aged(104 * HOUR), false), &stamping), Some(TrashCause::Unconfirmed));
    assert_eq!(outcome(stamped(aged(104 * HOUR), false), &doubted(None)), None);

    let written = |aged_ms, written_ms| Records {
        times: RecordTimes { written: Some(ago(written_ms)), ..times(ago(aged_ms)) },
        ..aged(0)
    };
    assert_eq!(outcome(written(104 * HOUR, 50 * HOUR), &doubted(None)), Some(TrashCause::NodeConfigChanged));
    assert_eq!(outcome(written(104 * HOUR, 101 * HOUR), &doubted(None)), None);
    assert_eq!(outcome(written(100 * HOUR + 1, 100 * HOUR - 900), &doubted(None)), None, "a usual delay");
    assert_eq!(outcome(written(104 * HOUR, 50 * HOUR), &retention(Some(100 * HOUR), None)), None);
}

#[test]
fn the_time_of_a_file_alone_erases_no_records() {
    let undated = Records { times: times(ago(2 * HOUR)).undated(true), ..aged(0) };
    let changed = Some((RetentionLimits::default(), Reason::new(TrashCause::RetentionChanged, "")));
    for (retention, expected) in [
        (retention(Some(HOUR), None), Some(TrashCause::Unconfirmed)),
        (Retention { change: changed, ..retention(Some(HOUR), None) }, Some(TrashCause::RetentionChanged)),
        (retention(Some(HOUR), Some(5_000)), None),
    ] {
        let decision = decide(Proposal::Retention { records: undated, retention: &retention }, &SOUND);
        let disposal = decision.disposal().expect("they are due");
        let found = disposal.reason().map(|it| (it.cause, it.detail.flag));
        assert_eq!(found, expected.map(|cause| (cause, Some(DetailFlag::FileTime))));
    }
    for lag in [Some(AGE), None] {
        let (limit, segments) = (ArrivalLimit { lag, ..LIMIT }, vec![undated.times]);
        let rules = CompactionLag { limit, is_type_in_doubt: false, segments };
        let decision = decide(Proposal::Compaction { change: None, lag: Some(&rules) }, &SOUND);
        assert_eq!(decision.permit().is_some(), lag.is_none());
    }
}

#[test]
fn an_arrival_in_the_future_does_not_apply_to_later_records() {
    let mut arrivals = Arrivals::default();
    arrivals.push(arrival(Offset::ZERO, ago(-99 * HOUR)), AGE);
    assert_eq!(arrivals.needed(appended(ago(0)), SOUND.time, LIMIT), Some(ago(0)));
    arrivals.push(arrival(Offset::new(5), ago(0)), AGE);
    assert_eq!(arrivals.before(Offset::new(6)), Some(ago(0)));
    for time in [SOUND.time, BEHIND.time] {
        assert_eq!(arrivals.needed(appended(ago(0)), time, LIMIT), None);
    }
}

#[test]
fn a_broker_notes_the_arrival_of_records_that_share_its_lagging_clock() {
    let arrived = Arrivals::default().needed(appended(BEHIND.time.confirmed), BEHIND.time, LIMIT);
    assert_eq!(arrived, Some(ago(8 * HOUR)));
    let (records, retention) = (arrived_at(arrived, 9 * HOUR), &retention(Some(HOUR), None));
    let disposal = decide(Proposal::Retention { records, retention }, &SOUND).disposal().expect("expired");
    assert_eq!(disposal.reason().map(|it| it.cause), Some(TrashCause::ExpiredOnArrival));
}

#[test]
fn records_that_arrive_while_a_clock_is_ahead_stay_for_their_retention() {
    let ahead = ago(-99 * HOUR);
    let evidence =
        Evidence { time: AgreedTime { confirmed: ago(0), presumed: ahead, stamp: ahead }, ..SOUND };
    let cause = |arrived_ms: i64, age_ms: i64| {
        let (arrived, created) = (Some(ago(age_ms - HOUR)), Some(ago(arrived_ms - 99 * HOUR)));
        let (records, retention) =
            (Records { created, ..arrived_at(arrived, age_ms) }, &retention(Some(HOUR), None));
        let disposal = decide(Proposal::Retention { records, retention }, &evidence).disposal();
        disposal.ok().and_then(|it| Some(it.reason()?.cause))
    };
    assert_eq!(cause(HOUR / 2, HOUR / 2), None);
    assert_eq!(cause(2 * HOUR, 2 * HOUR), Some(TrashCause::ClockInDoubt));
    assert_eq!(cause(0, 2 * HOUR), Some(TrashCause::ExpiredOnArrival));
}

#[test]
fn records_that_arrive_while_a_clock_is_ahead_stay_in_remote_segments_and_after_a_restart() {
    let ahead = ago(-99 * HOUR);
    let evidence =
        Evidence { time: AgreedTime { confirmed: ago(0), presumed: ahead, stamp: ahead }, ..SOUND };
    let retention = &retention(Some(HOUR), None);
    let cause =
        |proposal| decide(proposal, &evidence).disposal().ok().and_then(|it| Some(it.reason()?.cause));
    for (records, expected) in [
        (arrived_at(Some(ago(-HOUR / 2)), HOUR / 2), None),
        (aged(HOUR / 2), Some(TrashCause::ClockInDoubt)),
        // The confirmed time would keep these for 50 periods.
        (arrived_at(Some(ago(-51 * HOUR)), -50 * HOUR), Some(TrashCause::ClockInDoubt)),
    ] {
        assert_eq!(cause(Proposal::Retention { records, retention }), expected);
        assert_eq!(cause(Proposal::RemoteRetention { records, retention }), expected);
    }
}

#[test]
fn records_can_wait_until_they_are_old_by_the_clock_that_stamped_them() {
    let ahead = ago(-99 * HOUR);
    let evidence =
        Evidence { time: AgreedTime { confirmed: ago(0), presumed: ahead, stamp: ahead }, ..SOUND };
    let stays = |records, lead_hours, bytes| {
        let retention = &Retention { clock_wait: Some(AGE * lead_hours), ..retention(Some(HOUR), bytes) };
        decide(Proposal::Retention { records, retention }, &evidence).disposal().is_err()
    };
    assert!(stays(aged(HOUR / 2), 0, None) && !stays(aged(2 * HOUR), 0, None));
    assert!(!stays(aged(HOUR / 2), 0, Some(5_000)));
    // Once the jump has lasted for the retention, only the timestamps of a correct clock can be recent.
    assert!(!stays(aged(2 * HOUR - 99 * HOUR), 99, None));
    assert!(stays(arrived_at(Some(ago(-HOUR / 2)), HOUR / 2), 99, None));
}

#[test]
fn a_clock_that_was_set_back_does_not_date_records_without_timestamps() {
    let time = AgreedTime { stamp: ago(0), ..AgreedTime::exact(ago(9 * HOUR)) };
    assert_eq!(
        Arrivals::default().needed(Appended { newest: None, ..appended(Timestamp::new(-1)) }, time, LIMIT),
        Some(ago(0))
    );
}

#[test]
fn a_follower_erases_only_what_its_own_evaluation_explains() {
    let rules = |age, bytes| FollowerRules { retention: retention(age, bytes), ..FollowerRules::default() };
    let tiered = FollowerRules { local: retention(Some(HOUR), None).limits, ..rules(None, None) };
    let unlimited = FollowerRules { topic: "app-repartition", ..rules(None, None) };
    let expiring = FollowerRules { topic: "app-repartition", ..rules(Some(HOUR), None) };
    let uploaded = FollowerRules { remote_copy: RemoteCopy::Complete, ..tiered.clone() };
    for (records, rules, expected) in [
        (aged(HOUR - 50), rules(Some(HOUR), None), "erase clock-in-doubt unconfirmed unconfirmed"),
        (aged(HOUR - 60_000), rules(Some(HOUR), None), "followed-leader"),
        (aged(0), rules(None, Some(5_500)), "erase erase unconfirmed unconfirmed"),
        (Records { bytes: 1 << 30, ..aged(0) }, rules(None, Some(9_000)), "followed-leader"),
        (
            aged(HOUR),
            FollowerRules { remote_copy: RemoteCopy::Incomplete, ..tiered.clone() },
            "followed-leader",
        ),
        (aged(HOUR), FollowerRules { is_requested: true, ..tiered.clone() }, "followed-leader"),
        (aged(HOUR), tiered, "unconfirmed"),
        (
            aged(2 * HOUR),
            FollowerRules { is_requested: true, ..rules(Some(HOUR), None) },
            "erase followed-leader unconfirmed unconfirmed",
        ),
        (aged(HOUR), uploaded.clone(), "erase erase erase unconfirmed"),
        (
            aged(HOUR),
            FollowerRules { topic: "app-repartition", ..uploaded.clone() },
            "erase erase erase unconfirmed",
        ),
        (aged(0), uploaded, "followed-leader"),
        (aged(0), FollowerRules { is_requested: true, ..unlimited.clone() }, "erase"),
        (aged(0), unlimited, "unconfirmed"),
        (aged(0), FollowerRules { is_requested: true, ..expiring.clone() }, "erase"),
        (aged(0), expiring, "unconfirmed"),
    ] {
        check(Proposal::FollowedStart { records, rules: &rules }, expected);
    }
}

#[test]
fn a_follower_blames_a_retention_change_only_for_the_records_that_it_removes() {
    let change = Some((retention(None, None).limits, Reason::new(TrashCause::RetentionChanged, "")));
    let retention = Retention { change, ..retention(Some(HOUR), None) };
    for (age, is_requested, expected) in [
        (0, true, "followed-leader"),
        (0, false, "followed-leader"),
        (2 * HOUR, false, "retention-changed clock-in-doubt retention-changed unconfirmed"),
    ] {
        let rules = FollowerRules { retention: retention.clone(), is_requested, ..FollowerRules::default() };
        check(Proposal::FollowedStart { records: aged(age), rules: &rules }, expected);
    }
}

#[test]
fn a_follower_blames_no_config_file_for_the_records_that_a_command_has_deleted() {
    let change = Some((retention(None, None).limits, Reason::new(TrashCause::NodeConfigChanged, "")));
    let retention = Retention { change, ..retention(Some(HOUR), None) };
    let rules = &FollowerRules { retention, is_requested: true, ..FollowerRules::default() };
    let decision = decide(Proposal::FollowedStart { records: aged(2 * HOUR), rules }, &SOUND);
    assert_eq!(decision.without_waiting().reason().map(|it| it.cause), Some(TrashCause::FollowedLeader));
}

#[test]
fn only_an_uncommitted_tail_after_the_last_restarted_leader_is_erased() {
    let (start, epoch) = (Offset::new(5), LeaderEpoch::new(3));
    let tail = Truncation {
        start,
        epoch,
        high_watermark: start,
        restart_epoch: epoch,
        untracked_epoch: epoch,
        is_overlooked: false,
    };
    check(Proposal::Truncation(tail), "erase");
    check(Proposal::Truncation(Truncation { high_watermark: start.next(), ..tail }), "truncated");
    check(Proposal::Truncation(Truncation { restart_epoch: LeaderEpoch::new(4), ..tail }), "truncated");
    check(Proposal::Truncation(Truncation { untracked_epoch: LeaderEpoch::new(4), ..tail }), "replaced");
    check(Proposal::Truncation(Truncation { is_overlooked: true, ..tail }), "truncated");
}

#[test]
fn compaction_waits_without_a_controller_and_local_retention_continues() {
    let end = Offset::new(5);
    check(Proposal::Compaction { change: None, lag: None }, "erase erase wait wait");
    check(Proposal::Uploaded { end, verified_end: end, is_shared: true }, "erase erase erase wait");
    check(Proposal::Uploaded { end: end.next(), verified_end: end, is_shared: true }, "wait");
}

#[test]
fn an_entry_expires_by_confirmed_time_and_is_purged_at_any_time() {
    let entry = |age, is_held, last_purge| Proposal::Entry {
        time: ago(age),
        is_held,
        is_unexpired: false,
        purge_stamp: 7,
        last_purge,
    };
    check(entry(HOUR, false, Some(7)), "wait");
    check(entry(HOUR + 1, false, None), "erase wait wait wait");
    check(entry(HOUR + 1, true, None), "wait");
    check(entry(0, true, Some(8)), "erase erase erase wait");
}

#[test]
fn records_in_doubt_have_an_age_to_wait_for_although_their_topic_was_just_unlimited() {
    let change = (RetentionLimits::default(), Reason::new(TrashCause::RetentionChanged, ""));
    let limited = Retention { change: Some(change), ..retention(Some(HOUR), None) };
    let ahead = Evidence {
        time: AgreedTime { presumed: ago(-2 * HOUR), stamp: ago(-2 * HOUR), ..SOUND.time },
        ..SOUND
    };
    let Decision::Trash(reason) =
        decide(Proposal::Retention { records: aged(0), retention: &limited }, &ahead)
    else {
        panic!("the later clock has expired them")
    };
    assert_eq!((reason.cause, reason.kept_by), (TrashCause::ClockInDoubt, Some(limited.limits)));
}

#[test]
fn unexpired_records_leave_the_trash_only_if_they_are_purged_or_it_is_turned_off() {
    let entry = |last_purge| Proposal::Entry {
        time: ago(HOUR + 1),
        is_held: false,
        is_unexpired: true,
        purge_stamp: 7,
        last_purge,
    };
    check(entry(None), "wait");
    check(entry(Some(8)), "erase erase erase wait");
    let without_trash = Evidence { trash_retention: Duration::ZERO, ..SOUND };
    assert!(decide(entry(None), &without_trash).permit().is_some());
}

#[test]
fn details_of_release_0_4_are_decoded_and_flags_do_not_change_their_display() {
    for (stored, limits) in [
        ("", None),
        ("retention.ms=7, before: unlimited retention", Some(retention(Some(7), None).limits)),
        (
            "retention.ms=7 retention.bytes=9, before: retention.ms=8",
            Some(retention(Some(7), Some(9)).limits),
        ),
        ("min.compaction.lag.ms=0 delete.retention.ms=7, before: no compaction", None),
    ] {
        let mut detail = Detail::decode(stored);
        assert_eq!((detail.limits, detail.flag, detail.encode().as_str()), (limits, None, stored));
        for flag in DetailFlag::ALL {
            detail.flag = Some(flag);
            assert_eq!(Detail::decode(&detail.encode()), detail);
            assert_eq!(detail.to_string(), stored);
        }
    }
}

#[test]
fn every_cause_is_stored_under_a_name_of_release_0_4() {
    for cause in TrashCause::ALL {
        let (name, detail) = cause.to_stored("[a] b");
        assert!(name <= TrashCause::Obsolete);
        assert_eq!(name.advances_start(), cause.advances_start());
        assert_eq!(TrashCause::from_stored(name, &detail), (cause, "[a] b"));
    }
}
