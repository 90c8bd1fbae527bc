//! Tests of the API for transactions: open and hanging ones, and their effect on groups.

use anyhow::{Result, ensure};
use kastle_console_tests::{Api, RESTRICTED, TIMEOUT, open, secured};
use needs::wait::eventually;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use serde_json::{Value, json};

use crate::groups::fixture::{Fixture, expect, expect_rejection, has, post, producer_id};

const ABORT: &str = "transactions/abort";

/// Waits until a topic has hanging transactions with these values, and returns the first.
fn expect_hanging(api: &Api, topic: &str, expected: &Value) -> Result<Value> {
    eventually(TIMEOUT, || {
        let all = api.get("transactions/hanging")?;
        let items = all["items"].as_array().into_iter().flatten();
        let found: Value = items.filter(|it| it["topic"] == topic).cloned().collect();
        has(&found, expected)?;
        Ok(found[0].clone())
    })
}

#[test]
fn running_transaction_is_listed_and_holds_back_a_group_but_cannot_be_aborted() -> Result<()> {
    let mut kafka = Fixture::new(open())?;
    let api = open().api()?;
    kafka.topic("running-orders", &[2])?;
    kafka.commit("running-readers", "running-orders", &[2])?;
    let settings = [("transactional.id", "running/../<i>"), ("transaction.timeout.ms", "900000")];
    let producer: BaseProducer = kafka.config(&settings).create()?;
    producer.init_transactions(TIMEOUT)?;
    producer.begin_transaction()?;
    producer.send(BaseRecord::<(), str>::to("running-orders").payload("x")).map_err(|(error, _)| error)?;
    producer.flush(TIMEOUT)?;

    let expected = json!({
        "/items/*/id": ["running/../<i>"], "/items/0/state": "Ongoing", "/items/0/timeout_ms": 900_000,
        "/items/0/topics": [{"topic": "running-orders", "partitions": [0]}],
    });
    let listed = expect(&api, "transactions?search=running-orders", &expected)?;
    let group = expect(
        &api,
        "group?id=running-readers",
        &json!({"/partitions/items/0/stable": "2", "/lag_records": 1}),
    )?;
    ensure!(group["diagnosis"].to_string().contains("open_transaction"), "{group}");
    expect_hanging(&api, "running-orders", &json!({"": []}))?;
    let producer_id = &listed["items"][0]["producer_id"];
    let key =
        json!({"topic": "running-orders", "partition": 0, "start_offset": 2, "producer_id": producer_id});
    expect_rejection(&api, ABORT, &key, 409, "it does not hang")?;

    producer.commit_transaction(TIMEOUT)?;
    kafka.commit("running-readers", "running-orders", &[3])?;
    expect(&api, "transactions?search=running-orders", &json!({"/total": 0}))?;
    let caught_up =
        json!({"/lag_records": 1, "/lag_seconds": 0.0, "/diagnosis/summary": "The group is caught up."});
    expect(&api, "group?id=running-readers", &caught_up).map(drop)
}

#[test]
fn hanging_transaction_is_aborted_only_by_a_user_who_sees_all_transactional_ids() -> Result<()> {
    const TOPIC: &str = "public-hanging-orders";
    let mut kafka = Fixture::new(secured())?;
    kafka.topic(TOPIC, &[0, 3])?;
    kafka.hang(TOPIC, 1)?;
    let (admin, reader) = (secured().api()?, secured().api_as(2, RESTRICTED)?);
    let expected = json!({
        "/*/partition": [1], "/0/start_offset": "3", "/0/producer_id": producer_id(true).to_string(),
        "/0/blocked_records": 1, "/0/doubt": null,
    });
    let found = expect_hanging(&admin, TOPIC, &expected)?;
    expect_hanging(&reader, TOPIC, &json!({"/*/doubt": ["ACLs may hide its transactional id from you"]}))?;
    expect_rejection(&reader, ABORT, &found, 409, "may still be running")?;
    let mut of_other_producer = found.clone();
    of_other_producer["producer_id"] = json!(producer_id(false));
    expect_rejection(&admin, ABORT, &of_other_producer, 409, "no open transaction")?;

    let dry_run =
        ["transactions", "abort", "--topic", TOPIC, "--partition", "1", "--start-offset", "3", "--dry-run"];
    let printed = eventually(TIMEOUT, || secured().kastle(&dry_run))?;
    ensure!(printed.contains("would abort"), "{printed}");
    expect_hanging(&admin, TOPIC, &expected)?;

    // After a timeout, the retry may find that the first attempt has succeeded.
    let (status, body) = post(&admin, ABORT, &found)?;
    ensure!(status == 200 || status == 409, "{status}: {body}");
    expect_hanging(&admin, TOPIC, &json!({"": []}))?;
    let read = eventually(TIMEOUT, || {
        secured().kastle(&["consume", TOPIC, "--from-beginning", "--read-committed", "--exit-at-end"])
    })?;
    ensure!(read.lines().count() == 3, "the aborted record is readable: {read}");
    Ok(())
}
