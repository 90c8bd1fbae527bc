//! The Rust program of `docs/guides/clients.md`. A test compares the two and runs this one.

use std::error::Error;
use std::time::Duration;

use rdkafka::consumer::{Consumer, StreamConsumer};
use rdkafka::producer::{FutureProducer, FutureRecord};
use rdkafka::{ClientConfig, Message};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", std::env::args().nth(1).ok_or("pass HOST:PORT")?);

    let producer: FutureProducer = config.clone().set("enable.idempotence", "true").create()?;
    let order = FutureRecord::to("orders").key("alice").payload("1 book");
    producer.send(order, Duration::ZERO).await.map_err(|(error, _)| error)?;

    let consumer: StreamConsumer =
        config.set("group.id", "billing").set("auto.offset.reset", "earliest").create()?;
    consumer.subscribe(&["orders"])?;
    let record = consumer.recv().await?;
    let text = |bytes: Option<&[u8]>| String::from_utf8_lossy(bytes.unwrap_or_default()).into_owned();
    println!("{}: {}", text(record.key()), text(record.payload()));
    Ok(())
}
