//! Tests of the record routes, with records that librdkafka wrote.

mod decoding;
mod storage;
mod support;

use anyhow::{Result, ensure};
use kastle_console_tests::{Api, RESTRICTED, TIMEOUT, open, secured};
use needs::wait::eventually;
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{BaseRecord, Producer};
use serde_json::{Value, json};

use self::support::{LiveStream, NODE, Topic, now_ms, send, texts};

#[test]
fn pages_merge_the_partitions_by_time_without_gaps_or_repeats() -> Result<()> {
    let topic = Topic::create(open(), "records-pages", &["-p", "7"])?;
    let first_ms = now_ms() - 1_000_000;
    // Partition 5 is emptied, 6 stays empty, and 0 has most of the newest records.
    let partition_of = |at: i64| if at >= 270 && at % 10 > 0 { 0 } else { at as usize % 6 };
    for (partition, codec) in ["none", "gzip", "snappy", "lz4", "zstd", "none"].into_iter().enumerate() {
        let producer = topic.producer(&[("compression.type", codec), ("batch.num.messages", "9")])?;
        for at in (0..300).filter(|at| partition_of(*at) == partition) {
            let record = BaseRecord::to(&topic.name).partition(partition as i32).timestamp(first_ms + at);
            send(&producer, record.key(&"k".repeat(200)).payload(&at.to_string()))?;
        }
        producer.flush(TIMEOUT)?;
    }
    eventually(TIMEOUT, || open().kastle(&["records", "delete", &topic.name, "-p", "5", "--all", "--yes"]))?;
    let oldest_first: Vec<String> =
        (0..300).filter(|at| partition_of(*at) != 5).map(|at| at.to_string()).collect();
    let newest_first: Vec<String> = oldest_first.iter().rev().cloned().collect();

    assert_eq!(texts(&topic.page("")?.records), newest_first[..50]);
    assert_eq!(texts(&topic.read_all("limit=37")?), newest_first);
    assert_eq!(texts(&topic.read_all("from=oldest&limit=37")?), oldest_first);
    let compressions: Vec<Value> =
        topic.page("from=oldest&limit=5")?.records.iter().map(|it| it["compression"].clone()).collect();
    assert_eq!(compressions, ["none", "gzip", "snappy", "lz4", "zstd"]);

    let by_time = topic.page(&format!("time={}&limit=3", first_ms + 101))?;
    assert_eq!(texts(&by_time.records), ["102", "103", "104"]);
    let before =
        topic.page(&format!("direction=older&limit=3&cursor={}", by_time.cursor("opposite_cursor")))?;
    assert_eq!(texts(&before.records), ["100", "99", "98"]);
    assert_eq!(texts(&topic.page("offset=2&partitions=1-2,2&limit=3")?.records), ["13", "14", "19"]);
    let past_end = topic.page("offset=9000")?;
    assert!(
        past_end.records.is_empty()
            && past_end.start["notices"][0].to_string().contains("does not exist yet")
    );

    // Records that arrive later continue the newest page, also in a new partition.
    let newest = topic.page("limit=1")?;
    topic.grow(8)?;
    topic.write(7, ["later"])?;
    let query = format!("direction=newer&cursor={}", newest.cursor("opposite_cursor"));
    assert_eq!(texts(&topic.page(&query)?.records), ["later"]);

    for invalid in [
        "partitions=8",
        "partitions=0-2000000000",
        "offset=-1",
        "time=soon",
        "limit=0",
        "cursor=x",
        "serach=x",
    ] {
        assert_eq!(topic.get("records", invalid)?.status, 400, "{invalid}");
    }
    assert_eq!(topic.get("records", "cursor=1.1.0:0")?.status, 409);
    let missing = Topic { name: "records-missing".into(), ..topic };
    assert_eq!(missing.get("records", "")?.error(), (404, "UNKNOWN_TOPIC_OR_PARTITION".into()));
    assert_eq!(missing.post("records/produce", json!({ "value": null }))?.status, 404);
    Ok(())
}

#[test]
fn large_batches_in_many_partitions_do_not_hide_the_newest_records() -> Result<()> {
    let topic = Topic::create(open(), "records-wide", &["-p", "100", "-r", "1"])?;
    let (producer, first_ms) = (topic.producer(&[])?, now_ms() - 1_000_000);
    // The large records exceed both their partition's size limit in a response and its share of the memory.
    for at in 0..200 {
        let key = "k".repeat(if at % 20 == 19 { 300_000 } else { 1 });
        let record = BaseRecord::to(&topic.name).partition(at as i32 % 100).timestamp(first_ms + at);
        send(&producer, record.key(&key).payload(&at.to_string()))?;
    }
    producer.flush(TIMEOUT)?;
    let expected: Vec<String> = (0..200).map(|at| at.to_string()).collect();
    assert!(texts(&topic.page("limit=120")?.records).iter().eq(expected.iter().rev().take(120)));
    assert_eq!(texts(&topic.page("from=oldest&limit=200")?.records), expected);
    Ok(())
}

#[test]
fn aborted_and_open_transactions_are_hidden_and_explained() -> Result<()> {
    let topic = Topic::create(open(), "records-transactions", &["-p", "1"])?;
    let producer =
        topic.producer(&[("transactional.id", "records"), ("transaction.timeout.ms", "600000")])?;
    producer.init_transactions(TIMEOUT)?;
    let write = |value: &str, count: usize| -> Result<()> {
        producer.begin_transaction()?;
        (0..count).try_for_each(|_| send(&producer, BaseRecord::to(&topic.name).key("k").payload(value)))?;
        Ok(producer.flush(TIMEOUT)?)
    };
    write("committed", 2)?;
    producer.commit_transaction(TIMEOUT)?;
    write("aborted", 500)?;
    producer.abort_transaction(TIMEOUT)?;
    write("open", 1)?;
    topic.write(0, ["plain"])?;

    let page = topic.page("limit=2")?;
    assert_eq!(texts(&page.records), ["committed", "committed"]);
    assert_eq!(
        page.start["open_transactions"],
        json!([{ "partition": 0, "offset": "504", "hidden_offsets": "2" }])
    );
    assert_eq!(texts(&topic.read_all("from=oldest")?), ["committed", "committed"]);
    assert_eq!(texts(&topic.page("uncommitted=true&limit=3")?.records), ["plain", "open", "aborted"]);
    for (offset, state) in
        [(0, json!("committed")), (9, json!("aborted")), (504, json!("open")), (505, Value::Null)]
    {
        assert_eq!(
            topic.get("records/one", &format!("partition=0&offset={offset}"))?.ok()?["transaction"],
            state
        );
    }
    assert_eq!(topic.get("records/one", "partition=0&offset=2")?.status, 404);
    Ok(producer.commit_transaction(TIMEOUT)?)
}

#[test]
fn a_search_finds_every_match_and_says_when_it_is_incomplete() -> Result<()> {
    let topic = Topic::create(open(), "records-search", &["-p", "3"])?;
    let producer = topic.producer(&[("batch.num.messages", "100")])?;
    for at in 0..6_000 {
        let (key, value) = (format!("Order-{at}"), format!("{{\"n\":{at},\"city\":\"Köln\"}}"));
        let headers = OwnedHeaders::new().insert(Header { key: "trace", value: Some(&format!("t{at}t")) });
        // No partitioner would choose these partitions.
        send(
            &producer,
            BaseRecord::to(&topic.name).partition(at % 3).key(&key).payload(&value).headers(headers),
        )?;
    }
    send(&producer, BaseRecord::to(&topic.name).key(&4711_i64.to_be_bytes()).payload("long"))?;
    producer.flush(TIMEOUT)?;
    assert_eq!(texts(&topic.read_all("search=4711&field=key&match=exact")?), ["long"]);
    for (search, options, expected) in [
        ("Order-7", "field=key&match=exact&case_sensitive=true", &[7][..]),
        ("order-7", "field=key&match=exact", &[7]),
        ("order-5999", "case_sensitive=true", &[]),
        ("ORDER-5999", "from=oldest", &[5999]),
        ("Order-5999", "field=value", &[]),
        (":12,\"city\":\"KÖLN", "", &[12]),
        (r#""n":(1|20|300),"#, "match=regex&field=value&limit=2", &[1, 20, 300]),
        ("trace=t42t", "field=headers&match=exact", &[42]),
    ] {
        let found = topic.read_all(&format!("search={}&{options}", Api::encode(search)))?;
        let mut keys: Vec<&str> = found.iter().filter_map(|record| record["key"]["text"].as_str()).collect();
        keys.sort_unstable();
        assert_eq!(keys, expected.iter().map(|at| format!("Order-{at}")).collect::<Vec<_>>(), "{search}");
    }
    let limited = topic.request("search=absent&byte_limit=1")?.end;
    assert!(limited["complete"] == false && limited["remaining_offsets"] != "0", "{limited}");
    // One of these is the hex of the binary key.
    assert_eq!(topic.read_all("search=00&field=key&byte_limit=1&limit=20")?.len(), 105);
    let complete = topic.page("search=absent")?.end;
    assert_eq!((&complete["complete"], &complete["remaining_offsets"]), (&json!(true), &json!("0")));
    let invalid = topic.get("records", "search=(&match=regex")?;
    assert!(invalid.status == 400 && invalid.text.contains("unclosed group"), "{invalid:?}");
    Ok(())
}

#[test]
fn contents_are_shown_exactly_and_exported_in_full() -> Result<()> {
    let topic = Topic::create(open(), "records-contents", &["-p", "1"])?;
    let (producer, large) = (topic.producer(&[])?, "€".repeat(100_000));
    let contents: [[Option<&[u8]>; 2]; 5] = [
        [None, Some(b"")],
        [Some(b""), None],
        [Some(b"\xff\x00"), Some(b"{\"id\":12345678901234567890}")],
        [Some(b"12345678901234567890"), Some(b" =cmd|' /C calc'!A0")],
        [Some(b"large"), Some(large.as_bytes())],
    ];
    for [key, value] in contents {
        let headers = [Some(&b"1"[..]), None, Some(b""), Some(b"\x80")].into_iter();
        let headers = headers.fold(OwnedHeaders::new(), |all, value| all.insert(Header { key: "h", value }));
        send(&producer, BaseRecord { key, payload: value, ..BaseRecord::to(&topic.name).headers(headers) })?;
    }
    producer.flush(TIMEOUT)?;
    let shown = topic.read_all("from=oldest")?;
    let data = |format: &str, text: &str, size: usize| json!({ "format": format, "text": text, "size_bytes": size, "truncated": false });
    assert_eq!([&shown[0]["key"], &shown[0]["value"]], [&Value::Null, &data("text", "", 0)]);
    assert_eq!([&shown[1]["key"], &shown[1]["value"]], [&data("text", "", 0), &Value::Null]);
    assert_eq!(shown[2]["key"], data("binary", "ff00", 2));
    assert_eq!(shown[2]["value"], data("json", "{\"id\":12345678901234567890}", 27));
    let headers = [data("text", "1", 1), Value::Null, data("text", "", 0), data("binary", "80", 1)];
    assert_eq!(shown[0]["headers"], json!(headers.map(|value| json!({ "key": "h", "value": value }))));
    assert!(shown[4]["value"]["truncated"] == true && texts(&shown)[4] == "€".repeat(341));
    assert_eq!(topic.get("records/one", "partition=0&offset=4")?.ok()?["value"]["text"], large);

    for key in ["ff00", "FF00"] {
        assert_eq!(topic.read_all(&format!("search={key}&field=key&match=exact"))?, [shown[2].clone()]);
    }

    let positions = [4, 3, 2, 1, 0, 77].map(|offset| json!({ "partition": 0, "offset": offset }));
    let lines = topic.post("records/export", json!({ "format": "json", "records": positions }))?;
    assert_eq!(lines.header("kastle-missing-records"), Some("1"));
    let copy = Topic::create(open(), "records-copy", &["-p", "1"])?;
    open().kastle_with_input(&["produce", &copy.name, "--format", "json"], lines.text.as_bytes())?;
    for offset in 0..5 {
        let query = format!("partition=0&offset={offset}");
        assert_eq!(copy.get("records/one", &query)?.ok()?, topic.get("records/one", &query)?.ok()?);
    }
    let csv = topic.post("records/export", json!({ "format": "csv", "records": positions }))?;
    assert_eq!(
        csv.header("content-disposition"),
        Some("attachment; filename=\"records-records-contents.csv\"")
    );
    assert!(csv.text.starts_with("\u{feff}topic,") && csv.text.contains(&large));
    assert!(csv.text.contains(r#","'12345678901234567890","' =cmd|' /C calc'!A0","#));
    Ok(())
}

#[test]
fn a_produced_record_is_written_once_where_the_java_client_would_put_it() -> Result<()> {
    let topic = Topic::create(open(), "records-produce", &["-p", "5"])?;
    let producer = topic.producer(&[("partitioner", "murmur2")])?;
    send(&producer, BaseRecord::to(&topic.name).key("order-1").payload("librdkafka"))?;
    producer.flush(TIMEOUT)?;
    let partition = topic.page("")?.records[0]["partition"].clone();
    let record = json!({
        "key": { "text": "b3JkZXItMQ==", "encoding": "base64" },
        "value": null,
        "headers": [{ "key": "h", "value": { "text": "00 ff", "encoding": "hex" } }, { "key": "h", "value": null }],
        "request_id": "1",
    });
    for _ in 0..2 {
        assert_eq!(
            topic.post("records/produce", record.clone())?.ok()?,
            json!({ "partition": partition, "offset": "1" })
        );
    }
    let written = topic.read_all("")?;
    assert_eq!(texts(&written), ["null", "librdkafka"]);
    assert_eq!([&written[0]["key"]["text"], &written[0]["headers"][0]["value"]["text"]], ["order-1", "00ff"]);
    for (invalid, cause) in [
        (json!({ "key": { "text": "k" } }), "missing field `value`"),
        (json!({ "value": { "text": "0", "encoding": "hex" } }), "invalid hex"),
        (json!({ "value": null, "partition": 5 }), "no partition 5"),
        (json!({ "value": { "text": "x".repeat(1_100_000) } }), "max.message.bytes"),
        (json!({ "value": null, "topic": "__consumer_offsets" }), "internal topic"),
    ] {
        let response = topic.post("records/produce", invalid)?;
        assert!(response.status == 400 && response.text.contains(cause), "{response:?}");
    }
    Ok(())
}

#[test]
fn a_live_view_samples_a_burst_follows_new_partitions_and_resumes() -> Result<()> {
    let topic = Topic::create(open(), "records-live", &["-p", "1"])?;
    topic.write(0, ["before"])?;
    let mut stream = topic.follow("")?;
    topic.write(0, ["first"])?;
    assert_eq!(stream.until("first")?, (vec!["first".to_owned()], 0));
    topic.grow(2)?;
    topic.write(1, ["added"])?;
    assert_eq!(stream.until("added")?, (vec!["added".to_owned()], 0));
    let cursor = stream.cursor.clone();
    drop(stream);
    topic.write(0, (0..1_000).map(|at| at.to_string()))?;
    let (shown, skipped) = topic.follow(&format!("cursor={cursor}"))?.until("999")?;
    assert_eq!((shown.len(), skipped, shown[0].as_str()), (100, 900, "900"));
    Ok(())
}

#[test]
fn reads_are_authorized_audited_limited_and_end_with_the_session() -> Result<()> {
    let cluster = secured();
    let api = cluster.api_as(NODE, RESTRICTED)?;
    let described = Topic { api: api.clone(), ..Topic::create(cluster, "records-described", &["-p", "1"])? };
    assert_eq!(described.get("records", "")?.error(), (403, "TOPIC_AUTHORIZATION_FAILED".into()));
    eventually(TIMEOUT, || {
        cluster.kastle(&["acls", "add", RESTRICTED.name, "--allow", "Describe", "--topic", &described.name])
    })?;
    // The topic is empty, so only the explicit check can deny these.
    eventually(TIMEOUT, || {
        let export = json!({ "format": "csv", "records": [{ "partition": 0, "offset": 0 }] });
        let routes = [("records", "search=x"), ("records/live", ""), ("records/one", "partition=0&offset=0")];
        let reads = routes.into_iter().map(|(route, query)| LiveStream::open(&described, route, query));
        for read in reads {
            ensure!(
                read.is_err_and(|error| error.to_string().contains("Read is denied")),
                "a read was not denied"
            );
        }
        ensure!(described.post("records/export", export)?.text.contains("Read is denied"));
        let logs = (1..=3)
            .filter_map(|id| std::fs::read_to_string(cluster.dir().join(format!("audit{id}.log"))).ok());
        let is_denial =
            |line: &str| ["User:reader", "records-described", "Fetch"].iter().all(|it| line.contains(it));
        ensure!(logs.collect::<String>().lines().any(is_denial), "the denial is not audited");
        Ok(())
    })?;

    let public = Topic { api, ..Topic::create(cluster, "public-records", &["-p", "1"])? };
    assert_eq!(
        public.post("records/produce", json!({ "value": null }))?.error(),
        (403, "TOPIC_AUTHORIZATION_FAILED".into())
    );
    let mut streams = (0..3).map(|_| public.follow("")).collect::<Result<Vec<_>>>()?;
    let rejected = LiveStream::open(&public, "records/live", "").err().map(|error| error.to_string());
    assert!(
        rejected.as_ref().is_some_and(|it| it.contains("429") && it.contains("3 live views")),
        "{rejected:?}"
    );
    // The slot is released once the node notices the closed connection.
    streams.pop();
    streams.push(eventually(TIMEOUT, || public.follow(""))?);
    public.api.send("DELETE", "session", None)?.ok()?;
    streams.into_iter().try_for_each(LiveStream::await_close)
}
