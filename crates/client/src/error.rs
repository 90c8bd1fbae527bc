//! The errors of the client, with Kafka's error code and the resource.
//!
//! The text of an error is `cannot <action>: <cause>`. Front ends add their own advice.

use std::fmt;

use model::ErrorCode;
use private_rpc::deletion_policy::DeletionPolicy;
use private_rpc::operations::OperationResult;

use crate::connection_error::{ConnectionError, ConnectionErrorKind};

/// The result of an operation.
pub type Result<T = (), E = Error> = std::result::Result<T, E>;

/// A failed operation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// No node returned a response. The request may still have taken effect.
    #[error(transparent)]
    Connection(Box<ConnectionError>),
    /// A node returned an error code.
    #[error(transparent)]
    Response(Box<ResponseError>),
    /// A node returned a retriable error code, which the operation treats like an unreachable node.
    #[error(transparent)]
    Retriable(Box<ResponseError>),
    /// The cluster did not respond, or did not reach the required state, in time.
    #[error("{0}")]
    Unavailable(String),
    /// The cluster's state does not allow the operation, or its response is malformed.
    #[error("{0}")]
    Rejected(String),
    /// An argument or a setting is invalid. Nothing was changed.
    #[error("{0}")]
    Invalid(String),
}

/// An error code in a response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct ResponseError {
    /// The operation. With the name of the resource, it completes "cannot ...".
    pub action: String,
    /// The resource that the code applies to.
    pub resource: Resource,
    /// Kafka's error code.
    pub code: ErrorCode,
    /// The node's explanation, without a final period.
    pub message: Option<String>,
    /// The cause of a POLICY_VIOLATION in the deletion of a topic.
    pub deletion_policy: Option<DeletionPolicy>,
}

/// The subject of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Resource {
    /// The cluster, or all resources of a request.
    Cluster,
    /// A broker or a controller.
    Node(i32),
    /// A topic.
    Topic(String),
    /// A partition of a topic.
    Partition(String, i32),
    /// A group of any type.
    Group(String),
    /// A transactional ID.
    TransactionalId(String),
    /// A user with SCRAM credentials.
    User(String),
    /// A client metrics subscription.
    Subscription(String),
}

impl Error {
    /// Returns the error for a response that lacks the requested item, or belongs to another API.
    pub fn unexpected_response() -> Self {
        Self::Rejected(
            "cannot read the response: its type does not match the request; is this a Kafka port?".into(),
        )
    }

    /// Returns the error response, if a node returned one.
    pub fn response(&self) -> Option<&ResponseError> {
        match self {
            Self::Response(error) | Self::Retriable(error) => Some(error),
            _ => None,
        }
    }

    /// Returns Kafka's error code, if a node returned one.
    pub fn code(&self) -> Option<ErrorCode> {
        self.response().map(|error| error.code)
    }

    /// Whether the cluster is unreachable or unavailable, rather than rejecting the operation.
    pub fn is_unreachable(&self) -> bool {
        match self {
            Self::Connection(error) => error.is_unreachable(),
            Self::Retriable(_) | Self::Unavailable(_) => true,
            Self::Response(_) | Self::Rejected(_) | Self::Invalid(_) => false,
        }
    }

    /// Whether the cause is a TLS or SASL setting or a missing ACL, rather than an outage.
    pub fn is_security_related(&self) -> bool {
        match self {
            Self::Connection(error) => {
                matches!(error.kind, ConnectionErrorKind::Security | ConnectionErrorKind::Denied)
            }
            _ => self.response().is_some_and(|error| error.missing_acl().is_some()),
        }
    }

    /// Treats the error `code` as success, for a change that has already been made.
    pub fn ignore(self, code: ErrorCode) -> Result {
        if self.code() == Some(code) { Ok(()) } else { Err(self) }
    }

    /// Whether the node cannot act for the user of a pooled client, because it runs Kafka or an earlier release.
    pub fn is_other_software(&self) -> bool {
        matches!(self, Self::Connection(error) if error.is_other_software)
    }

    /// Replaces the action of an error response, for a caller whose operation has another name.
    pub fn with_action(mut self, action: &str) -> Self {
        if let Self::Response(error) | Self::Retriable(error) = &mut self {
            action.clone_into(&mut error.action);
        }
        self
    }

    /// Marks a retriable error code for the operations that retry while the cluster is unreachable.
    pub fn retriable(self) -> Self {
        match self {
            Self::Response(error) if error.code.is_retriable() => Self::Retriable(error),
            other => other,
        }
    }
}

impl From<ConnectionError> for Error {
    fn from(error: ConnectionError) -> Self {
        Self::Connection(Box::new(error))
    }
}

impl ResponseError {
    /// Returns the kind of resource that lacks an ACL, if the code is an authorization error.
    pub fn missing_acl(&self) -> Option<&'static str> {
        match self.code {
            ErrorCode::TopicAuthorizationFailed => Some("the topic"),
            ErrorCode::GroupAuthorizationFailed => Some("the group"),
            ErrorCode::TransactionalIdAuthorizationFailed => Some("the transactional id"),
            ErrorCode::ClusterAuthorizationFailed => Some("the cluster"),
            _ => None,
        }
    }
}

impl fmt::Display for ResponseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cannot {}", self.action)?;
        match &self.resource {
            Resource::Cluster => {}
            Resource::Node(id) => write!(f, " {id}")?,
            Resource::Partition(topic, index) => write!(f, " {topic}-{index}")?,
            Resource::Topic(name)
            | Resource::Group(name)
            | Resource::TransactionalId(name)
            | Resource::Subscription(name)
            | Resource::User(name) => write!(f, " {name}")?,
        }
        match &self.message {
            Some(message) => write!(f, ": {message} ({})", self.code.name()),
            None => write!(f, ": {}", self.code.name()),
        }
    }
}

impl Resource {
    /// Names a topic.
    pub fn topic(name: &str) -> Self {
        Self::Topic(name.to_owned())
    }

    /// Names a group.
    pub fn group(name: &str) -> Self {
        Self::Group(name.to_owned())
    }

    /// Fails if the code of a response is an error. The resource's name follows `action` in the error's text.
    pub fn check(self, action: &str, code: i16, message: Option<&str>) -> Result {
        let code = ErrorCode::from_code(code);
        if code.is_error() { Err(self.error(action, code, message)) } else { Ok(()) }
    }

    /// Returns the response of an operation, or `None` if the node does not support it.
    pub(crate) fn if_supported<T>(self, action: &str, result: OperationResult<T>) -> Result<Option<T>> {
        match result {
            Ok(response) => Ok(Some(response)),
            Err(error) if error.is_unsupported() => Ok(None),
            Err(error) => Err(self.error(action, error.code(), Some(&error.to_string()))),
        }
    }

    /// Returns the error for a code that applies to this resource.
    pub fn error(self, action: &str, code: ErrorCode, message: Option<&str>) -> Error {
        let message = message.filter(|it| !it.is_empty()).map(|it| it.trim_end_matches('.').to_owned());
        Error::Response(Box::new(ResponseError {
            action: action.to_owned(),
            resource: self,
            code,
            message,
            deletion_policy: None,
        }))
    }
}

#[cfg(test)]
mod tests {
    use model::ErrorCode;

    use super::Resource;

    #[test]
    fn the_text_names_the_resource_and_the_code() {
        let error =
            Resource::Partition("t".into(), 2).error("read", ErrorCode::CorruptMessage, Some("Bad CRC."));
        assert_eq!(error.to_string(), "cannot read t-2: Bad CRC (CORRUPT_MESSAGE)");
        let error = Resource::Cluster.error("list the ACLs", ErrorCode::SecurityDisabled, Some(""));
        assert_eq!(error.to_string(), "cannot list the ACLs: SECURITY_DISABLED");
    }

    #[test]
    fn only_a_retriable_code_becomes_an_outage() {
        let retried = |code| Resource::group("g").error("describe", code, None).retriable();
        assert!(retried(ErrorCode::NotCoordinator).is_unreachable());
        assert_eq!(retried(ErrorCode::NotCoordinator).code(), Some(ErrorCode::NotCoordinator));
        let denied = retried(ErrorCode::GroupAuthorizationFailed);
        assert!(!denied.is_unreachable() && denied.is_security_related());
    }
}
