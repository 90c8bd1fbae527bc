//! Compares the cost of producing to a topic with `confluent.value.schema.validation` and to one without.
//!
//! Validation costs time per record, so small records in full batches are its worst case. CORES is the broker's CPU
//! time per second with validation. One connection is served by one thread, so near 1 the broker is the limit.

use anyhow::{Result, ensure};
use kastle_cluster::run;
use model::{ErrorCode, LeaderEpoch, Offset};
use records::batch::{BatchBuilder, NewRecord};
use records::codec::Codec;

use crate::corpus::{self, SchemaVersion, VERSIONS_PER_SUBJECT};
use crate::produce::{self, Producer};
use crate::{Cost, median, start_cluster};

/// The compression, and the number of schema IDs that alternate within a batch.
const CASES: [(Codec, usize); 4] =
    [(Codec::None, 1), (Codec::None, VERSIONS_PER_SUBJECT), (Codec::Lz4, 1), (Codec::Zstd, 1)];
const ROUNDS: usize = 11;
/// Scales a round with `KASTLE_SIZE`. By default a case writes under 2 GB, which stays in the page cache.
const RECORDS_PER_VERSION: usize = 15;
/// About 16 KiB, the default `batch.size` of Java's producer.
const RECORDS_PER_BATCH: usize = 280;
/// The requests in one write. Two writes are in flight.
const WINDOW: usize = 8;

pub fn measure(size: usize) -> Result<()> {
    println!("\n{:<20}{:>32}{:>32}", "PRODUCE, 50-BYTE", "MILLION RECORDS/S", "BROKER CPU-NS/RECORD");
    let columns = format!("{:>10}{:>12}{:>10}", "PLAIN", "VALIDATED", "CHANGE");
    println!("{:<20}{columns}{columns}{:>8}", "VALUES", "CORES");
    CASES.into_iter().try_for_each(|(codec, ids)| compare(codec, ids, size * RECORDS_PER_VERSION))
}

fn compare(codec: Codec, ids: usize, records: usize) -> Result<()> {
    let (cluster, validated) = (start_cluster(1)?, SchemaVersion::at(0).topic());
    let (node, server) = (&cluster.nodes[0], cluster.bootstrap());
    let mut schemas = Producer::connect(&cluster, "_schemas")?;
    corpus::requests(0..VERSIONS_PER_SUBJECT)?.iter().try_for_each(|it| schemas.call(it, ErrorCode::None))?;
    run(&["topics", "create", "plain", "-b", &server])?;
    run(&[
        "topics",
        "create",
        &validated,
        "--config",
        "confluent.value.schema.validation=true",
        "-b",
        &server,
    ])?;
    let mut sides = Vec::new();
    for (name, of_unknown_id) in [("plain", ErrorCode::None), (&validated, ErrorCode::InvalidRecord)] {
        let mut producer = Producer::connect(&cluster, name)?;
        let request = produce::request(name, &batch(codec, ids))?;
        producer.call(&request, ErrorCode::None)?;
        producer.call(&produce::request(name, &batch(codec, VERSIONS_PER_SUBJECT + 1))?, of_unknown_id)?;
        sides.push((producer, request.repeat(WINDOW), Vec::new()));
    }
    for round in 0..ROUNDS {
        for side in [round % 2, 1 - round % 2] {
            let (producer, window, costs) = &mut sides[side];
            costs.push(Cost::of(node, || send(producer, window, records))?);
        }
    }
    let (plain, validated) = (&sides[0].2, &sides[1].2);
    print!("{:<20}", format!("{}, {ids} ID{}", codec.name(), if ids == 1 { "" } else { "s" }));
    let columns: [fn(&Cost) -> f64; 2] = [|cost| cost.per_second / 1e6, |cost| cost.cpu_seconds * 1e9];
    for column in columns {
        // Neighboring rounds share the state of the machine, so their ratio varies less than either does.
        let ratio =
            median(plain.iter().zip(validated).map(|(plain, validated)| column(validated) / column(plain)));
        let [plain, validated] = [plain, validated].map(|costs| column(&Cost::median(costs)));
        print!("{plain:>10.2}{validated:>12.2}{:>+9.1}%", (ratio - 1.0) * 100.0);
    }
    println!("{:>8.2}", median(validated.iter().map(|cost| cost.per_second * cost.cpu_seconds)));
    Ok(())
}

/// Returns a batch whose values cycle through the IDs from 1 to `ids`.
fn batch(codec: Codec, ids: usize) -> BatchBuilder {
    let mut batch = BatchBuilder::new(Offset::new(0), LeaderEpoch::new(-1)).codec(codec, None);
    for index in 0..RECORDS_PER_BATCH {
        let id = (index % ids + 1) as u32;
        let payload = format!(
            "customer-{:016x} SHIPPED {index:>11}",
            (index as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15)
        );
        let value = [&[0][..], &id.to_be_bytes(), payload.as_bytes()].concat();
        batch.push(&NewRecord { timestamp: produce::now(), value: Some(&value), ..NewRecord::default() });
    }
    batch
}

/// Produces at least `records` records, and returns their number.
fn send(producer: &mut Producer, window: &[u8], records: usize) -> Result<usize> {
    let windows = records.div_ceil(WINDOW * RECORDS_PER_BATCH);
    producer.send(window)?;
    for sent in 1..=windows {
        if sent < windows {
            producer.send(window)?;
        }
        for _ in 0..WINDOW {
            let code = producer.receive()?;
            ensure!(code == ErrorCode::None, "Produce failed with {code:?}");
        }
    }
    Ok(windows * WINDOW * RECORDS_PER_BATCH)
}
