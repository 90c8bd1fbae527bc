//! The location of the remote storage, with the connection settings of each object store.

use std::path::PathBuf;

use crate::secret::Secret;

/// The location of the remote storage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreLocation {
    /// A directory that all brokers share.
    Directory(PathBuf),
    /// A bucket in an object store.
    Bucket(Box<BucketConfig>),
}

/// A bucket or an Azure container, with its connection settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketConfig {
    /// The URL of the service, without a trailing slash.
    pub endpoint: String,
    /// The name of the bucket.
    pub bucket: String,
    /// The prefix of all object names: empty, or a folder and its slash.
    pub prefix: String,
    /// The protocol and its settings.
    pub service: BucketService,
    /// `remote.log.storage.ssl.ca.location`.
    pub ca: Option<PathBuf>,
    /// `remote.log.storage.proxy.url`, which may contain a password.
    pub proxy: Option<Secret>,
}

/// The kind of object store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BucketService {
    /// `s3://`
    S3(S3Config),
    /// `gs://`
    Gcs {
        /// The JSON key file of a service account.
        credentials: Option<PathBuf>,
    },
    /// `az://`
    Azure(AzureConfig),
}

/// `remote.log.storage.s3.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct S3Config {
    /// The region of the bucket.
    pub region: String,
    /// The access key id and its secret.
    pub key: Option<(String, Secret)>,
    /// The session token of a temporary key.
    pub session_token: Option<Secret>,
    /// Whether uploads carry `x-amz-checksum-sha256`.
    pub sends_checksum_header: bool,
    /// The KMS key for SSE-KMS.
    pub kms_key: Option<String>,
    /// Whether the bucket is named in the host instead of the path.
    pub is_virtual_hosted: bool,
}

/// `remote.log.storage.azure.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AzureConfig {
    /// The storage account.
    pub account: String,
    /// Its shared key.
    pub key: Option<Secret>,
    /// A shared access signature.
    pub sas_token: Option<Secret>,
}
