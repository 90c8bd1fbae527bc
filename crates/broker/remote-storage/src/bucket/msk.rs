//! The tokens of Amazon MSK's IAM login. They are signed with the same credentials as the requests to a bucket.

use std::io;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use aws_credential_types::Credentials;
use aws_sigv4::http_request::{SignableBody, SignableRequest, SignatureLocation, SigningSettings, sign};
use aws_sigv4::sign::v4::SigningParams;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use config_types::{BucketConfig, BucketService, S3Config};
use net::TokenProvider;
use object_store::StaticCredentialProvider;
use object_store::aws::{AwsCredential, AwsCredentialProvider};
use reqwest::Url;

use crate::bucket::client::aws_role_credentials;
use crate::bucket::failure::OpenError;
use crate::bucket::http::{Environment, variable};

/// The same as in AWS's signers.
const LIFETIME: Duration = Duration::from_secs(900);

/// Signs a token for each connection: the presigned URL of the action `kafka-cluster:Connect`.
pub struct MskTokens {
    region: String,
    credentials: AwsCredentialProvider,
}

impl MskTokens {
    /// Chooses the source of credentials, without sending a request.
    pub fn open(region: &str, environment: Environment<'_>) -> Result<Self, OpenError> {
        let get = |name| variable(environment, &[name]);
        let credentials: AwsCredentialProvider =
            match get("AWS_ACCESS_KEY_ID").zip(get("AWS_SECRET_ACCESS_KEY")) {
                Some((key_id, secret_key)) => Arc::new(StaticCredentialProvider::new(AwsCredential {
                    key_id,
                    secret_key,
                    token: get("AWS_SESSION_TOKEN"),
                })),
                None => {
                    let s3 = S3Config {
                        region: region.to_owned(),
                        key: None,
                        session_token: None,
                        sends_checksum_header: false,
                        kms_key: None,
                        is_virtual_hosted: false,
                    };
                    // The library provides credentials only as a part of a bucket's client. The bucket gets no request.
                    let bucket = BucketConfig {
                        endpoint: String::new(),
                        bucket: "unused".to_owned(),
                        prefix: String::new(),
                        service: BucketService::S3(s3.clone()),
                        ca: get("AWS_CA_BUNDLE").map(Into::into),
                        proxy: None,
                    };
                    aws_role_credentials(&bucket, &s3, environment)?
                }
            };
        Ok(Self { region: region.to_owned(), credentials })
    }

    fn presign(&self, key: &AwsCredential) -> Result<Url, Box<dyn std::error::Error + Send + Sync>> {
        let mut url = Url::parse(&format!(
            "https://kafka.{}.amazonaws.com/?Action=kafka-cluster%3AConnect",
            self.region
        ))?;
        let mut settings = SigningSettings::default();
        (settings.signature_location, settings.expires_in) = (SignatureLocation::QueryParams, Some(LIFETIME));
        let identity =
            Credentials::new(&key.key_id, &key.secret_key, key.token.clone(), None, "kastle").into();
        let parameters =
            SigningParams::builder().identity(&identity).region(&self.region).name("kafka-cluster");
        let parameters = parameters.time(SystemTime::now()).settings(settings).build()?.into();
        let request =
            SignableRequest::new("GET", url.as_str(), std::iter::empty(), SignableBody::Bytes(&[]))?;
        let (signature, _) = sign(request, &parameters)?.into_parts();
        url.query_pairs_mut()
            .extend_pairs(signature.params())
            .append_pair("User-Agent", concat!("kastle/", env!("CARGO_PKG_VERSION")));
        Ok(url)
    }
}

#[async_trait]
impl TokenProvider for MskTokens {
    async fn token(&self) -> io::Result<String> {
        let key = self.credentials.get_credential().await;
        let key = key.map_err(|error| io::Error::other(format!("cannot get AWS credentials: {error}")))?;
        Ok(URL_SAFE_NO_PAD.encode(self.presign(&key).map_err(io::Error::other)?.as_str()))
    }
}
