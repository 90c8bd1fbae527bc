//! `kastle produce TOPIC`: produces one record per line of stdin or a file.
//!
//! Lines that are available at the same time are batched, so a pipe is fast and interactive input is sent
//! line by line. Keyed records are partitioned as by Kafka's Java client; unkeyed records fill a batch for
//! one partition after another. The producer is idempotent by default, so a retry after a lost response does
//! not duplicate a batch. An invalid line ends the command after all earlier lines have been written.

pub(crate) mod encoders;
mod input;
pub(crate) mod lines;
pub(crate) mod options;
mod utf16;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use client::configs;
use client::produce::{Acks, Batch, Sender, partition_for_key};
use client::{ClusterClient, TopicLeaders};
use model::{ErrorCode, NodeId, Timestamp};
use net::{Clock, SystemClock};
use record_formats::time;
use records::batch::NewRecord;
use serde_json::json;
use tokio::time::Instant;

use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure, print_note};
use crate::produce::encoders::{EncodeArguments, Encoders, Part};
use crate::produce::input::{InputFormat, InputRecord, LineParser};
use crate::produce::lines::{InputLine, LineReader};
use crate::produce::options::SenderArguments;
use crate::progress::Progress;
use crate::registry_client::RegistryClient;
use crate::{output, units};

/// The size at which a batch is sent. It is well below the usual limit of 1 MiB, and large enough to make the
/// batch overhead negligible.
const BATCH_BYTES: usize = 256 << 10;
/// The total size at which the batches of all partitions are sent.
const PENDING_BYTES_MAX: usize = 4 << 20;
/// The time that a broker gets to learn of a topic that was just created.
const NEW_TOPIC_DELAY: Duration = Duration::from_secs(2);
/// The similarity from which an existing topic is suggested for a misspelled one.
const SIMILARITY_MIN: f64 = 0.65;

#[derive(Args)]
pub struct Arguments {
    /// Topic to produce to. It is created if it does not exist and the cluster allows automatic creation.
    topic: String,
    /// Read this file instead of stdin.
    #[arg(long, short, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Format of the input lines.
    #[arg(long, alias = "input-format", value_enum, default_value = "text", ignore_case = true)]
    format: InputFormat,
    /// Separator between the key and the value on each line. Without it, the whole line is the value.
    #[arg(long, short, value_name = "TEXT")]
    key_separator: Option<String>,
    /// Text that stands for a null key or value.
    #[arg(long, value_name = "TEXT")]
    null: Option<String>,
    /// Add a header to every record. Can be repeated.
    #[arg(long, short = 'H', value_name = "KEY=VALUE")]
    header: Vec<String>,
    #[command(flatten)]
    sender: SenderArguments,
    /// Send all records to this partition.
    #[arg(long, short)]
    partition: Option<i32>,
    /// Ignore the partitions in JSON input, and partition the records by key.
    #[arg(long, conflicts_with = "partition")]
    repartition: bool,
    /// Timestamp of all records: `now`, a date and time, or milliseconds since the Unix epoch. Defaults to the
    /// timestamp in JSON input, or else to the current time.
    #[arg(long, value_name = "TIME", value_parser = parse_timestamp)]
    timestamp: Option<i64>,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
    #[command(flatten)]
    encode: EncodeArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    if arguments.format == InputFormat::Json
        && (arguments.key_separator.is_some() || arguments.null.is_some())
    {
        return Err(Failure::usage("--key-separator and --null do not apply to --format json; omit them"));
    }
    let headers = arguments.header.iter().map(|text| {
        text.split_once('=')
            .ok_or_else(|| Failure::usage(format!("invalid --header {text}: expected KEY=VALUE")))
    });
    let headers = headers.collect::<CommandResult<Vec<_>>>()?;
    check_encoding(arguments, &headers)?;
    let lines = LineReader::open(arguments.file.as_deref())?;
    run_with_client(&arguments.target, |cluster| produce(cluster, arguments, headers, lines))
}

/// Rejects the options that contradict those for schemas.
fn check_encoding(arguments: &Arguments, headers: &[(&str, &str)]) -> CommandResult {
    for part in Part::ALL.into_iter().filter(|part| arguments.encode.applies_to(*part)) {
        let has_header = headers.iter().any(|(name, _)| name.as_bytes() == part.field().header());
        let cause = match arguments.format {
            InputFormat::Hex | InputFormat::Base64 => "the input must be JSON; use --format text or json",
            InputFormat::Text
                if part == Part::Key && arguments.key_separator.as_deref().is_none_or(str::is_empty) =>
            {
                "the lines have no keys; add --key-separator, or use --format json"
            }
            _ if has_header => "a --header would override their schema ID; omit it",
            _ => continue,
        };
        return Err(Failure::usage(format!("cannot encode the {}s: {cause}", part.name())));
    }
    Ok(())
}

fn parse_timestamp(text: &str) -> Result<i64, String> {
    match text.parse() {
        // A record may have no timestamp, or one before 1970.
        Ok(number @ ..0) => Ok(number),
        _ if text == "now" => Ok(units::now_ms()),
        _ => time::timestamp(text),
    }
}

async fn produce(
    mut cluster: ClusterClient,
    arguments: &Arguments,
    headers: Vec<(&str, &str)>,
    mut lines: LineReader,
) -> CommandResult {
    let encoders =
        Box::pin(Encoders::new(RegistryClient::new(cluster.fork()), &arguments.encode, &arguments.topic))
            .await?;
    let topic_leaders = find_or_create_topic(&mut cluster, arguments).await?;
    let partitions: Vec<i32> = topic_leaders.leaders.keys().copied().collect();
    if let Some(partition) =
        arguments.partition.filter(|it| !partitions.is_empty() && !partitions.contains(it))
    {
        return Err(Failure::rejected(format!(
            "cannot write to partition {partition} of {}: the topic has {}, numbered from 0",
            arguments.topic,
            output::count(partitions.len(), "partition")
        )));
    }
    let sender = match arguments.change.dry_run {
        true => None,
        false => {
            Some(Sender::start(cluster, &arguments.topic, topic_leaders, arguments.sender.options()).await?)
        }
    };
    let mut producer = Producer {
        arguments,
        headers,
        encoders,
        sender,
        partitions,
        clock: SystemClock::new(),
        sticky: 0,
        batches: BTreeMap::new(),
        pending_bytes: 0,
        produced: 0,
        lines_queued: 0,
        lines_written: 0,
    };
    producer.write_all(&mut lines).await?;
    producer.finish().await
}

/// Returns the topic's partitions, and says so if that creates the topic. A dry run returns none instead.
async fn find_or_create_topic(
    cluster: &mut ClusterClient,
    arguments: &Arguments,
) -> CommandResult<TopicLeaders> {
    let name = &arguments.topic;
    let metadata = cluster.metadata(Some(std::slice::from_ref(name)), false).await?;
    if metadata.topics.iter().all(|topic| topic.error_code != ErrorCode::UnknownTopicOrPartition.code()) {
        return cluster.partitions(name, false).await.map_err(Failure::from);
    }
    let existing = cluster.metadata(None, false).await?.topics;
    let names = existing.iter().filter_map(|topic| Some(topic.name.as_ref()?.as_str()));
    let scored = names.map(|other| (strsim::normalized_damerau_levenshtein(name, other), other));
    let closest =
        scored.filter(|(score, _)| *score >= SIMILARITY_MIN).max_by(|one, other| one.0.total_cmp(&other.0));
    let suggestion = closest.map(|(_, other)| format!(" (did you mean {other}?)")).unwrap_or_default();
    // Without permission to read the setting, the attempt to create the topic decides.
    if let Some(broker) = metadata.brokers.first()
        && let Ok(value) =
            configs::broker_value(cluster, NodeId::new(broker.node_id.0), "auto.create.topics.enable").await
        && value == "false"
    {
        tokio::time::sleep(NEW_TOPIC_DELAY).await;
        return cluster.partitions(name, false).await.map_err(Failure::from).map_err(|failure| {
            failure.with_hint(&format!(
                "auto.create.topics.enable is false: use `kastle topics create`{suggestion}"
            ))
        });
    }
    let verb = arguments.change.verb("creating it", "it would be created");
    print_note(format_args!("topic {name} does not exist{suggestion}; {verb}"));
    if arguments.change.dry_run {
        Ok(TopicLeaders::default())
    } else {
        cluster.partitions(name, true).await.map_err(Failure::from)
    }
}

/// The state of a running `produce` command.
struct Producer<'a> {
    arguments: &'a Arguments,
    headers: Vec<(&'a str, &'a str)>,
    encoders: Encoders<'a>,
    /// `None` in a dry run.
    sender: Option<Sender>,
    /// Empty in a dry run for a topic that does not exist.
    partitions: Vec<i32>,
    clock: SystemClock,
    /// Selects the current partition for unkeyed records.
    sticky: usize,
    batches: BTreeMap<i32, Batch>,
    pending_bytes: usize,
    /// The number of records acknowledged, or sent with `acks=0`.
    produced: u64,
    /// The number of lines that are written or in `batches`.
    lines_queued: u64,
    /// The number of leading lines that are all written.
    lines_written: u64,
}

impl Producer<'_> {
    async fn write_all(&mut self, lines: &mut LineReader) -> CommandResult {
        let progress = lines.size_bytes.map(|size| Progress::bytes("producing", size));
        while let Some(chunk) = lines.next().await {
            let chunk = match chunk {
                Ok(chunk) => chunk,
                Err(error) => return Err(Failure::rejected(self.stop_at_line(&error.to_string()).await?)),
            };
            if let Some(progress) = &progress {
                progress.advance(chunk.iter().map(|line| line.len() as u64 + 1).sum());
            }
            for line in chunk {
                match self.parse(line) {
                    Ok(Some(mut record)) => match self.encoders.encode(&mut record).await {
                        Ok(()) => self.push(&record).await?,
                        Err(cause) => {
                            let mut failure = Failure::usage(self.stop_at_line(&cause.to_string()).await?);
                            failure.kind = cause.kind;
                            return Err(failure);
                        }
                    },
                    Ok(None) => {}
                    Err(cause) => return Err(Failure::usage(self.stop_at_line(&cause).await?)),
                }
                self.lines_queued += 1;
            }
            if !lines.has_more() {
                self.flush().await?;
            }
        }
        self.flush().await
    }

    /// Writes the lines before an invalid one, so that the user can resume there, and returns the error message.
    async fn stop_at_line(&mut self, cause: &str) -> CommandResult<String> {
        self.flush().await?;
        let (number, written) = (self.lines_queued + 1, written(self.produced, "earlier record"));
        Ok(match &mut self.sender {
            None => format!("cannot read line {number}: {cause}; fix it (this dry run wrote nothing)"),
            Some(sender) => {
                options::finish(sender).await?;
                format!("cannot read line {number}: {cause}; fix it and resume from there ({written})")
            }
        })
    }

    /// Prints the number of records produced.
    async fn finish(mut self) -> CommandResult {
        if let Some(sender) = &mut self.sender {
            options::finish(sender).await?;
        }
        let Arguments { change, sender, target, .. } = self.arguments;
        let status = if sender.options().acks == Acks::None { "sent" } else { "acknowledged" };
        let line =
            format!("{} {}", output::count(self.produced, "record"), change.verb(status, "would be written"));
        change.print_result(&line, target.json.then(|| json!({status: self.produced})))
    }

    fn parse(&self, line: InputLine) -> Result<Option<InputRecord>, String> {
        let Arguments { format, key_separator, null, partition, repartition, topic, .. } = self.arguments;
        if self.lines_queued == 0 && *format == InputFormat::Text && input::is_consumed_json(&line) {
            print_note(
                "each line becomes a value as it is; to restore the output of `consume --json`, use --format json",
            );
        }
        let key_separator = key_separator.as_deref().unwrap_or_default();
        let is_json = Part::ALL.map(|part| self.arguments.encode.applies_to(part));
        let parser = LineParser { format: *format, key_separator, null: null.as_deref(), is_json };
        let Some(mut record) = parser.parse(line)? else { return Ok(None) };
        record.partition = partition.or(record.partition.filter(|_| !repartition));
        match record.partition {
            Some(partition)
                if !self.partitions.is_empty() && self.partitions.binary_search(&partition).is_err() =>
            {
                Err(format!(
                    "it is for partition {partition}, but {topic} has {} (add partitions, or use --repartition)",
                    output::count(self.partitions.len(), "partition")
                ))
            }
            _ => Ok(Some(record)),
        }
    }

    async fn push(&mut self, record: &InputRecord) -> CommandResult {
        if self.sender.is_none() {
            self.produced += 1;
            return Ok(());
        }
        let size = record.size_bytes();
        let mut partition = self.choose_partition(record);
        let is_full =
            self.batches.get(&partition).is_some_and(|it| it.records.size_bytes() + size > BATCH_BYTES);
        if is_full || self.pending_bytes > PENDING_BYTES_MAX {
            self.flush().await?;
            self.sticky += 1;
            partition = self.choose_partition(record);
        }
        let timestamp =
            self.arguments.timestamp.or(record.timestamp).map_or_else(|| self.clock.wall(), Timestamp::new);
        let own = record.headers.iter().map(|(key, value)| (key.as_slice(), value.as_deref()));
        let common = self.headers.iter().map(|(key, value)| (key.as_bytes(), Some(value.as_bytes())));
        let headers: Vec<_> = own.chain(common).collect();
        let batch = self.batches.entry(partition).or_insert_with(|| Batch::new(partition, Instant::now()));
        let before = batch.records.size_bytes();
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        batch.records.push(&NewRecord { timestamp, key, value, headers: &headers });
        self.pending_bytes += batch.records.size_bytes() - before;
        Ok(())
    }

    fn choose_partition(&self, record: &InputRecord) -> i32 {
        match (record.partition, &record.key) {
            (Some(partition), _) => partition,
            (None, Some(key)) => partition_for_key(key, &self.partitions),
            (None, None) => self.partitions[self.sticky % self.partitions.len()],
        }
    }

    /// Sends the pending batches and awaits the responses.
    async fn flush(&mut self) -> CommandResult {
        let Some(sender) = self.sender.as_mut().filter(|_| !self.batches.is_empty()) else { return Ok(()) };
        self.pending_bytes = 0;
        let batches = std::mem::take(&mut self.batches).into_values().collect();
        let outcome = async {
            sender.send(batches).await?;
            sender.flush().await
        };
        let outcome = outcome.await;
        self.produced += sender.take_acknowledged().iter().map(|batch| batch.count).sum::<u64>();
        let (written, next) = (written(self.produced, "record"), self.lines_written + 1);
        self.lines_written = self.lines_queued;
        outcome.map_err(Failure::from).map_err(|failure| match next {
            1 => failure.with_hint(&written),
            _ => failure.with_hint(&format!("{written}, including all before line {next}")),
        })
    }
}

/// Formats a number of written records: `1 record was written`.
fn written(count: u64, noun: &str) -> String {
    format!("{} {} written", output::count(count, noun), if count == 1 { "was" } else { "were" })
}
