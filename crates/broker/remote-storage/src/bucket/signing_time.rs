//! Signs S3 requests with the store's time while this node's clock differs from it, as the AWS SDKs do.
//!
//! S3 rejects a signature whose time is more than 15 minutes off, and the library always signs with the node's clock.

use std::sync::{Arc, PoisonError};
use std::time::{Duration, SystemTime};

use aws_credential_types::Credentials;
use aws_sigv4::http_request::{
    PercentEncodingMode, SignableBody, SignableRequest, SigningSettings, UriPathNormalizationMode, sign,
};
use aws_sigv4::sign::v4::SigningParams;
use locks::{Mutex, MutexGuard};
use object_store::aws::AwsCredentialProvider;
use object_store::client::HttpRequest;
use reqwest::header::{AUTHORIZATION, DATE};

use crate::bucket::failure::RequestFailure;
use crate::bucket::response::Response;

/// The difference from the store's time that is corrected. A rejection with a smaller one has another reason.
const SKEW_MAX: Duration = Duration::from_secs(4 * 60);
const PAYLOAD_HASH_HEADER: &str = "x-amz-content-sha256";
/// The headers that a signature adds.
const SIGNATURE_HEADERS: [&str; 2] = ["x-amz-date", "x-amz-security-token"];

/// The time of the signatures for one bucket.
#[derive(Clone, Debug)]
pub struct SigningTime {
    credentials: AwsCredentialProvider,
    region: String,
    /// Set while the clocks differ.
    comparison: Arc<Mutex<Option<Comparison>>>,
}

/// The two clocks at one moment.
#[derive(Clone, Copy, Debug)]
struct Comparison {
    own: SystemTime,
    store: SystemTime,
}

impl SigningTime {
    pub fn new(credentials: AwsCredentialProvider, region: String) -> Self {
        Self { credentials, region, comparison: Arc::default() }
    }

    /// Replaces the library's signature if the clocks differ. Returns the time of the signature.
    pub async fn correct(&self, request: &mut HttpRequest) -> Result<SystemTime, RequestFailure> {
        let (now, comparison) = (SystemTime::now(), *self.comparison());
        let Some(Comparison { own, store }) = comparison else { return Ok(now) };
        // After a step of this node's clock, the result is wrong, and the next rejection corrects it.
        let time = store + now.duration_since(own).unwrap_or_default();
        let signed = self.sign(request, time).await;
        signed.map_err(|error| RequestFailure::invalid(format!("cannot sign the request: {error}")))?;
        Ok(time)
    }

    /// Adopts the time of a `response` that rejects a signature from `signed_at`. Returns whether a retry may succeed.
    pub fn adopt(&self, response: &Response, signed_at: SystemTime) -> bool {
        let date =
            response.headers.get(DATE).and_then(|it| httpdate::parse_http_date(it.to_str().ok()?).ok());
        let is_rejection = matches!(response.status.as_u16(), 400 | 401 | 403);
        let Some(store) = date.filter(|it| is_rejection && is_skewed(*it, signed_at)) else { return false };
        let own = SystemTime::now();
        let comparison = is_skewed(store, own).then_some(Comparison { own, store });
        if std::mem::replace(&mut *self.comparison(), comparison).is_none() && comparison.is_some() {
            let store_time = httpdate::fmt_http_date(store);
            tracing::warn!(%store_time, "the clock differs from that of the remote storage, so requests are signed with the store's time; synchronize the clock");
        }
        true
    }

    async fn sign(
        &self,
        request: &mut HttpRequest,
        time: SystemTime,
    ) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let key = self.credentials.get_credential().await?;
        let identity =
            Credentials::new(&key.key_id, &key.secret_key, key.token.clone(), None, "kastle").into();
        for name in SIGNATURE_HEADERS.into_iter().chain([AUTHORIZATION.as_str()]) {
            request.headers_mut().remove(name);
        }
        // Unlike other services, S3 signs the path as it is.
        let mut settings = SigningSettings::default();
        settings.percent_encoding_mode = PercentEncodingMode::Single;
        settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;
        let parameters = SigningParams::builder().identity(&identity).region(&self.region).name("s3");
        let parameters = parameters.time(time).settings(settings).build()?.into();
        let headers = request.headers().iter().filter(|(name, _)| name.as_str().starts_with("x-amz-"));
        let headers = headers.filter_map(|(name, value)| Some((name.as_str(), value.to_str().ok()?)));
        let hash = request.headers().get(PAYLOAD_HASH_HEADER).ok_or("it has no payload hash")?.to_str()?;
        let body = SignableBody::Precomputed(hash.to_owned());
        let signable =
            SignableRequest::new(request.method().as_str(), request.uri().to_string(), headers, body)?;
        let (signature, _) = sign(signable, &parameters)?.into_parts();
        signature.apply_to_request_http1x(request);
        Ok(())
    }

    fn comparison(&self) -> MutexGuard<'_, Option<Comparison>> {
        self.comparison.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn is_skewed(one: SystemTime, other: SystemTime) -> bool {
    one.duration_since(other).unwrap_or_else(|error| error.duration()) > SKEW_MAX
}

#[cfg(test)]
mod tests {
    use object_store::StaticCredentialProvider;
    use object_store::aws::{AwsAuthorizer, AwsCredential};

    use super::*;

    #[tokio::test]
    async fn the_signature_equals_that_of_the_library() {
        let key =
            || AwsCredential { key_id: "me".into(), secret_key: "secret".into(), token: Some("t".into()) };
        let url = "http://store:9000/b/a%20b%2Bc/..d?uploadId=x%2Fy&partNumber=2";
        let request = hyper::Request::put(url).header("x-amz-checksum-sha256", "abc=");
        let mut request = request.body(b"records".to_vec().into()).expect("a valid request");
        let before = SystemTime::now();
        AwsAuthorizer::new(&key(), "s3", "eu-west-1")
            .try_authorize(&mut request, None)
            .expect("it is signed");
        let expected = request.headers().clone();

        let signer = SigningTime::new(Arc::new(StaticCredentialProvider::new(key())), "eu-west-1".to_owned());
        // The library does not return its time.
        for seconds in 0..600 {
            signer.sign(&mut request, before + Duration::from_secs(seconds)).await.expect("it is signed");
            if request.headers()["x-amz-date"] == expected["x-amz-date"] {
                break;
            }
        }
        assert_eq!(*request.headers(), expected);
    }
}
