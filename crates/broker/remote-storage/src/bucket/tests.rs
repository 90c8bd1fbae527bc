//! Buckets against mocks and real servers on loopback.
//!
//! Every bucket here is opened by [`try_open`], which hides the process's environment and diverts requests for any
//! other host to the mock. So no test can reach a metadata service or a cloud.

mod credentials;
mod faults;
mod mock;
mod network;
mod servers;

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use config::{NodeConfig, Properties, StoreLocation};
use disk::{Disk, MemDisk, OpenMode};
use net::Chunk;
use reqwest::{Request, Response, Url};

use super::http::{Clients, Http};
use super::upload::SINGLE_BYTES_MAX;
use super::{Bucket, client};
use crate::RemoteStorage;
use crate::bucket::tests::mock::Mock;

const NODE: &str = "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@h:2\n\
                    controller.listener.names=C\nlisteners=PLAINTEXT://:1,C://h:2\n\
                    remote.log.storage.system.enable=true\n";
const S3: &str = "location=s3://b/tier/ s3.endpoint=MOCK/";
const KEY: &str = "s3.access.key.id=me s3.secret.access.key=secret";
const VIRTUAL_HOSTED: &str = "s3.virtual.hosted.style.enable=true";
/// The smallest object that is uploaded in parts: four whole ones and a short one.
const MULTIPART: usize = SINGLE_BYTES_MAX + 1;

/// Sends requests for any host but loopback to the mock, and names their origin and route in headers.
#[derive(Debug)]
struct Loopback {
    inner: Arc<dyn Http>,
    route: &'static str,
    mock: Url,
}

#[async_trait]
impl Http for Loopback {
    async fn send(&self, mut request: Request) -> reqwest::Result<Response> {
        if request.url().host_str() != Some("127.0.0.1") {
            let origin = request.url().origin().ascii_serialization();
            request.headers_mut().insert("x-test-origin", origin.parse().expect("ASCII"));
            let mut url = self.mock.clone();
            url.set_path(request.url().path());
            url.set_query(request.url().query());
            *request.url_mut() = url;
        }
        request.headers_mut().insert("x-test-route", self.route.parse().expect("ASCII"));
        self.inner.send(request).await
    }
}

/// Opens a bucket. `settings` are words of the form `key=value`, without `remote.log.storage.`, or `VARIABLE=value`.
/// `MOCK` stands for the mock's URL.
fn try_open(mock: &Mock, settings: &str) -> Result<Bucket, String> {
    let settings = settings.replace("MOCK", &mock.url);
    let pairs: Vec<_> = settings.split_whitespace().filter_map(|word| word.split_once('=')).collect();
    let environment = |name: &str| pairs.iter().find(|(key, _)| *key == name).map(|(_, it)| (*it).to_owned());
    let mut properties = Properties::parse("server.properties", NODE.as_bytes()).expect("well-formed");
    for (key, value) in pairs.iter().filter(|(key, _)| !key.contains('_')) {
        properties.set(&format!("remote.log.storage.{key}"), &value.replace("SPACE", " "));
    }
    config::settle_remote(&mut properties, environment);
    let remote = NodeConfig::from_properties(&properties).map_err(|errors| errors.to_string())?.remote;
    let Some(StoreLocation::Bucket(config)) = remote.map(|remote| remote.location) else {
        panic!("no bucket")
    };
    let real = Clients::new(&config, &environment).map_err(|error| error.to_string())?;
    let divert = |inner, route| Arc::new(Loopback { inner, route, mock: mock.url.parse().expect("a URL") });
    let clients = Clients { proxied: divert(real.proxied, "proxied"), direct: divert(real.direct, "direct") };
    let mut retry = client::retry_config();
    (retry.backoff.init_backoff, retry.backoff.max_backoff) =
        (Duration::from_millis(1), Duration::from_millis(5));
    let client = client::build(&config, &environment, &clients, retry);
    client.and_then(|client| Bucket::new(&config, client)).map_err(|error| error.to_string())
}

fn open(mock: &Mock, settings: &str) -> Bucket {
    try_open(mock, settings).unwrap_or_else(|error| panic!("{error}"))
}

async fn s3() -> (Mock, Bucket) {
    let mock = Mock::start().await;
    let bucket = open(&mock, &format!("{S3} {KEY}"));
    (mock, bucket)
}

/// Returns `len` bytes as a range of a file followed by a trailer, like a segment, and as one buffer.
fn segment(len: usize) -> (Vec<Chunk>, Bytes) {
    // The period is prime, so no two parts are equal.
    let pattern: Vec<u8> = (0..251).collect();
    let bytes = Bytes::from(pattern.repeat(len / pattern.len() + 2));
    let file = MemDisk::new().open(Path::new("/log"), OpenMode::ReadWrite).expect("no fault");
    file.write_at(&bytes, 0).expect("no fault");
    let records = Chunk::File { file, offset: 1, len: len - 4 };
    (vec![records, Chunk::Bytes(bytes.slice(len - 3..=len))], bytes.slice(1..=len))
}

/// Checks the contract of [`RemoteStorage`], with objects of every size class.
async fn check_contract(bucket: &Bucket) {
    for (name, len) in [("t/0/a", 200_000), ("t%2E/0/a", MULTIPART)] {
        let (content, bytes) = segment(len);
        bucket.put(name, content).await.expect("the upload succeeds");
        assert!(bucket.read_all(name).await.expect("it exists") == bytes, "{name} differs");
        let end = len as u64;
        assert_eq!(bucket.read(name, end - 9..end).await.expect("it exists"), bytes[len - 9..]);
        let beyond = bucket.read(name, end - 9..end + 1).await.expect_err("it is shorter");
        assert_eq!(beyond.kind(), ErrorKind::UnexpectedEof, "{beyond}");
    }
    for name in ["t/0/e", "t/0/b", "t/0/c", "t/0/d", "t/1/a", "tt/0/a"] {
        bucket.put(name, vec![Chunk::Bytes(Bytes::new())]).await.expect("the upload succeeds");
    }
    assert_eq!(bucket.read_all("t/0/b").await.expect("it exists"), "");
    assert_eq!(bucket.list("t/0").await.expect("it is listed"), ["a", "b", "c", "d", "e"]);
    assert_eq!(bucket.list("t%2E/0").await.expect("it is listed"), ["a"]);
    assert!(bucket.list("t").await.expect("it is listed").is_empty(), "a folder is no object");
    for _ in 0..2 {
        bucket.remove("t/0/b").await.expect("it may be missing");
    }
    assert_eq!(bucket.list("t/0").await.expect("it is listed"), ["a", "c", "d", "e"]);
    for _ in 0..2 {
        bucket.clear("t").await.expect("it may be empty");
    }
    assert!(bucket.list("t/1").await.expect("it is listed").is_empty());
    assert_eq!(bucket.list("tt/0").await.expect("it is listed"), ["a"]);
    let missing = bucket.read_all("t/0/a").await.expect_err("it was deleted");
    assert_eq!(missing.kind(), ErrorKind::NotFound, "{missing}");
}

#[tokio::test]
async fn s3_meets_the_contract_on_few_connections() {
    let (mock, bucket) = s3().await;
    check_contract(&bucket).await;
    let before = mock.state().connections;
    for _ in 0..100 {
        bucket.read("t%2E/0/a", 0..1_000).await.expect("it exists");
    }
    let state = mock.state();
    assert!(state.connections < before + 10, "{} new connections", state.connections - before);
    assert_eq!(state.objects.keys().collect::<Vec<_>>(), ["tier/t%2E/0/a", "tier/tt/0/a"]);
}

#[tokio::test]
async fn every_location_form_maps_to_the_same_keys_and_endpoints() {
    let mock = Mock::start().await;
    for (settings, key, origin) in [
        ("location=s3://b", "t/a", "https://s3.us-east-1.amazonaws.com"),
        ("location=s3://b/ AWS_REGION=eu-west-1", "t/a", "https://s3.eu-west-1.amazonaws.com"),
        ("location=s3://b//x/y// s3.region=r AWS_REGION=other", "x/y/t/a", "https://s3.r.amazonaws.com"),
        (
            "location=s3://b/xSPACEy+é%20* s3.endpoint=http://minio:9000/",
            "x y+é%20*/t/a",
            "http://minio:9000",
        ),
    ] {
        let bucket = open(&mock, &format!("{settings} {KEY}"));
        bucket.put("t/a", Vec::new()).await.expect("the upload succeeds");
        assert_eq!(bucket.list("t").await.expect("it is listed"), ["a"]);
        assert_eq!(mock.last().header("x-test-origin"), origin);
        assert_eq!(std::mem::take(&mut mock.state().objects).keys().collect::<Vec<_>>(), [key]);
    }
}

#[tokio::test]
async fn a_virtual_hosted_bucket_is_named_in_the_host_only() {
    let mock = Mock::start().await;
    mock.script(|request| {
        let path = format!("/b{}", request.url.path());
        request.url.set_path(&path);
        None
    });
    for (settings, origin) in [
        ("s3.region=r", "https://b.s3.r.amazonaws.com"),
        ("s3.endpoint=http://store.test:9000/", "http://b.store.test:9000"),
    ] {
        let bucket = open(&mock, &format!("location=s3://b/tier {KEY} {VIRTUAL_HOSTED} {settings}"));
        bucket.put("t/a", Vec::new()).await.expect("the upload succeeds");
        assert_eq!(mock.last().target(), format!("{origin}/tier/t/a"));
        assert_eq!(bucket.list("t").await.expect("it is listed"), ["a"]);
        assert_eq!(mock.last().target(), format!("{origin}/"));
    }
    check_contract(&open(
        &mock,
        &format!("location=s3://b {KEY} {VIRTUAL_HOSTED} s3.endpoint=http://store.test"),
    ))
    .await;
}

#[tokio::test]
async fn invalid_settings_are_named_without_their_secrets() {
    let mock = Mock::start().await;
    for (settings, expected) in [
        (format!("{S3} {KEY} s3.endpoint=http://me:hush@minio"), "the endpoint of the remote storage is not"),
        (format!("{S3} {KEY} s3.endpoint=http://minio:port"), "the endpoint of the remote storage is not"),
        (format!("{S3} {KEY} proxy.url=http://me:hush@proxy:port"), "remote.log.storage.proxy.url is not"),
        (format!("{S3} {KEY} s3.session.token=hushSPACEhush"), "without spaces or line breaks"),
        (format!("{S3} {KEY} ssl.ca.location=/missing.pem"), "cannot read CA certificates from /missing.pem"),
        (format!("{S3} {KEY} location=s3://b/x/../y"), "the prefix x/../y/ has"),
        (format!("{S3} {KEY} {VIRTUAL_HOSTED}"), "b.127.0.0.1 is not a host name"),
        (format!("{S3} AWS_SESSION_TOKEN=hush"), "an access key needs"),
        (format!("{S3} AWS_EC2_METADATA_DISABLED=true"), "no access key or role is configured"),
        ("location=gs://b gcs.credentials.location=/missing.json".to_owned(), "/missing.json"),
        ("location=az://b azure.account.name=a azure.account.key=hush!".to_owned(), "Access Key"),
    ] {
        let error = try_open(&mock, &settings).err().unwrap_or_else(|| panic!("{settings} was accepted"));
        assert!(error.contains(expected) && !error.contains("hush"), "{settings}: {error}");
    }
}

#[tokio::test]
async fn sse_kms_is_requested_for_single_and_multipart_uploads() {
    let mock = Mock::start().await;
    let bucket = open(&mock, &format!("{S3} {KEY} s3.sse.kms.key.id=alias/tier"));
    for len in [100, MULTIPART] {
        bucket.put("a", segment(len).0).await.expect("the upload succeeds");
    }
    let state = mock.state();
    let creating: Vec<_> = state.requests.iter().filter(|it| it.query("uploadId").is_none()).collect();
    assert_eq!(creating.len(), 2);
    for request in creating {
        assert_eq!(request.header("x-amz-server-side-encryption"), "aws:kms");
        assert_eq!(request.header("x-amz-server-side-encryption-aws-kms-key-id"), "alias/tier");
    }
}
