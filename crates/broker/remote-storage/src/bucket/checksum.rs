//! Upload checksums: the store validates one for each object and each part, and rejects a mismatch.
//!
//! The library adds SHA-256 for S3, and nothing for the other two services.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http_body_util::BodyExt;
use md5::{Digest, Md5};
use object_store::azure::{AzureAuthorizer, AzureCredentialProvider};
use object_store::client::{HttpRequest, HttpRequestBody};
use reqwest::Method;
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderValue};

use crate::bucket::failure::RequestFailure;

const S3_HEADER: &str = "x-amz-checksum-sha256";
const GCS_HEADER: &str = "x-goog-hash";
const AZURE_HEADER: &str = "content-md5";

/// The checksum that a service validates.
#[derive(Clone, Debug)]
pub enum Checksum {
    /// SHA-256.
    S3,
    /// CRC-32C.
    Gcs,
    /// MD5.
    Azure {
        /// The account and its shared key, whose signature covers the checksum header.
        signer: Option<(String, AzureCredentialProvider)>,
    },
}

impl Checksum {
    /// Adds the checksum to an upload, and returns its value.
    pub async fn add(&self, request: &mut HttpRequest) -> Result<Option<HeaderValue>, RequestFailure> {
        if request.method() != Method::PUT {
            return Ok(None);
        }
        let value = match self {
            Self::S3 => return Ok(request.headers().get(S3_HEADER).cloned()),
            Self::Gcs => {
                let pieces = pieces(request.body().clone()).await;
                let crc = pieces.iter().fold(0, |crc, piece| crc32c::crc32c_append(crc, piece));
                format!("crc32c={}", BASE64_STANDARD.encode(crc.to_be_bytes()))
            }
            Self::Azure { .. } => {
                let pieces = pieces(request.body().clone()).await;
                BASE64_STANDARD.encode(pieces.iter().fold(Md5::new(), Md5::chain_update).finalize())
            }
        };
        let value = HeaderValue::try_from(value).expect("base64 is a valid header value");
        request.headers_mut().insert(self.header(), value.clone());
        if let Self::Azure { signer: Some((account, provider)) } = self {
            let failed = |error| RequestFailure::invalid(format!("cannot sign the request: {error}"));
            let key = provider.get_credential().await.map_err(failed)?;
            request.headers_mut().remove(AUTHORIZATION);
            AzureAuthorizer::new(&key, account).try_authorize(request).map_err(failed)?;
        }
        Ok(Some(value))
    }

    /// Compares the checksum that was sent with the one that the store reports, if it reports one.
    pub fn verify(&self, sent: &HeaderValue, response: &HeaderMap) -> Result<(), RequestFailure> {
        let values = response.get_all(self.header()).iter().filter_map(|value| value.to_str().ok());
        let mut reported = values.flat_map(|value| value.split(',')).map(str::trim);
        let reported = match self {
            Self::Gcs => reported.find(|value| value.starts_with("crc32c=")),
            Self::S3 => reported.find(|value| !value.is_empty()),
            // For a block list, implementations differ in what the response's Content-MD5 covers.
            Self::Azure { .. } => None,
        };
        match reported {
            Some(reported) if sent != reported => Err(RequestFailure::invalid(
                "the store reports a checksum that differs from the uploaded content's",
            )),
            _ => Ok(()),
        }
    }

    fn header(&self) -> &'static str {
        match self {
            Self::S3 => S3_HEADER,
            Self::Gcs => GCS_HEADER,
            Self::Azure { .. } => AZURE_HEADER,
        }
    }
}

/// Returns the buffers of a request body without copying them.
async fn pieces(mut body: HttpRequestBody) -> Vec<Bytes> {
    let mut pieces = Vec::new();
    while let Some(frame) = body.frame().await {
        pieces.extend(frame.expect("the body is in memory").into_data().ok());
    }
    pieces
}
