//! The `rdkafka` crate as a group member or as a producer.
//!
//! It prints the line protocol of `python/member.py` and exits when its stdin is closed.
//!
//! Usage: `rdkafka-member member BOOTSTRAP GROUP TOPIC eager|cooperative|consumer [INSTANCE]`
//!        rdkafka-member produce BOOTSTRAP TOPIC PARTITIONS

use std::collections::BTreeMap;
use std::io::{BufRead, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::error::RDKafkaErrorCode as Code;
use rdkafka::message::Message;
use rdkafka::producer::{BaseRecord, Producer, ThreadedProducer};

/// The maximum number of records between commits.
const BATCH: usize = 500;
const POLL: Duration = Duration::from_millis(200);
const FLUSH: Duration = Duration::from_secs(60);
/// The errors of a commit that lost a race with a rebalance or a heartbeat. In the consumer protocol, librdkafka closes the
/// connection if a heartbeat takes longer than its interval, and fails the other requests on it with a timeout.
/// If all heartbeats of a session do, the member loses its assignment and joins again.
const REBALANCE_ERRORS: &[Code] = &[
    Code::RebalanceInProgress,
    Code::IllegalGeneration,
    Code::UnknownMemberId,
    Code::StaleMemberEpoch,
    Code::FencedMemberEpoch,
    Code::NoOffset,
    Code::OperationTimedOut,
    Code::AssignmentLost,
];

fn main() -> Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    match args[..] {
        ["member", bootstrap, group, topic, style, ref instance @ ..] => {
            let consumer: BaseConsumer = settings(bootstrap, group, style, instance.first())?.create()?;
            consumer.subscribe(&[topic])?;
            consume(&consumer)
        }
        ["produce", bootstrap, topic, partitions] => produce(bootstrap, topic, partitions.parse()?),
        _ => bail!("usage: rdkafka-member member|produce BOOTSTRAP ..."),
    }
}

fn settings(bootstrap: &str, group: &str, style: &str, instance: Option<&&str>) -> Result<ClientConfig> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", bootstrap).set("group.id", group);
    config.set("auto.offset.reset", "earliest").set("enable.auto.commit", "false");
    let strategy = match style {
        "eager" => Some("range"),
        "cooperative" => Some("cooperative-sticky"),
        "consumer" => None,
        _ => bail!("unknown style {style}"),
    };
    if let Some(strategy) = strategy {
        config.set("partition.assignment.strategy", strategy);
        config.set("session.timeout.ms", "6000").set("heartbeat.interval.ms", "500");
    } else {
        config.set("group.protocol", "consumer");
    }
    if let Some(instance) = instance {
        config.set("group.instance.id", *instance);
    }
    Ok(config)
}

fn consume(consumer: &BaseConsumer) -> Result<()> {
    let ended = input_ended();
    let mut reported = None;
    let mut uncommitted: BTreeMap<i32, i64> = BTreeMap::new();
    let mut must_commit = false;
    while !ended.load(Ordering::Relaxed) {
        let mut read = 0;
        while read < BATCH
            && let Some(message) = consumer.poll(if read == 0 { POLL } else { Duration::ZERO })
        {
            let message = message?;
            let value = std::str::from_utf8(message.payload().context("a record has no value")?)?;
            println!("seen {} {} {value}", message.partition(), message.offset());
            uncommitted.insert(message.partition(), message.offset() + 1);
            read += 1;
        }
        let mut owned: Vec<i32> = consumer.assignment()?.elements().iter().map(|it| it.partition()).collect();
        owned.sort_unstable();
        if reported.as_ref() != Some(&owned) {
            println!("{}", owned.iter().fold("owns".to_owned(), |line, it| format!("{line} {it}")));
            reported = Some(owned);
        }
        // A cooperative member keeps its partitions after a failed commit, and may get no further record.
        if must_commit || !uncommitted.is_empty() {
            must_commit = !commit(consumer, std::mem::take(&mut uncommitted))?;
        }
    }
    Ok(())
}

/// Returns `false` if a rebalance rejected the commit.
fn commit(consumer: &BaseConsumer, ends: BTreeMap<i32, i64>) -> Result<bool> {
    match consumer.commit_consumer_state(CommitMode::Sync) {
        Ok(()) => {
            ends.iter().for_each(|(partition, end)| println!("committed {partition} {end}"));
            Ok(true)
        }
        Err(error) if error.rdkafka_error_code().is_some_and(|code| REBALANCE_ERRORS.contains(&code)) => {
            println!("late {error}");
            Ok(false)
        }
        Err(error) => Err(error.into()),
    }
}

fn input_ended() -> Arc<AtomicBool> {
    let ended = Arc::new(AtomicBool::new(false));
    let waiting = Arc::clone(&ended);
    std::thread::spawn(move || {
        // A read error counts as the end of the input.
        let _ = std::io::stdin().read_to_end(&mut Vec::new());
        waiting.store(true, Ordering::Relaxed);
    });
    ended
}

fn produce(bootstrap: &str, topic: &str, partitions: u32) -> Result<()> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", bootstrap).set("enable.idempotence", "true").set("linger.ms", "5");
    let producer: ThreadedProducer<ExitOnFailure> = config.create_with_context(ExitOnFailure)?;
    let mut written = 0;
    for line in std::io::stdin().lock().lines() {
        let count: u32 = line?.parse()?;
        for number in written..written + count {
            let (value, partition) = (number.to_string(), i32::try_from(number % partitions)?);
            let record = BaseRecord::<(), str>::to(topic).payload(&value).partition(partition);
            producer.send(record).map_err(|(error, _)| error)?;
        }
        producer.flush(FLUSH)?;
        written += count;
        println!("written {written}");
    }
    Ok(())
}

/// A producer context that exits the program when a delivery fails.
struct ExitOnFailure;

impl rdkafka::ClientContext for ExitOnFailure {}

impl rdkafka::producer::ProducerContext for ExitOnFailure {
    type DeliveryOpaque = ();

    fn delivery(&self, delivered: &rdkafka::message::DeliveryResult<'_>, (): ()) {
        if let Err((error, _)) = delivered {
            eprintln!("a record was not delivered: {error}");
            std::process::exit(1);
        }
    }
}
