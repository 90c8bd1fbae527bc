//! Errors of a bucket. No message contains a credential.

use std::error::Error;
use std::io;
use std::path::PathBuf;

use object_store::client::{HttpError, HttpErrorKind};

/// An error in a bucket's settings.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// A setting is not a usable URL. Its value may contain a password, so only its name is shown.
    #[error("{0} is not a valid http:// or https:// URL")]
    Url(&'static str),
    /// The prefix in the location is invalid.
    #[error("the prefix {0} has an empty, `.` or `..` part; correct remote.log.storage.location")]
    Prefix(String),
    /// The bucket and the endpoint do not form a host name.
    #[error(
        "{0} is not a host name; use a DNS name in remote.log.storage.s3.endpoint, or disable \
         remote.log.storage.s3.virtual.hosted.style.enable"
    )]
    VirtualHost(String),
    /// The CA file is unreadable.
    #[error("cannot read CA certificates from {}: {reason}", path.display())]
    Ca {
        /// The file.
        path: PathBuf,
        /// The problem with it.
        reason: String,
    },
    /// Every source of credentials is ruled out.
    #[error("no access key or role is configured, and AWS_EC2_METADATA_DISABLED is true")]
    NoCredentials,
    /// The key file of a Google service account is not JSON of the expected form.
    #[error(
        "the Google credentials file is not a service account's JSON key; correct remote.log.storage.gcs.credentials.location"
    )]
    KeyFile,
    /// The library rejects a setting.
    #[error(transparent)]
    Client(#[from] object_store::Error),
    /// The HTTP client cannot be built.
    #[error("cannot create the HTTP client: {0}")]
    Http(#[from] reqwest::Error),
    /// The bucket's runtime cannot be started.
    #[error("cannot start threads: {0}")]
    Threads(io::Error),
}

impl OpenError {
    /// Drops the text of a JSON error, which may quote the private key.
    pub(super) fn from_key_file_error(error: object_store::Error) -> Self {
        if causes(&error).any(|cause| cause.is::<serde_json::Error>()) {
            Self::KeyFile
        } else {
            Self::Client(error)
        }
    }
}

/// A failed request, as the transport classifies it. It passes through the library inside an [`HttpError`].
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct RequestFailure {
    pub kind: io::ErrorKind,
    pub is_retriable: bool,
    pub message: String,
}

impl RequestFailure {
    /// A response that is malformed or inconsistent.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self { kind: io::ErrorKind::InvalidData, is_retriable: true, message: message.into() }
    }
}

impl From<reqwest::Error> for RequestFailure {
    fn from(error: reqwest::Error) -> Self {
        let kind = match (error.is_timeout(), error.is_connect()) {
            (true, _) => io::ErrorKind::TimedOut,
            (false, true) => io::ErrorKind::NotConnected,
            (false, false) => io::ErrorKind::ConnectionAborted,
        };
        // The query may contain a SAS token or a web identity token.
        let error = error.without_url();
        let causes: Vec<String> = causes(&error).map(ToString::to_string).collect();
        Self { kind, is_retriable: true, message: causes.join(": ") }
    }
}

impl From<RequestFailure> for HttpError {
    fn from(failure: RequestFailure) -> Self {
        // The library retries `Request` for every method. That is safe here, since an object's content never changes.
        Self::new(if failure.is_retriable { HttpErrorKind::Request } else { HttpErrorKind::Unknown }, failure)
    }
}

/// Converts an error of the library, keeping the transport's classification.
pub fn io_error(error: object_store::Error) -> io::Error {
    if let Some(failure) = causes(&error).find_map(|cause| cause.downcast_ref::<RequestFailure>()) {
        return io::Error::new(failure.kind, failure.message.clone());
    }
    // Only credentials are JSON, and the parser's message may quote them.
    if causes(&error).any(|cause| cause.is::<HttpError>()) {
        return io::Error::new(io::ErrorKind::InvalidData, "the credential provider's response is invalid");
    }
    // These come from the parts of an Azure batch response.
    let kind = match error {
        object_store::Error::NotFound { .. } => io::ErrorKind::NotFound,
        object_store::Error::PermissionDenied { .. } => io::ErrorKind::PermissionDenied,
        _ => io::ErrorKind::Other,
    };
    io::Error::new(kind, error.to_string())
}

fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
}
