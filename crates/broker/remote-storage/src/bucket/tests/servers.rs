//! Buckets against real servers, which validate signatures and checksums: SeaweedFS for S3, Azurite for Azure.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use needs::ports::free_ports;
use object_store::aws::{AwsAuthorizer, AwsCredential};
use object_store::azure::{AzureAccessKey, AzureAuthorizer, AzureCredential};
use object_store::client::{HttpRequest, HttpRequestBody};
use reqwest::Body;
use tempfile::TempDir;

use super::mock::Mock;
use super::{KEY, check_contract, open, segment};
use crate::RemoteStorage;

/// A server process and its directory.
struct Server(Child, TempDir);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

impl Server {
    fn start(command: &mut Command) -> Self {
        let directory = TempDir::new().expect("a temporary directory");
        let log = std::fs::File::create(directory.path().join("log")).expect("it is writable");
        let child = command.current_dir(directory.path()).stdout(Stdio::null()).stderr(log).spawn();
        Self(child.expect("the server starts"), directory)
    }

    /// Creates a bucket with a PUT to `url`, as soon as the server is ready.
    async fn create(&self, url: &str, sign: impl Fn(&mut HttpRequest)) {
        let tls = rustls::ClientConfig::builder_with_provider(tls::provider().into())
            .with_safe_default_protocol_versions()
            .map(|it| it.with_root_certificates(rustls::RootCertStore::empty()).with_no_client_auth());
        let client = reqwest::Client::builder().tls_backend_preconfigured(tls.expect("a TLS config"));
        let client = client.no_proxy().build().expect("an HTTP client");
        for _ in 0..1_200 {
            let request =
                hyper::Request::put(url).header("content-length", "0").body(HttpRequestBody::empty());
            let mut request = request.expect("a valid request");
            sign(&mut request);
            let response = client.execute(request.map(Body::wrap).try_into().expect("a valid URL")).await;
            if response.is_ok_and(|response| response.status().is_success()) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        panic!("cannot create {url}: {:?}", std::fs::read_to_string(self.1.path().join("log")));
    }
}

/// Finds a program in `variable` or on the path.
fn program(variable: &str, name: &str, trial: &str, how: &str) -> Command {
    let path = std::env::var_os(variable).map_or_else(|| PathBuf::from(name), PathBuf::from);
    let how = format!("{how}, and put it on the path or in {variable}");
    needs::program(&path, &[trial], &how).expect("the server is installed");
    Command::new(path)
}

/// Checks the errors for a wrong secret and for a bucket that does not exist.
async fn check_mistakes(mock: &Mock, settings: &str, wrong_secret: &str, wrong_bucket: &str) {
    let denied = open(mock, &format!("{settings} {wrong_secret}"));
    for error in [denied.list("t").await.err(), denied.put("a", segment(100).0).await.err()] {
        let error = error.expect("the signature is wrong");
        assert_eq!(error.kind(), ErrorKind::PermissionDenied, "{error}");
    }
    let missing = open(mock, &format!("{settings} {wrong_bucket}"));
    let error = missing.read_all("a").await.expect_err("there is no such bucket");
    assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error}");
}

#[tokio::test]
#[ignore = "needs SeaweedFS (micromamba install -c conda-forge seaweedfs); run with --include-ignored"]
async fn seaweedfs_meets_the_contract() {
    let how = "micromamba install -c conda-forge seaweedfs";
    let mut weed = program("KASTLE_WEED", "weed", "version", how);
    let ports = free_ports::<8>().expect("free ports");
    weed.args(["server", "-s3", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"]);
    weed.args([
        "-master.volumeSizeLimitMB=100",
        "-volume.max=30",
        "-volume.minFreeSpace=0",
        "-s3.port.iceberg=0",
    ]);
    for (service, ports) in ["s3", "master", "volume", "filer"].iter().zip(ports.chunks(2)) {
        weed.args([format!("-{service}.port={}", ports[0]), format!("-{service}.port.grpc={}", ports[1])]);
    }
    let server = Server::start(weed.envs([("AWS_ACCESS_KEY_ID", "me"), ("AWS_SECRET_ACCESS_KEY", "secret")]));
    let endpoint = format!("http://127.0.0.1:{}", ports[0]);
    let key = AwsCredential { key_id: "me".to_owned(), secret_key: "secret".to_owned(), token: None };
    let signer = AwsAuthorizer::new(&key, "s3", "us-east-1");
    server
        .create(&format!("{endpoint}/bucket"), |it| signer.try_authorize(it, None).expect("it is signed"))
        .await;
    let (mock, settings) =
        (Mock::start().await, format!("location=s3://bucket/aSPACEb+c s3.endpoint={endpoint} {KEY}"));
    check_contract(&open(&mock, &settings)).await;
    check_mistakes(&mock, &settings, "s3.secret.access.key=wrong", "location=s3://missing").await;
}

#[tokio::test]
#[ignore = "needs Azurite (npm install azurite); run with --include-ignored"]
async fn azurite_meets_the_contract() {
    let mut azurite = program("KASTLE_AZURITE", "azurite-blob", "--version", "npm install azurite");
    let [port] = free_ports().expect("a free port");
    azurite.args(["--silent", "--disableTelemetry", "--skipApiVersionCheck", "--blobHost", "127.0.0.1"]);
    let server =
        Server::start(azurite.args(["--blobPort", &port.to_string()]).env("AZURITE_ACCOUNTS", "acct:AAAA"));
    let endpoint = format!("http://127.0.0.1:{port}/acct");
    let key = AzureCredential::AccessKey(AzureAccessKey::try_new("AAAA").expect("base64"));
    let sign =
        |it: &mut HttpRequest| AzureAuthorizer::new(&key, "acct").try_authorize(it).expect("it is signed");
    server.create(&format!("{endpoint}/container?restype=container"), sign).await;
    let account = "azure.account.name=acct azure.account.key=AAAA";
    let (mock, settings) =
        (Mock::start().await, format!("location=az://container/tier azure.endpoint={endpoint} {account}"));
    check_contract(&open(&mock, &settings)).await;
    check_mistakes(&mock, &settings, "azure.account.key=BBBB", "location=az://missing").await;
}
