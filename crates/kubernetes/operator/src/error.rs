//! The errors of the operator. Their text appears in conditions and events.

/// The reason that a part of a reconciliation failed. It is retried later.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A request to the API server failed.
    #[error("cannot {action}: {}", describe(source))]
    Kubernetes {
        /// The operation, which completes "cannot ...".
        action: String,
        /// The client's error.
        source: Box<kube::Error>,
    },
    /// A request to the cluster failed.
    #[error(transparent)]
    Kafka(#[from] client::Error),
    /// A certificate cannot be created.
    #[error("cannot issue a certificate: {0}")]
    Certificate(#[from] rcgen::Error),
    /// An object is missing, malformed or in the way.
    #[error("cannot use {object}: {cause}")]
    Object {
        /// Its kind and name.
        object: String,
        /// The problem and the fix.
        cause: String,
    },
}

impl Error {
    pub(crate) fn object(kind: &str, name: &str, cause: impl ToString) -> Self {
        Self::Object { object: format!("the {kind} {name}"), cause: cause.to_string() }
    }

    /// Creates the error for an object that has the name of one of the cluster's, and may have another owner's data.
    pub(crate) fn foreign(kind: &str, name: &str) -> Self {
        Self::object(kind, name, "it exists and does not belong to this cluster; use another cluster name")
    }

    /// Whether an object changed after it was read. Reading it again resolves that.
    pub(crate) fn is_conflict(&self) -> bool {
        self.code() == Some(409)
    }

    /// Returns the HTTP status with which the API server rejected a request.
    pub(crate) fn code(&self) -> Option<u16> {
        let Self::Kubernetes { source, .. } = self else { return None };
        if let kube::Error::Api(status) = &**source { Some(status.code) } else { None }
    }
}

impl From<kube::Error> for Error {
    fn from(source: kube::Error) -> Self {
        Self::Kubernetes { action: "call the API server".to_owned(), source: Box::new(source) }
    }
}

/// The client's text for a rejection repeats the whole response.
fn describe(error: &kube::Error) -> String {
    match error {
        kube::Error::Api(status) => status.message.clone(),
        other => other.to_string(),
    }
}
