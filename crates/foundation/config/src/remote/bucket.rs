//! Settings of a bucket in Amazon S3, Google Cloud Storage or Azure Blob Storage.
//!
//! Credentials are optional: without them the store uses the identity that the platform gives the process.

use std::path::PathBuf;

use config_types::{AzureConfig, BucketConfig, BucketService, EntryLocation, Properties, S3Config, Secret};

use crate::reader::Reader;

const CA: &str = "remote.log.storage.ssl.ca.location";
const PROXY: &str = "remote.log.storage.proxy.url";
const S3_ENDPOINT: &str = "remote.log.storage.s3.endpoint";
const S3_REGION: &str = "remote.log.storage.s3.region";
const S3_KEY_ID: &str = "remote.log.storage.s3.access.key.id";
const S3_SECRET: &str = "remote.log.storage.s3.secret.access.key";
const S3_TOKEN: &str = "remote.log.storage.s3.session.token";
const S3_CHECKSUM: &str = "remote.log.storage.s3.checksum.header.enable";
const S3_KMS_KEY: &str = "remote.log.storage.s3.sse.kms.key.id";
const S3_VIRTUAL_HOSTED: &str = "remote.log.storage.s3.virtual.hosted.style.enable";
const GCS_ENDPOINT: &str = "remote.log.storage.gcs.endpoint";
const GCS_CREDENTIALS: &str = "remote.log.storage.gcs.credentials.location";
const AZURE_ENDPOINT: &str = "remote.log.storage.azure.endpoint";
const AZURE_ACCOUNT: &str = "remote.log.storage.azure.account.name";
const AZURE_KEY: &str = "remote.log.storage.azure.account.key";
const AZURE_SAS: &str = "remote.log.storage.azure.sas.token";

/// The standard environment variables of each location scheme, and the keys that they are defaults for.
const VARIABLES: [(&str, &str, &str); 9] = [
    ("s3://", "AWS_REGION", S3_REGION),
    ("s3://", "AWS_ACCESS_KEY_ID", S3_KEY_ID),
    ("s3://", "AWS_SECRET_ACCESS_KEY", S3_SECRET),
    ("s3://", "AWS_SESSION_TOKEN", S3_TOKEN),
    ("s3://", "AWS_CA_BUNDLE", CA),
    ("gs://", "GOOGLE_APPLICATION_CREDENTIALS", GCS_CREDENTIALS),
    ("az://", "AZURE_STORAGE_ACCOUNT_NAME", AZURE_ACCOUNT),
    ("az://", "AZURE_STORAGE_ACCOUNT_KEY", AZURE_KEY),
    ("az://", "AZURE_STORAGE_SAS_TOKEN", AZURE_SAS),
];

/// Fills keys that the file does not set from the environment.
pub(super) fn apply_environment(
    properties: &mut Properties,
    location: &str,
    variable: impl Fn(&str) -> Option<String>,
) {
    let is_set = |key| properties.get(key).is_some();
    // A session token belongs to one key, and a credential in the file wins over another kind in the environment.
    let overridden =
        [(S3_TOKEN, is_set(S3_KEY_ID)), (AZURE_KEY, is_set(AZURE_SAS)), (AZURE_SAS, is_set(AZURE_KEY))];
    for (scheme, name, key) in VARIABLES {
        if !location.starts_with(scheme) || overridden.contains(&(key, true)) || properties.get(key).is_some()
        {
            continue;
        }
        if let Some(value) = variable(name).filter(|value| !value.trim().is_empty()) {
            properties.add(key, &value, EntryLocation::Environment(name));
        }
    }
}

/// Reads the settings for `SCHEME://PATH`. Returns `None` for an unknown scheme or an invalid bucket name.
pub(super) fn read(reader: &mut Reader<'_>, scheme: &str, path: &str) -> Option<BucketConfig> {
    let (bucket, folder) = path.split_once('/').unwrap_or((path, ""));
    let folder = folder.trim_matches('/');
    let (endpoint, service) = match scheme {
        "s3" => read_s3(reader),
        "gs" => {
            let endpoint = read_endpoint(reader, GCS_ENDPOINT, "https://storage.googleapis.com");
            (endpoint, BucketService::Gcs { credentials: reader.text(GCS_CREDENTIALS).map(PathBuf::from) })
        }
        "az" => read_azure(reader),
        _ => return None,
    };
    let is_name = |byte: u8| byte.is_ascii_alphanumeric() || b"-._:".contains(&byte);
    (!bucket.is_empty() && bucket.bytes().all(is_name)).then(|| BucketConfig {
        endpoint,
        bucket: bucket.to_owned(),
        prefix: if folder.is_empty() { String::new() } else { format!("{folder}/") },
        service,
        ca: reader.text(CA).map(PathBuf::from),
        proxy: read_word(reader, PROXY).map(Secret::new),
    })
}

fn read_s3(reader: &mut Reader<'_>) -> (String, BucketService) {
    let region = read_word(reader, S3_REGION).unwrap_or_default();
    let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
    let endpoint = read_endpoint(reader, S3_ENDPOINT, &format!("https://s3.{region}.{domain}"));
    let (id, secret) = (read_word(reader, S3_KEY_ID), reader.text(S3_SECRET));
    let session_token = read_word(reader, S3_TOKEN).map(Secret::new);
    if id.is_some() || secret.is_some() || session_token.is_some() {
        let halves = [(S3_KEY_ID, "AWS_ACCESS_KEY_ID", &id), (S3_SECRET, "AWS_SECRET_ACCESS_KEY", &secret)];
        for (key, variable, _) in halves.into_iter().filter(|(_, _, value)| value.is_none()) {
            let advice = format!("set it or {variable}, or remove the rest of the key to use an IAM role");
            reader.conflict(&[key], format!("an access key needs {key}"), advice);
        }
    }
    let config = S3Config {
        region,
        key: id.zip(secret.map(Secret::new)),
        session_token,
        sends_checksum_header: reader.flag(S3_CHECKSUM),
        kms_key: read_word(reader, S3_KMS_KEY),
        is_virtual_hosted: reader.flag(S3_VIRTUAL_HOSTED),
    };
    (endpoint, BucketService::S3(config))
}

fn read_azure(reader: &mut Reader<'_>) -> (String, BucketService) {
    let account = read_word(reader, AZURE_ACCOUNT).unwrap_or_else(|| {
        let advice = "set it, or AZURE_STORAGE_ACCOUNT_NAME in the environment";
        reader.conflict(&[AZURE_ACCOUNT], format!("an az:// location needs {AZURE_ACCOUNT}"), advice);
        String::new()
    });
    let endpoint = read_endpoint(reader, AZURE_ENDPOINT, &format!("https://{account}.blob.core.windows.net"));
    let (key, sas_token) = (read_word(reader, AZURE_KEY), read_word(reader, AZURE_SAS));
    let config = AzureConfig { account, key: key.map(Secret::new), sas_token: sas_token.map(Secret::new) };
    (endpoint, BucketService::Azure(config))
}

fn read_endpoint(reader: &mut Reader<'_>, key: &str, default: &str) -> String {
    let endpoint = reader.text(key).unwrap_or_else(|| default.to_owned());
    if !["http://", "https://"].iter().any(|scheme| endpoint.starts_with(scheme)) {
        reader.problem(key, "it must be a URL", "write for example http://minio:9000");
    }
    endpoint.trim_end_matches('/').to_owned()
}

/// Reads a value that is sent in an HTTP header or a URL.
fn read_word(reader: &mut Reader<'_>, key: &str) -> Option<String> {
    let word = reader.text(key)?.trim().to_owned();
    if !word.bytes().all(|byte| byte.is_ascii_graphic()) {
        reader.problem(key, "it must be ASCII without spaces or line breaks", "check how it was copied");
    }
    Some(word).filter(|word| !word.is_empty())
}
