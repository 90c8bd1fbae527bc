//! Every source of credentials, against a mock of its provider.

use std::io::{ErrorKind, Write};

use tempfile::NamedTempFile;

use super::mock::{Mock, ReceivedRequest, Reply, reply};
use super::{KEY, S3, check_contract, open};
use crate::{Bucket, RemoteStorage};

const ENV_KEY: &str = "AWS_ACCESS_KEY_ID=env AWS_SECRET_ACCESS_KEY=secret AWS_SESSION_TOKEN=env-token";
const AZURE: &str = "location=az://b/tier azure.account.name=acct";
const FUTURE: &str = "2100-01-01T00:00:00Z";

fn file(text: &str) -> NamedTempFile {
    let mut file = NamedTempFile::new().expect("a temporary file");
    file.write_all(text.as_bytes()).expect("it is writable");
    file
}

fn aws_credentials(id: &str, expiration: &str) -> Reply {
    let key = format!(r#""AccessKeyId":"{id}","SecretAccessKey":"s","Token":"{id}-token""#);
    reply(200, format!(r#"{{{key},"Expiration":"{expiration}"}}"#))
}

/// Acts as the metadata server of Google Compute Engine, at whichever address the library tries.
pub fn gce_token(request: &mut ReceivedRequest) -> Option<Reply> {
    let is_token = request.url.path().ends_with("/service-accounts/default/token");
    (is_token && request.header("metadata-flavor") == "Google" && request.header("x-test-route") == "direct")
        .then(|| reply(200, r#"{"access_token":"gce","expires_in":3600}"#))
}

/// Checks that a request is signed with the key `id` and carries `token`.
async fn check_signed(mock: &Mock, bucket: &Bucket, id: &str, token: &str) {
    bucket.list("t").await.expect("it is listed");
    let request = mock.last();
    assert!(request.header("authorization").contains(&format!("Credential={id}/")), "{request:?}");
    assert_eq!(request.header("x-amz-security-token"), token);
}

#[tokio::test]
async fn a_session_token_is_sent_with_its_own_key_only() {
    let mock = Mock::start().await;
    check_signed(&mock, &open(&mock, &format!("{S3} {ENV_KEY}")), "env", "env-token").await;
    check_signed(&mock, &open(&mock, &format!("{S3} {KEY} {ENV_KEY}")), "me", "").await;
    check_signed(&mock, &open(&mock, &format!("{S3} {KEY} s3.session.token=own {ENV_KEY}")), "me", "own")
        .await;
}

#[tokio::test]
async fn an_instance_profile_is_read_with_imdsv2_and_cached() {
    for (settings, origin) in
        [("", "http://169.254.169.254"), ("AWS_EC2_METADATA_SERVICE_ENDPOINT=MOCK/", "")]
    {
        let mock = Mock::start().await;
        mock.script(move |request| {
            let path = request.target().strip_prefix(&format!("{origin}/latest/"))?.to_owned();
            assert_eq!(request.header("x-test-route"), "direct");
            Some(match (path.as_str(), request.header("x-aws-ec2-metadata-token")) {
                ("api/token", _) => reply(200, "session"),
                ("meta-data/iam/security-credentials/", "session") => reply(200, "broker"),
                ("meta-data/iam/security-credentials/broker", "session") => aws_credentials("ec2", FUTURE),
                _ => reply(401, ""),
            })
        });
        let bucket = open(&mock, &format!("{S3} {settings}"));
        for _ in 0..2 {
            check_signed(&mock, &bucket, "ec2", "ec2-token").await;
        }
        assert_eq!(mock.count(|it| it.url.path().starts_with("/latest")), 3);
    }
}

#[tokio::test]
async fn irsa_exchanges_the_web_identity_token_at_sts() {
    let token = file("jwt");
    for (settings, target) in
        [("", "https://sts.us-east-1.amazonaws.com/"), ("AWS_ENDPOINT_URL_STS=MOCK/sts", "/sts")]
    {
        let mock = Mock::start().await;
        mock.script(move |request| {
            let is_valid =
                request.query("WebIdentityToken")? == "jwt" && request.query("RoleArn")? == "arn:role";
            let document = format!(
                "<R><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>irsa</AccessKeyId>\
                 <SecretAccessKey>s</SecretAccessKey><SessionToken>irsa-token</SessionToken>\
                 <Expiration>{FUTURE}</Expiration></Credentials></AssumeRoleWithWebIdentityResult></R>"
            );
            (is_valid && request.target() == target).then(|| reply(200, document))
        });
        let role = format!("AWS_ROLE_ARN=arn:role AWS_WEB_IDENTITY_TOKEN_FILE={}", token.path().display());
        check_signed(&mock, &open(&mock, &format!("{S3} {role} {settings}")), "irsa", "irsa-token").await;
    }
}

#[tokio::test]
async fn an_ecs_task_role_is_read_from_a_relative_or_a_full_uri() {
    let full = "AWS_CONTAINER_CREDENTIALS_FULL_URI=MOCK/v2/id";
    for (settings, target, authorization) in [
        ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=/v2/id", "http://169.254.170.2/v2/id", ""),
        (full, "/v2/id", ""),
        (format!("{full} AWS_CONTAINER_AUTHORIZATION_TOKEN=agent").as_str(), "/v2/id", "agent"),
    ] {
        let mock = Mock::start().await;
        mock.script(move |request| {
            let seen = (request.header("authorization"), request.header("x-test-route"));
            (request.target() == target && seen == (authorization, "direct"))
                .then(|| aws_credentials("ecs", FUTURE))
        });
        check_signed(&mock, &open(&mock, &format!("{S3} {settings}")), "ecs", "ecs-token").await;
    }
}

#[tokio::test]
async fn eks_pod_identity_renews_expired_credentials_with_the_rotated_token() {
    let (mock, token) = (Mock::start().await, file("first\n"));
    mock.script(|request| {
        (request.url.path() == "/v1")
            .then(|| aws_credentials(request.header("authorization"), "2020-01-01T00:00:00Z"))
    });
    let agent = "AWS_CONTAINER_CREDENTIALS_FULL_URI=MOCK/v1 AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";
    let bucket = open(&mock, &format!("{S3} {agent}={}", token.path().display()));
    check_signed(&mock, &bucket, "first", "first-token").await;
    std::fs::write(token.path(), "second").expect("it is writable");
    check_signed(&mock, &bucket, "second", "second-token").await;
}

#[tokio::test]
async fn a_missing_role_is_not_a_missing_object() {
    let mock = Mock::start().await;
    mock.script(|_| Some(reply(404, "")));
    let bucket = open(&mock, &format!("{S3} AWS_EC2_METADATA_SERVICE_ENDPOINT=MOCK"));
    let error = bucket.remove("t/a").await.expect_err("there are no credentials");
    assert_eq!(error.kind(), ErrorKind::PermissionDenied);
    assert!(error.to_string().contains("cannot get credentials from http://127.0.0.1"), "{error}");
}

#[tokio::test]
async fn gcs_meets_the_contract_with_the_identity_of_the_machine() {
    let mock = Mock::start().await;
    mock.script(gce_token);
    check_contract(&open(&mock, "location=gs://b/tier")).await;
    let request = mock.last();
    assert_eq!(request.header("x-test-origin"), "https://storage.googleapis.com");
    assert_eq!(request.header("authorization"), "Bearer gce");
}

#[tokio::test]
#[ignore = "needs openssl (apt-get install openssl); run with --include-ignored"]
async fn gcs_signs_a_token_with_the_key_of_a_service_account() {
    let openssl = std::path::Path::new("openssl");
    needs::program(openssl, &["version"], "apt install openssl").expect("openssl");
    let pem = std::process::Command::new(openssl).args(["genrsa", "2048"]).output().expect("it runs").stdout;
    let pem = String::from_utf8(pem).expect("ASCII").replace('\n', "\\n");
    let account = r#""type":"service_account","private_key_id":"1","client_email":"broker@example.com""#;
    let (mock, key) = (Mock::start().await, file(&format!(r#"{{{account},"private_key":"{pem}"}}"#)));
    let settings =
        format!("location=gs://b gcs.endpoint=MOCK GOOGLE_APPLICATION_CREDENTIALS={}", key.path().display());
    open(&mock, &settings).list("t").await.expect("it is listed");
    assert!(mock.last().header("authorization").starts_with("Bearer eyJ"));
}

#[tokio::test]
async fn a_malformed_gcs_key_file_is_not_quoted() {
    let (mock, key) = (Mock::start().await, file(r#"{"type":"hush"}"#));
    let settings =
        format!("location=gs://b gcs.endpoint=MOCK gcs.credentials.location={}", key.path().display());
    let error = super::try_open(&mock, &settings).err().expect("an invalid key");
    assert!(error.contains("is not a service account's JSON key") && !error.contains("hush"), "{error}");
}

#[tokio::test]
async fn azure_uses_a_sas_token_a_workload_identity_a_client_secret_or_a_managed_identity() {
    let (mock, token) = (Mock::start().await, file("federated"));
    mock.script(|request| {
        let form = String::from_utf8_lossy(&request.body);
        let name = match (request.target().as_str(), request.header("x-test-route")) {
            ("http://169.254.169.254/metadata/identity/oauth2/token", "direct") => "managed",
            ("https://login.microsoftonline.com/tenant/oauth2/v2.0/token", "proxied") => {
                ["federated", "password"].into_iter().find(|it| form.contains(&format!("={it}&")))?
            }
            _ => {
                return Some(reply(
                    200,
                    "\u{feff}<EnumerationResults><Blobs/><NextMarker/></EnumerationResults>",
                ));
            }
        };
        Some(reply(
            200,
            format!(r#"{{"access_token":"{name}","expires_in":3600,"expires_on":"4102444800"}}"#),
        ))
    });
    let client = "AZURE_CLIENT_ID=client AZURE_TENANT_ID=tenant";
    for (settings, authorization, signature) in [
        ("azure.sas.token=?sv=1&sig=a%2Bb AZURE_STORAGE_ACCOUNT_KEY=AAAA".to_owned(), "", Some("a+b")),
        (format!("{client} AZURE_FEDERATED_TOKEN_FILE={}", token.path().display()), "Bearer federated", None),
        (format!("{client} AZURE_CLIENT_SECRET=password"), "Bearer password", None),
        (String::new(), "Bearer managed", None),
    ] {
        open(&mock, &format!("{AZURE} {settings}")).list("t").await.expect("it is listed");
        let request = mock.last();
        assert_eq!(request.target(), "https://acct.blob.core.windows.net/b");
        assert_eq!(
            (request.header("authorization"), request.query("sig").as_deref()),
            (authorization, signature)
        );
    }
}

#[tokio::test]
async fn errors_never_contain_a_credential_that_the_server_echoes() {
    let token = file("hush");
    for settings in [
        format!("{S3} {KEY} s3.session.token=hush"),
        format!("{S3} AWS_ROLE_ARN=r AWS_WEB_IDENTITY_TOKEN_FILE={}", token.path().display()),
        format!("{S3} AWS_CONTAINER_CREDENTIALS_FULL_URI=MOCK/v1 AWS_CONTAINER_AUTHORIZATION_TOKEN=hush"),
        format!("{AZURE} azure.sas.token=sig=hush%2B"),
    ] {
        let mock = Mock::start().await;
        let bucket = open(&mock, &settings);
        for status in [403, 500] {
            mock.script(move |request| {
                let echo = format!("{} {:?}", request.url, request.headers).replace('&', "&amp;");
                assert!(echo.contains("hush"), "{echo}");
                let secret =
                    ["x-amz-security-token", "authorization"].map(|name| request.header(name)).join(" ");
                let message = format!("{secret} {:?} {echo}", request.query("sig"));
                Some(reply(status, format!("<Error><Message>{message}</Message><Token>hush</Token></Error>")))
            });
            let error = bucket.read_all("t/a").await.expect_err("it is rejected");
            assert_eq!(error.kind() == ErrorKind::PermissionDenied, status == 403, "{error}");
            assert!(!format!("{error} {error:?}").contains("hush"), "{error}");
        }
    }
    let mock = Mock::start().await;
    mock.script(|_| Some(reply(200, "\"hush\"")));
    let bucket = open(&mock, &format!("{S3} AWS_CONTAINER_CREDENTIALS_FULL_URI=MOCK/v1"));
    let error = bucket.list("t").await.expect_err("the credentials are malformed");
    assert!(!error.to_string().contains("hush"), "{error}");
}
