//! Tests of chosen formats, of `__consumer_offsets`, and of searches for what the console shows.

use anyhow::{Context, Result};
use kastle_console_tests::{Api, TIMEOUT, open};
use needs::wait::eventually;
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{BaseRecord, Producer};
use serde_json::{Value, json};

use super::support::{Topic, send};

/// Creates a topic with one partition and these keys and values.
fn topic_with(name: &str, records: &[(&[u8], &[u8])]) -> Result<Topic<'static>> {
    let topic = Topic::create(open(), name, &["-p", "1"])?;
    let producer = topic.producer(&[])?;
    for (key, value) in records {
        let headers = OwnedHeaders::new().insert(Header { key: "key", value: Some(*key) });
        send(&producer, BaseRecord::to(name).key(*key).payload(*value).headers(headers))?;
    }
    producer.flush(TIMEOUT)?;
    Ok(topic)
}

fn check_searches(topic: &Topic<'_>, searches: &[(&str, &str, &[u32])]) -> Result<()> {
    for (search, options, expected) in searches {
        let found = topic.read_all(&format!("from=oldest&search={}&{options}", Api::encode(search)))?;
        let offsets: Vec<_> = found.iter().filter_map(|record| record["offset"].as_str()).collect();
        assert_eq!(offsets, Vec::from_iter(expected.iter().map(u32::to_string)), "{search} with {options}");
    }
    Ok(())
}

#[test]
fn a_search_finds_json_in_any_spelling_and_by_field() -> Result<()> {
    // The default output of Python, PHP, Go and .NET, then indented JSON, and JSON in a string.
    let records: [(&[u8], &[u8]); 7] = [
        (br#"{"id": "\u00e4"}"#, br#"{"name": "M\u00fcller", "mood": "\ud83d\ude42", "paid": true}"#),
        (br#""\u6771\u4eac""#, br#"{"url":"https:\/\/example.com\/a","items":[{"n":1},{"n":12}]}"#),
        (b"go", br#"{"html":"\u003cb\u003e \u0026 \"x\"","items":[{"n":2}],"paid":false}"#),
        (b"net", br#"{"name":"M\u00DCLLER, Jo","phone":"\u002B49"}"#),
        (b"\xff\xfe", "{\n  \"name\" : \"Müller\",\n  \"paid\" : true\n}".as_bytes()),
        (b"wrapped", br#"{"after":"{\"city\": \"K\\u00f6ln\"}"}"#),
        (b"prose", b"name: Muller,Jo"),
    ];
    let find_key = "field=key&match=exact&case_sensitive=true";
    check_searches(
        &topic_with("records-spellings", &records)?,
        &[
            ("müller", "", &[0, 3, 4]),
            ("Müller", "case_sensitive=true", &[0, 4]),
            (r"M\u00fcller", "case_sensitive=true", &[0, 4]),
            ("🙂", "", &[0]),
            ("example.com/a", "", &[1]),
            ("<b> & \"x\"", "", &[2]),
            ("+49", "", &[3]),
            ("Köln", "", &[5]),
            (r#""paid": true"#, "", &[0, 4]),
            (r#""paid":true"#, "", &[0, 4]),
            (r#""name": "Mü\w+""#, "match=regex", &[0, 4]),
            ("ller,Jo", "", &[6]),
            (r#"{ "id": "ä" }"#, find_key, &[0]),
            ("東京", find_key, &[1]),
            ("東", find_key, &[]),
            ("key=fffe", "field=headers", &[4]),
            ("fffe", "field=key", &[4]),
            ("Müller", "path=name&match=exact", &[0, 4]),
            ("Müller", "path=mood", &[]),
            ("2", "path=items.n", &[1, 2]),
            ("2", "path=items.n&match=exact", &[2]),
            ("12", "path=items[0].n", &[]),
            ("^f", "path=paid&match=regex", &[2]),
            ("", "path=paid", &[0, 2, 4]),
            ("ä", "path=id&field=value", &[]),
        ],
    )
}

#[test]
fn a_chosen_format_applies_to_lists_searches_details_and_exports() -> Result<()> {
    let records: [(&[u8], &[u8]); 2] =
        [(&(-4711_i64).to_be_bytes(), &2.5_f64.to_be_bytes()), (b"short", b"")];
    let (topic, formats) = (topic_with("records-formats", &records)?, "key_format=int64&value_format=double");
    let shown = topic.read_all(&format!("from=oldest&{formats}"))?;
    assert_eq!(
        shown[0]["key"],
        json!({ "format": "number", "text": "-4711", "size_bytes": 8, "truncated": false })
    );
    assert_eq!(shown[1]["key"]["text"], "short");
    assert_eq!(shown[1]["key"]["error"], "cannot decode 5 bytes as a number of 8 bytes");
    check_searches(&topic, &[("-47", formats, &[0]), ("-47", "", &[]), ("686f", "key_format=hex", &[1])])?;
    let one = topic.get("records/one", &format!("partition=0&offset=0&{formats}"))?.ok()?;
    assert_eq!(one["value"]["text"], "2.5");
    let export =
        json!({ "format": "csv", "value_format": "double", "records": [{ "partition": 0, "offset": 0 }] });
    let csv = topic.post("records/export", export)?.text;
    assert!(csv.contains("2.5\"") && csv.contains("number"), "{csv}");
    assert_eq!(topic.get("records", "key_format=int7")?.status, 400);
    Ok(())
}

#[test]
fn committed_offsets_are_decoded_and_found_by_group() -> Result<()> {
    let source = topic_with("records-committed", &[(b"", b""), (b"", b"")])?;
    let commit = ["groups", "reset-offsets", &source.name, "-t", &source.name, "--to-latest", "--execute"];
    eventually(TIMEOUT, || open().kastle(&commit))?;
    let offsets = Topic { name: "__consumer_offsets".into(), ..source };
    // The commit may have created the topic.
    eventually(TIMEOUT, || offsets.page("limit=1"))?;
    let found = offsets.read_all("path=topic&search=records-committed&match=exact")?;
    let commit = found.first().context("no commit")?;
    let parsed =
        |part: &str| serde_json::from_str::<Value>(commit[part]["text"].as_str().unwrap_or_default());
    let name = "records-committed";
    assert_eq!(
        parsed("key")?,
        json!({ "type": "OffsetCommit", "group": name, "topic": name, "partition": 0 })
    );
    assert_eq!(
        (&commit["value"]["format"], &parsed("value")?["offset"]),
        (&json!("consumer_offsets"), &json!(2))
    );
    Ok(())
}
