//! Brokers whose files differ in the settings that delete records.

use std::path::Path;
use std::time::Duration;

use disk::{Disk, OpenMode};
use model::{LeaderEpoch, Offset, Timestamp};
use private_rpc::diagnosis::fault_kind;
use private_rpc::operations::DescribeNode;
use records::batch::{BatchBuilder, NewRecord};
use tokio::time::sleep;

use crate::restored_retention::write;
use crate::support::content::RecordWriter;
use crate::support::records::{
    batch, configure, create_on, delete_records, offset_at, produce, reassign, unconfigure, wait_for_isr,
};
use crate::support::transactions::read;
use crate::support::{Client, Cluster, formatted, run, trash};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const EARLIEST: i64 = -2;
const MINUTE: &str = "log.retention.minutes=1";
const UNLIMITED: &str = "log.retention.ms=-1";
const APPEND_TIME: &str = "log.message.timestamp.type=LogAppendTime";
const CLEANS: &str = "log.cleaner.backoff.ms=1000";
const BRIEF: &str = "log.trash.retention.ms=60000";

fn file(lines: &str) -> &'static str {
    format!("log.retention.check.interval.ms=1000\n{lines}\n").leak()
}

/// Starts `size` brokers. The last one has the only replica of `t`, with one record.
async fn start(size: i32, lines: &str) -> Cluster {
    let cluster = Cluster::start_configured(1, size, file(lines)).await;
    let client = cluster.client(size).await;
    create_on(&client, "t", &[size], &[]).await;
    wait_for_isr(&client, "t", &format!("{size} [{size}]")).await;
    assert_eq!(produce(&client, "t", -1, batch(&["a"], None)).await, Ok(0));
    cluster
}

async fn boot(cluster: &mut Cluster, id: i32, lines: &str) {
    cluster.extra = file(lines);
    cluster.boot(id).await;
    cluster.ready(id).await;
}

async fn restart(cluster: &mut Cluster, id: i32, lines: &str) {
    cluster.restart_with(id, file(lines)).await;
}

/// Returns the log start offset on `leader` and the trash, after a retention of one minute has passed.
async fn outcome(cluster: &Cluster, leader: i32) -> (i64, String) {
    sleep(Duration::from_secs(70)).await;
    let client = cluster.client(leader).await;
    let mut entries = trash::describe(&client).await;
    entries.sort();
    (offset_at(&client, "t", EARLIEST).await, entries.join(", "))
}

#[test]
fn a_shorter_retention_is_reported_and_applies_only_once_all_files_have_it() {
    run(async {
        let mut cluster = start(2, UNLIMITED).await;
        restart(&mut cluster, 2, MINUTE).await;
        assert_eq!(outcome(&cluster, 2).await, (0, String::new()));
        let facts = cluster.client(2).await.invoke(DescribeNode {}).await.expect("the facts");
        let differing =
            facts.differing_settings.iter().map(|it| format!("{} {} {}", it.key, it.own, it.agreed));
        assert_eq!(Vec::from_iter(differing), ["log.retention.ms 60000 -1"]);

        restart(&mut cluster, 1, MINUTE).await;
        let expected = (1, "2 node-config-changed 0..1".to_owned());
        assert_eq!(outcome(&cluster, 2).await, expected);
        assert!(cluster.node(2).differing_settings().is_empty());

        restart(&mut cluster, 2, &format!("{MINUTE}\nlog.trash.retention.ms=0")).await;
        assert_eq!(outcome(&cluster, 2).await, expected, "one file does not empty the trash");
    });
}

#[test]
fn an_old_default_that_a_fenced_broker_uncovers_is_reported_until_a_command_changes_it() {
    run(async {
        let (mut cluster, key) = (start(3, "").await, "log.retention.ms");
        for id in 1..=3 {
            configure(&cluster.client(id).await, BROKER, &id.to_string(), key, "-1").await;
        }
        let client = cluster.client(3).await;
        configure(&client, BROKER, "", key, "60000").await;
        for id in [1, 3] {
            unconfigure(&cluster.client(id).await, BROKER, &id.to_string(), key).await;
        }
        assert_eq!(outcome(&cluster, 3).await, (0, String::new()));
        cluster.stop(2).await;
        assert_eq!(outcome(&cluster, 3).await, (1, "3 node-config-changed 0..1".to_owned()));

        for (default, expected) in [("60000", true), ("61000", false)] {
            configure(&client, BROKER, "", key, default).await;
            sleep(Duration::from_secs(5)).await;
            let facts = client.invoke(DescribeNode {}).await.expect("the facts");
            let faults = facts.records.expect("it is a broker").faults;
            assert_eq!(faults.iter().any(|it| it.kind == fault_kind::STRICTER_FILES), expected, "{default}");
        }
    });
}

#[test]
fn compaction_is_reported_only_if_a_file_enabled_it() {
    for is_by_file in [true, false] {
        run(async {
            let mut cluster = Cluster::start_configured(1, 1, file("")).await;
            let client = cluster.client(1).await;
            create_on(&client, "t", &[1], &[("internal.segment.bytes", "100")]).await;
            wait_for_isr(&client, "t", "1 [1]").await;
            for _ in 0..3 {
                write(&cluster, 1).await;
            }
            sleep(Duration::from_secs(5)).await;
            if is_by_file {
                restart(&mut cluster, 1, "log.cleanup.policy=compact").await;
            } else {
                configure(&client, TOPIC, "t", "cleanup.policy", "compact").await;
            }
            let (_, entries) = outcome(&cluster, 1).await;
            assert!(entries.contains("1 compaction-changed 0.."), "{entries}");
            let facts = cluster.client(1).await.invoke(DescribeNode {}).await.expect("the facts");
            let reported = facts.records.expect("it is a broker").trash;
            assert_eq!(reported.iter().any(|it| it.cause == "compaction-changed"), is_by_file);
        });
    }
}

#[test]
fn the_first_compaction_after_a_change_uses_the_trash_however_late_it_runs() {
    for (policy, is_changed) in [("delete", true), ("compact", false)] {
        run(async {
            let mut cluster = Cluster::start_configured(1, 1, file(BRIEF)).await;
            let client = cluster.client(1).await;
            create_on(&client, "t", &[1], &[("cleanup.policy", policy)]).await;
            wait_for_isr(&client, "t", "1 [1]").await;
            for _ in 0..3 {
                write(&cluster, 1).await;
            }
            sleep(Duration::from_secs(5)).await;
            configure(&client, TOPIC, "t", "cleanup.policy", "compact").await;
            sleep(Duration::from_secs(200)).await;
            cluster.replace_disk(2, formatted(2));
            boot(&mut cluster, 2, BRIEF).await;
            reassign(&client, "t", &[2]).await;
            wait_for_isr(&cluster.client(2).await, "t", "2 [2]").await;
            configure(&client, TOPIC, "t", "internal.segment.bytes", "100").await;
            sleep(Duration::from_secs(2)).await;
            // This write rolls the segment, on a broker that has not seen the change.
            write(&cluster, 2).await;
            sleep(Duration::from_secs(50)).await;
            let entries = trash::describe(&client).await.join(", ");
            assert_eq!(entries.contains("2 compaction-changed 0.."), is_changed, "{entries}");
        });
    }
}

#[test]
fn every_compaction_that_removes_a_record_from_before_the_change_uses_the_trash() {
    run(async {
        let cluster = Cluster::start_configured(1, 1, file(BRIEF)).await;
        let client = cluster.client(1).await;
        create_on(&client, "t", &[1], &[("min.cleanable.dirty.ratio", "0.01")]).await;
        wait_for_isr(&client, "t", "1 [1]").await;
        let mut writer = RecordWriter::new(&client, "t");
        for key in ["a", "b"] {
            writer.put(None, key, Some("old")).await;
        }
        configure(&client, TOPIC, "t", "cleanup.policy", "compact").await;
        configure(&client, TOPIC, "t", "internal.segment.bytes", "100").await;
        sleep(Duration::from_secs(80)).await;
        for (key, is_protected) in [("c", false), ("a", true), ("b", true), ("b", false)] {
            writer.put(None, key, Some("new")).await;
            writer.put(None, "roll", Some("new")).await;
            sleep(Duration::from_secs(50)).await;
            let entries = trash::describe(&client).await.join(", ");
            assert_eq!(entries.contains("compaction-changed"), is_protected, "{key}: {entries}");
            sleep(Duration::from_secs(60)).await;
        }
    });
}

#[test]
fn a_reverted_change_ends_the_compaction_that_it_started() {
    const LAG: &str = "min.compaction.lag.ms";
    run(async {
        // Each step takes 10 s, and the first swap follows the third.
        let slow = file("log.cleaner.backoff.ms=1000\nlog.cleaner.io.max.bytes.per.second=1");
        let cluster = Cluster::start_configured(1, 1, slow).await;
        let client = cluster.client(1).await;
        let configs = [
            ("cleanup.policy", "compact"),
            ("internal.segment.bytes", "100"),
            ("message.timestamp.type", "LogAppendTime"),
            (LAG, "3600000"),
        ];
        create_on(&client, "t", &[1], &configs).await;
        wait_for_isr(&client, "t", "1 [1]").await;
        for _ in 0..3 {
            write(&cluster, 1).await;
        }
        sleep(Duration::from_secs(30)).await;
        configure(&client, TOPIC, "t", LAG, "0").await;
        sleep(Duration::from_secs(15)).await;
        configure(&client, TOPIC, "t", LAG, "3600000").await;
        assert_eq!(outcome(&cluster, 1).await, (0, String::new()));
        assert_eq!(read(&cluster, &[1], "t").await.len(), 3);
    });
}

#[test]
fn a_shorter_retention_erases_on_time_if_the_trash_is_off() {
    run(async {
        let cluster = start(1, &format!("{UNLIMITED}\nlog.trash.retention.ms=0")).await;
        configure(&cluster.client(1).await, TOPIC, "t", "retention.ms", "60000").await;
        assert_eq!(outcome(&cluster, 1).await, (1, String::new()));
    });
}

#[test]
fn late_retention_uses_the_trash_only_for_records_from_before_the_change() {
    for (kind, name, key) in [(TOPIC, "t", "retention.ms"), (4, "", "log.retention.ms")] {
        run(async {
            let cluster = Cluster::start_configured(1, 2, file(BRIEF)).await;
            let client = cluster.client(1).await;
            create_on(&client, "t", &[1, 2], &[("message.timestamp.type", "LogAppendTime")]).await;
            wait_for_isr(&client, "t", "1 [1, 2]").await;
            write(&cluster, 1).await;
            configure(&client, kind, name, key, "120000").await;
            assert_eq!(outcome(&cluster, 1).await, (0, String::new()), "{key}");
            let expected = "1 retention-changed 0..1, 2 retention-changed 0..1".to_owned();
            assert_eq!(outcome(&cluster, 1).await, (1, expected), "{key}");
            write(&cluster, 1).await;
            sleep(Duration::from_secs(70)).await;
            assert_eq!(outcome(&cluster, 1).await, (2, String::new()), "{key}");
        });
    }
}

/// Starts broker 1, whose file lacks `LogAppendTime`, with a topic `t`. The timestamps of `records` writes are 60 s old.
async fn start_without_append_time(configs: &[(&str, &str)], records: usize) -> Cluster {
    let cluster = Cluster::start_configured(1, 1, file(CLEANS)).await;
    let client = cluster.client(1).await;
    create_on(&client, "t", &[1], configs).await;
    sleep(Duration::from_secs(60)).await;
    for _ in 0..records {
        write(&cluster, 1).await;
    }
    cluster
}

#[test]
fn records_from_a_first_broker_without_append_time_are_not_erased_by_their_timestamps() {
    // Without a third broker, the first one's value stays in effect.
    for (corrects_file, size, leader) in [(true, 1, 1), (false, 2, 1), (false, 2, 2), (false, 3, 3)] {
        run(async {
            let mut cluster = start_without_append_time(&[("retention.ms", "120000")], 1).await;
            if corrects_file {
                restart(&mut cluster, 1, APPEND_TIME).await;
            }
            for id in 2..=size {
                cluster.replace_disk(id, formatted(id));
                boot(&mut cluster, id, APPEND_TIME).await;
            }
            let client = cluster.client(leader).await;
            reassign(&client, "t", &[leader]).await;
            wait_for_isr(&client, "t", &format!("{leader} [{leader}]")).await;
            let (start, entries) = outcome(&cluster, leader).await;
            assert_eq!(start, 1, "{size} {leader}");
            assert!(entries.contains(&format!("{leader} node-config-changed 0..1")), "{size}: {entries}");
        });
    }
}

#[test]
fn old_records_are_not_erased_after_compaction_has_removed_the_current_timestamp_of_their_batch() {
    run(async {
        let configs = [
            ("cleanup.policy", "compact,delete"),
            ("internal.segment.bytes", "100"),
            ("min.cleanable.dirty.ratio", "0.01"),
            ("retention.ms", "120000"),
        ];
        let mut cluster = start_without_append_time(&configs, 0).await;
        cluster.replace_disk(2, formatted(2));
        boot(&mut cluster, 2, &format!("{APPEND_TIME}\n{CLEANS}")).await;
        let client = cluster.client(1).await;
        reassign(&client, "t", &[1, 2]).await;
        wait_for_isr(&client, "t", "1 [1, 2]").await;
        for records in [&[("hot", 100_000), ("old", 0)][..], &[("hot", 100_000)], &[("other", 100_000)]] {
            let (mut builder, mut bytes) = (BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(0)), Vec::new());
            for (key, time) in records {
                let (text, timestamp) = (Some(key.as_bytes()), Timestamp::new(1_700_000_000_000 + time));
                builder.push(&NewRecord { timestamp, key: text, value: text, ..NewRecord::default() });
            }
            builder.finish(&mut bytes).expect("no codec");
            produce(&client, "t", -1, bytes.into()).await.expect("it leads");
        }
        let expected = "1 node-config-changed 0..2, 2 node-config-changed 0..2".to_owned();
        assert_eq!(outcome(&cluster, 1).await, (2, expected));
    });
}

#[test]
fn a_producers_timestamp_without_an_arrival_erases_nothing_in_a_topic_with_append_time() {
    run(async {
        let cluster = start(1, MINUTE).await;
        let client = cluster.client(1).await;
        configure(&client, TOPIC, "t", "message.timestamp.type", "LogAppendTime").await;
        assert_eq!(outcome(&cluster, 1).await, (1, "1 unconfirmed 0..1".to_owned()));
        write(&cluster, 1).await;
        assert_eq!(outcome(&cluster, 1).await, (2, "1 unconfirmed 0..1".to_owned()));
    });
}

#[test]
fn a_file_without_append_time_erases_no_records_without_arrivals_by_their_timestamps() {
    run(async {
        let mut cluster = start_without_append_time(&[("retention.ms", "120000")], 1).await;
        cluster.stop(1).await;
        // As Kafka and release 0.4 leave a log.
        cluster.disk(1).remove_file(Path::new("/data/t-0/kastle-arrivals")).expect("it exists");
        let segment = Path::new("/data/t-0/00000000000000000000.log");
        let file = cluster.disk(1).open(segment, OpenMode::WriteExisting).expect("it exists");
        file.set_modified(Timestamp::new(1_700_000_060_000)).expect("writable");
        cluster.replace_disk(2, formatted(2));
        boot(&mut cluster, 1, "").await;
        boot(&mut cluster, 2, APPEND_TIME).await;
        assert_eq!(outcome(&cluster, 1).await, (1, "1 node-config-changed 0..1".to_owned()));
    });
}

#[test]
fn compaction_uses_the_trash_within_its_lag_after_the_arrival_of_records_whose_timestamps_are_in_doubt() {
    for has_peer in [false, true] {
        run(async {
            let configs = [
                ("cleanup.policy", "compact"),
                ("internal.segment.bytes", "100"),
                ("min.compaction.lag.ms", "120000"),
            ];
            let mut cluster = start_without_append_time(&configs, 3).await;
            if has_peer {
                cluster.replace_disk(2, formatted(2));
                boot(&mut cluster, 2, APPEND_TIME).await;
            }
            sleep(Duration::from_secs(90)).await;
            assert_eq!(read(&cluster, &[1], "t").await.len(), 2);
            let entries = trash::describe(&cluster.client(1).await).await.join(", ");
            assert_eq!(entries.starts_with("1 compaction-changed 0.."), has_peer, "{entries}");
        });
    }
}

#[test]
fn compaction_with_a_lag_uses_the_trash_for_timestamps_of_the_wrong_type_without_arrivals() {
    run(async {
        let configs = [
            ("cleanup.policy", "compact"),
            ("internal.segment.bytes", "100"),
            ("min.compaction.lag.ms", "120000"),
        ];
        let mut cluster = start_without_append_time(&configs, 3).await;
        cluster.stop(1).await;
        cluster.disk(1).remove_file(Path::new("/data/t-0/kastle-arrivals")).expect("it exists");
        boot(&mut cluster, 1, APPEND_TIME).await;
        sleep(Duration::from_secs(90)).await;
        assert_eq!(read(&cluster, &[1], "t").await.len(), 2);
        let entries = trash::describe(&cluster.client(1).await).await.join(", ");
        assert!(entries.starts_with("1 compaction-changed 0.."), "{entries}");
    });
}

#[test]
fn compaction_within_its_lag_by_old_timestamps_uses_the_trash_and_is_reported() {
    for (timestamp, lag, is_reported) in
        [(1_700_000_000, "120000", true), (1_700_000_000, "0", false), (5, "120000", true)]
    {
        run(async {
            let configs = [
                ("cleanup.policy", "compact"),
                ("internal.segment.bytes", "100"),
                ("min.compaction.lag.ms", lag),
            ];
            let cluster = start_without_append_time(&configs, 0).await;
            let client = cluster.client(1).await;
            write_with_timestamp(&client, timestamp, 0..3).await;
            sleep(Duration::from_secs(90)).await;
            assert_eq!(read(&cluster, &[1], "t").await.len(), 2);
            let facts = client.invoke(DescribeNode {}).await.expect("the facts");
            let reported = facts.records.expect("it is a broker").trash;
            assert_eq!(reported.iter().any(|it| it.is_expiry_on_arrival), is_reported, "{timestamp} {lag}");
        });
    }
}

#[test]
fn a_recent_command_does_not_hide_old_timestamps() {
    let commands = [("retention.ms", "2592000000"), ("cleanup.policy", "compact")];
    for ((key, value), timestamp) in commands.into_iter().flat_map(|it| [(it, 1_700_000_000), (it, 5)]) {
        run(async {
            let configs = [
                ("retention.ms", "-1"),
                ("internal.segment.bytes", "100"),
                ("min.compaction.lag.ms", "120000"),
            ];
            let cluster = start_without_append_time(&configs, 0).await;
            let client = cluster.client(1).await;
            configure(&client, TOPIC, "t", key, value).await;
            sleep(Duration::from_secs(1)).await;
            write_with_timestamp(&client, timestamp, 0..3).await;
            sleep(Duration::from_secs(90)).await;
            let facts = client.invoke(DescribeNode {}).await.expect("the facts");
            assert!(!facts.records.expect("it is a broker").trash.is_empty(), "{key} {timestamp}");
        });
    }
}

#[test]
fn the_entry_of_a_command_does_not_hide_records_that_are_compacted_within_their_lag_later() {
    run(async {
        let configs =
            [("retention.ms", "-1"), ("internal.segment.bytes", "100"), ("min.compaction.lag.ms", "900000")];
        let cluster = start_without_append_time(&configs, 0).await;
        let client = cluster.client(1).await;
        write_with_timestamp(&client, 5, 0..3).await;
        configure(&client, TOPIC, "t", "cleanup.policy", "compact").await;
        for (offsets, is_reported) in [(3..3, false), (3..9, true)] {
            write_with_timestamp(&client, 5, offsets).await;
            sleep(Duration::from_secs(90)).await;
            assert_eq!(trash::entries(&client).await.len(), 1 + usize::from(is_reported));
            let facts = client.invoke(DescribeNode {}).await.expect("the facts");
            assert_eq!(facts.records.expect("it is a broker").trash.len(), usize::from(is_reported));
        }
    });
}

#[test]
fn a_correct_timestamp_does_not_hide_the_old_ones_that_follow_it_from_any_replica() {
    for is_rebuilt in [false, true] {
        run(async {
            let mut cluster = Cluster::start_configured(1, 3, file(CLEANS)).await;
            let client = cluster.client(1).await;
            create_on(&client, "t", &[1, 2], &[("retention.ms", "200000")]).await;
            write_with_timestamp(&client, cluster.wall_time().get(), 0..1).await;
            sleep(Duration::from_secs(100)).await;
            write_with_timestamp(&client, 5, 1..4).await;
            if is_rebuilt {
                cluster.stop(2).await;
                cluster.replace_disk(2, formatted(2));
                boot(&mut cluster, 2, CLEANS).await;
            }
            sleep(Duration::from_secs(150)).await;
            let entries = trash::describe(&client).await;
            assert_eq!(entries, ["1 expired-on-arrival 0..4", "2 expired-on-arrival 0..4"], "{is_rebuilt}");
        });
    }
}

/// Writes records with one key and this timestamp.
async fn write_with_timestamp(client: &Client, timestamp: i64, offsets: std::ops::Range<i64>) {
    for offset in offsets {
        let (mut builder, mut bytes) = (BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(0)), Vec::new());
        let timestamp = Timestamp::new(timestamp);
        builder.push(&NewRecord { key: Some(b"k"), value: Some(b"v"), timestamp, ..NewRecord::default() });
        builder.finish(&mut bytes).expect("it is not compressed");
        assert_eq!(produce(client, "t", -1, bytes.into()).await, Ok(offset));
    }
}

#[test]
fn one_file_that_keeps_everything_does_not_stop_retention() {
    run(async {
        let mut cluster = start(2, MINUTE).await;
        restart(&mut cluster, 2, UNLIMITED).await;
        assert_eq!(outcome(&cluster, 2).await, (1, String::new()));
    });
}

#[test]
fn a_single_node_never_applies_the_retention_of_its_previous_file() {
    run(async {
        let mut cluster = start(1, MINUTE).await;
        cluster.stop(1).await;
        sleep(Duration::from_secs(70)).await;
        boot(&mut cluster, 1, UNLIMITED).await;
        assert_eq!(outcome(&cluster, 1).await, (0, String::new()));
    });
}

#[test]
fn a_broker_that_joins_after_a_typo_knows_the_earlier_retention() {
    run(async {
        let mut cluster = start(1, UNLIMITED).await;
        let client = cluster.client(1).await;
        configure(&client, TOPIC, "t", "retention.ms", "60000").await;
        cluster.replace_disk(2, formatted(2));
        boot(&mut cluster, 2, UNLIMITED).await;
        reassign(&client, "t", &[2]).await;
        wait_for_isr(&client, "t", "2 [2]").await;
        let (_, entries) = outcome(&cluster, 2).await;
        assert!(entries.contains("2 retention-changed 0..1"), "{entries}");
    });
}

#[test]
fn a_file_that_shortens_both_retentions_leaves_the_records_in_the_trash_for_the_previous_period() {
    run(async {
        let mut cluster = start(1, &format!("{UNLIMITED}\nlog.trash.retention.ms=120000")).await;
        restart(&mut cluster, 1, &format!("{MINUTE}\nlog.trash.retention.ms=7")).await;
        assert_eq!(outcome(&cluster, 1).await, (1, "1 node-config-changed 0..1".to_owned()));
        let differing = cluster.node(1).differing_settings();
        let differing = differing.iter().map(|it| format!("{} {} {}", it.key, it.own, it.agreed));
        assert_eq!(Vec::from_iter(differing), ["log.trash.retention.ms 7 120000"]);

        assert_eq!(outcome(&cluster, 1).await, (1, String::new()));
        assert!(cluster.node(1).differing_settings().is_empty());
    });
}

#[test]
fn an_entry_expires_on_time_despite_a_clock_jump_or_a_shorter_cluster_wide_retention() {
    for (clock_error, retention) in [(0, "7"), (8 * 24 * 3_600_000, "120000")] {
        run(async {
            let mut cluster = start(1, &format!("{UNLIMITED}\nlog.trash.retention.ms=120000")).await;
            let client = cluster.client(1).await;
            sleep(Duration::from_secs(15)).await;
            cluster.set_clock_error(1, clock_error);
            assert_eq!(delete_records(&client, "t", 1, 5_000).await, "low 1");
            cluster.set_clock_error(1, 0);
            configure(&client, 4, "", "log.trash.retention.ms", retention).await;
            assert_eq!(outcome(&cluster, 1).await, (1, "1 records-deleted 0..1".to_owned()), "{retention}");
            assert_eq!(outcome(&cluster, 1).await, (1, String::new()), "{retention}");
        });
    }
}

#[test]
fn one_file_that_demands_more_free_space_does_not_empty_the_trash() {
    for key in ["log.trash.min.free.bytes", "log.dir.reserve.bytes"] {
        run(async {
            let mut cluster = start(2, UNLIMITED).await;
            cluster.disk(2).set_capacity(Some(100 << 30));
            configure(&cluster.client(2).await, TOPIC, "t", "retention.ms", "60000").await;
            let expected = (1, "2 retention-changed 0..1".to_owned());
            assert_eq!(outcome(&cluster, 2).await, expected);
            restart(&mut cluster, 2, &format!("{UNLIMITED}\n{key}=500000000000")).await;
            assert_eq!(outcome(&cluster, 2).await, expected, "{key}");
        });
    }
}

#[test]
fn a_single_node_does_not_empty_the_trash_for_free_space_that_it_cannot_reach() {
    const CAPACITY: u64 = 100 << 20;
    for key in ["log.trash.min.free.bytes", "log.dir.reserve.bytes"] {
        for bytes in [CAPACITY - 1, 500_000_000_000] {
            run(async {
                let mut cluster = start(1, UNLIMITED).await;
                cluster.disk(1).set_capacity(Some(CAPACITY));
                configure(&cluster.client(1).await, TOPIC, "t", "retention.ms", "60000").await;
                let expected = (1, "1 retention-changed 0..1".to_owned());
                assert_eq!(outcome(&cluster, 1).await, expected);
                restart(&mut cluster, 1, &format!("{UNLIMITED}\n{key}={bytes}")).await;
                assert_eq!(outcome(&cluster, 1).await, expected, "{key}={bytes}");
            });
        }
    }
}

#[test]
fn only_the_first_late_removal_by_a_changed_file_is_reported() {
    run(async {
        let mut cluster = Cluster::start_configured(1, 1, file(BRIEF)).await;
        let client = cluster.client(1).await;
        let configs = [("message.timestamp.type", "LogAppendTime"), ("internal.segment.bytes", "100")];
        create_on(&client, "t", &[1], &configs).await;
        wait_for_isr(&client, "t", "1 [1]").await;
        write(&cluster, 1).await;
        sleep(Duration::from_secs(20)).await;
        write(&cluster, 1).await;
        restart(&mut cluster, 1, &format!("{BRIEF}\nlog.retention.ms=150000")).await;
        sleep(Duration::from_secs(90)).await;
        let expected = "1 node-config-changed 0..1, 1 retention-changed 1..2".to_owned();
        assert_eq!(outcome(&cluster, 1).await, (2, expected));
    });
}

#[test]
fn size_retention_uses_the_trash_even_after_a_disputed_compression_is_corrected() {
    for (other, expected) in [("compression.type=zstd", "2 node-config-changed 0..1"), ("", "")] {
        run(async {
            let mut cluster = Cluster::start_configured(1, 2, file("")).await;
            restart(&mut cluster, 1, other).await;
            let client = cluster.client(2).await;
            create_on(&client, "t", &[2], &[("retention.bytes", "2000"), ("internal.segment.bytes", "1500")])
                .await;
            wait_for_isr(&client, "t", "2 [2]").await;
            let value = "a".repeat(1_000);
            for offset in 0..2 {
                assert_eq!(produce(&client, "t", -1, batch(&[value.as_str()], None)).await, Ok(offset));
            }
            sleep(Duration::from_secs(3)).await;
            restart(&mut cluster, 1, "").await;
            assert_eq!(produce(&client, "t", -1, batch(&[value.as_str()], None)).await, Ok(2));
            assert_eq!(outcome(&cluster, 2).await, (1, expected.to_owned()));
        });
    }
}

#[test]
fn a_disputed_compression_protects_a_topic_from_its_creation_on() {
    run(async {
        let mut cluster = Cluster::start_configured(1, 2, file("log.retention.check.interval.ms=20")).await;
        restart(&mut cluster, 1, "compression.type=zstd").await;
        let client = cluster.client(2).await;
        create_on(&client, "t", &[2], &[("retention.bytes", "2000"), ("internal.segment.bytes", "1500")])
            .await;
        wait_for_isr(&client, "t", "2 [2]").await;
        let value = "a".repeat(1_000);
        for offset in 0..3 {
            assert_eq!(produce(&client, "t", -1, batch(&[value.as_str()], None)).await, Ok(offset));
        }
        let (start, entries) = outcome(&cluster, 2).await;
        assert!(start == 1 && entries.ends_with(" 0..1"), "{start} {entries}");
    });
}

#[test]
fn records_that_another_compression_displaces_go_to_the_trash_also_on_a_later_broker() {
    const BROKER: i8 = 4;
    for (kind, name, key, value, expected) in [
        (TOPIC, "t", "compression.type", "uncompressed", "2 retention-changed 0..1"),
        (BROKER, "", "compression.type", "uncompressed", "2 retention-changed 0..1"),
        (TOPIC, "t", "max.message.bytes", "100000", ""),
    ] {
        run(async {
            let mut cluster = Cluster::start_configured(1, 1, file(BRIEF)).await;
            let client = cluster.client(1).await;
            configure(&client, BROKER, "", "compression.type", "gzip").await;
            create_on(&client, "t", &[1], &[("retention.bytes", "2000"), ("internal.segment.bytes", "1500")])
                .await;
            wait_for_isr(&client, "t", "1 [1]").await;
            let mut rng = fastrand::Rng::with_seed(1);
            let value_of_record: String = std::iter::repeat_with(|| rng.alphanumeric()).take(1_300).collect();
            let record = || batch(&[value_of_record.as_str()], None);
            assert_eq!(produce(&client, "t", -1, record()).await, Ok(0));
            configure(&client, kind, name, key, value).await;
            sleep(Duration::from_secs(200)).await;
            cluster.replace_disk(2, formatted(2));
            boot(&mut cluster, 2, BRIEF).await;
            reassign(&client, "t", &[2]).await;
            let client = cluster.client(2).await;
            wait_for_isr(&client, "t", "2 [2]").await;
            sleep(Duration::from_secs(70)).await;
            for offset in 1..3 {
                assert_eq!(produce(&client, "t", -1, record()).await, Ok(offset));
            }
            sleep(Duration::from_secs(20)).await;
            let entries = trash::describe(&client).await.join(", ");
            assert_eq!(
                (offset_at(&client, "t", EARLIEST).await, entries.as_str()),
                (1, expected),
                "{name} {key}"
            );
        });
    }
}
