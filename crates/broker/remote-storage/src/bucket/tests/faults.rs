//! Stores that throttle, corrupt data, fail or return invalid responses.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use super::credentials::gce_token;
use super::mock::{Mock, ReceivedRequest, error, reply};
use super::{KEY, MULTIPART, S3, check_contract, open, s3, segment};
use crate::RemoteStorage;
use crate::bucket::upload::{MEMORY_BYTES_MAX, PARALLEL_PARTS_MAX, PART_BYTES};

fn is_part(request: &ReceivedRequest) -> bool {
    request.query("partNumber").is_some()
}

async fn wait_until(condition: impl Fn() -> bool) {
    let waiting = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), waiting).await.expect("the condition eventually holds");
}

#[tokio::test]
async fn every_kind_of_request_is_retried_after_a_transient_error() {
    let (mock, bucket) = s3().await;
    let mut errors =
        [(503, "SlowDown"), (200, "InternalError"), (429, ""), (400, "RequestTimeout")].iter().cycle();
    let mut failed = BTreeSet::new();
    // Every other attempt at each request fails.
    mock.script(move |request| {
        let name = format!("{} {}", request.method, request.url);
        let &(status, code) = errors.next()?;
        (!failed.remove(&name) && failed.insert(name)).then(|| error(status, code))
    });
    check_contract(&bucket).await;
    assert!(mock.state().uploads.is_empty());
}

#[tokio::test]
async fn requests_are_signed_with_the_time_of_a_store_whose_clock_differs() {
    let (mock, bucket) = s3().await;
    // The store's year is 2001, then 2033, and then this machine's.
    for seconds in [Some(1_000_000_000), Some(2_000_000_000), None] {
        let date =
            seconds.map_or_else(SystemTime::now, |it| SystemTime::UNIX_EPOCH + Duration::from_secs(it));
        let date = httpdate::fmt_http_date(date);
        let year = date.split(' ').nth(3).expect("an HTTP date").to_owned();
        let mut is_first = true;
        mock.script(move |request| {
            let signed = request.header("x-amz-date");
            let is_valid =
                if seconds.is_some() { signed.starts_with(&year) } else { !signed.starts_with("2033") };
            assert!(is_valid || std::mem::take(&mut is_first), "only the first request is rejected");
            let mut rejection = error(403, "RequestTimeTooSkewed");
            rejection.headers_mut().insert("date", date.parse().expect("ASCII"));
            (!is_valid).then_some(rejection)
        });
        bucket.put("t/a", segment(100).0).await.expect("the retry is accepted");
        assert_eq!(bucket.read_all("t/a").await.expect("the time is remembered"), segment(100).1);
    }
}

#[tokio::test]
async fn an_error_document_with_status_200_fails_every_operation() {
    let (mock, bucket) = s3().await;
    mock.script(|_| Some(error(200, "InternalError")));
    for error in [
        bucket.put("t/a", segment(100).0).await.err(),
        bucket.read("t/a", 0..10).await.err(),
        bucket.read_all("t/a").await.err(),
        bucket.list("t").await.err(),
        bucket.remove("t/a").await.err(),
        bucket.clear("t").await.err(),
    ] {
        let error = error.expect("it is an error");
        assert!(error.to_string().ends_with("HTTP 200 InternalError"), "{error}");
    }
}

#[tokio::test]
async fn an_incomplete_listing_is_an_error() {
    let (mock, bucket) = s3().await;
    for body in [
        "",
        "{}",
        "<html><body>Sign in</body></html>",
        "<ListAllMyBucketsResult></ListAllMyBucketsResult>",
        "<ListBucketResult><IsTruncated>false</IsTruncated>",
        "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>",
        "<ListBucketResult><NextContinuationToken>again</NextContinuationToken></ListBucketResult>",
    ] {
        mock.script(move |_| Some(reply(200, body)));
        assert_eq!(bucket.list("t").await.expect_err(body).kind(), ErrorKind::InvalidData, "{body}");
    }
    mock.script(|request| request.query("continuation-token").map(|_| error(200, "InternalError")));
    mock.state().objects.extend(["a", "b", "c"].map(|name| (format!("tier/t/{name}"), "".into())));
    bucket.list("t").await.expect_err("the second page is missing");
}

#[tokio::test]
async fn only_a_missing_object_is_not_found_and_permanent_errors_are_not_retried() {
    let (mock, bucket) = s3().await;
    for (status, code, expected) in [
        (404, "NoSuchKey", ErrorKind::NotFound),
        (404, "NoSuchBucket", ErrorKind::InvalidInput),
        (404, "Unrouted", ErrorKind::Other),
        (301, "PermanentRedirect", ErrorKind::InvalidInput),
        (403, "SignatureDoesNotMatch", ErrorKind::PermissionDenied),
        (400, "ExpiredToken", ErrorKind::PermissionDenied),
    ] {
        mock.script(move |_| Some(error(status, code)));
        let before = mock.count(|_| true);
        assert_eq!(bucket.read_all("t/a").await.expect_err(code).kind(), expected);
        assert_eq!(bucket.remove("t/a").await.is_ok(), expected == ErrorKind::NotFound, "{code}");
        assert_ne!(bucket.list("t").await.expect_err(code).kind(), ErrorKind::NotFound);
        assert_eq!(mock.count(|_| true), before + 3, "{code}");
    }
}

#[tokio::test]
async fn content_that_is_corrupted_in_transit_is_sent_again_and_never_downloaded() {
    let without_header = format!("{S3} {KEY} s3.checksum.header.enable=false");
    for settings in [format!("{S3} {KEY}").as_str(), &without_header, "location=gs://b/tier"] {
        let mock = Mock::start().await;
        let mut corrupted = BTreeSet::new();
        mock.script(move |request| {
            if request.method == "PUT" && corrupted.insert(request.url.to_string()) {
                request.body = [&[!request.body[0]], &request.body[1..]].concat().into();
            }
            gce_token(request)
        });
        let bucket = open(&mock, settings);
        for len in [100, MULTIPART] {
            let (content, bytes) = segment(len);
            bucket.put("a", content).await.expect("the second attempt succeeds");
            assert!(mock.state().objects["tier/a"] == bytes, "{settings} stored corrupt content");
        }
        assert_eq!(mock.count(|it| it.method == "GET" && it.url.path().starts_with("/b")), 0);
        let has_header = mock.count(|it| !it.header("x-amz-checksum-sha256").is_empty()) > 0;
        assert_eq!(has_header, settings == format!("{S3} {KEY}"));
    }
}

#[tokio::test]
async fn an_upload_fails_if_the_store_reports_another_checksum() {
    let (mock, bucket) = s3().await;
    mock.script(|_| {
        let mut reply = reply(200, "");
        reply.headers_mut().insert("x-amz-checksum-sha256", "AAAA".parse().expect("ASCII"));
        Some(reply)
    });
    assert_eq!(bucket.put("a", segment(100).0).await.expect_err("it differs").kind(), ErrorKind::InvalidData);
}

#[tokio::test]
async fn a_failed_multipart_upload_is_aborted() {
    let (mock, bucket) = s3().await;
    let fails_part =
        |it: &mut ReceivedRequest| (it.query("partNumber")? == "3").then(|| error(403, "AccessDenied"));
    let fails_completion = |it: &mut ReceivedRequest| {
        it.query("uploadId").filter(|_| it.method == "POST").map(|_| error(200, "Busy"))
    };
    for script in [fails_part, fails_completion] {
        mock.script(script);
        bucket.put("a", segment(MULTIPART).0).await.expect_err("a request fails");
        assert!(mock.state().uploads.is_empty() && mock.state().objects.is_empty());
        // A part that is being read holds its memory until the read ends.
        wait_until(|| bucket.upload_memory.available_permits() == MEMORY_BYTES_MAX).await;
    }
}

#[tokio::test]
async fn parts_run_in_parallel_within_the_memory_bound_and_are_aborted_on_shutdown() {
    let (mock, bucket) = s3().await;
    let bucket = Arc::new(bucket);
    mock.holds_parts.send_replace(true);
    let (content, _) = segment((PARALLEL_PARTS_MAX + 1) * PART_BYTES);
    let start = |name: &'static str| {
        let (bucket, content) = (bucket.clone(), content.iter().map(copy).collect());
        tokio::spawn(async move { bucket.put(name, content).await })
    };
    let first = start("a");
    wait_until(|| mock.count(is_part) >= PARALLEL_PARTS_MAX).await;
    let uploads = [first, start("b"), start("c")];
    wait_until(|| mock.count(is_part) >= MEMORY_BYTES_MAX / PART_BYTES && mock.state().uploads.len() == 3)
        .await;
    bucket.put("manifest", Vec::new()).await.expect("it does not wait for memory");
    assert_eq!(mock.count(|it| is_part(it) && it.url.path().ends_with('a')), PARALLEL_PARTS_MAX);
    assert_eq!(mock.count(is_part), MEMORY_BYTES_MAX / PART_BYTES);
    uploads.iter().for_each(tokio::task::JoinHandle::abort);
    bucket.close().await;
    wait_until(|| mock.state().uploads.is_empty()).await;
    assert_eq!(mock.state().objects.keys().collect::<Vec<_>>(), ["tier/manifest"]);
}

fn copy(chunk: &net::Chunk) -> net::Chunk {
    match chunk {
        net::Chunk::Bytes(bytes) => net::Chunk::Bytes(bytes.clone()),
        &net::Chunk::File { ref file, offset, len } => net::Chunk::File { file: file.clone(), offset, len },
    }
}
