//! The errors of the REST API, with Confluent's codes.
//!
//! Some messages start with Confluent's wording, because clients and their tests match it.

use std::fmt::Display;

use schemas::InvalidSchema;

use crate::access::Access;
use crate::subject::Subject;

/// The reason why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct RegistryError {
    pub code: RegistryErrorCode,
    pub message: String,
    /// The access that the principal lacks, for the audit log.
    pub denied: Option<Access>,
}

/// The value of `error_code`. Its first three digits are the HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RegistryErrorCode {
    BadRequest = 400,
    Unauthenticated = 401,
    UnknownRoute = 404,
    MethodNotAllowed = 405,
    /// Confluent's latest releases return 40901, but the tests of its Python client still require 409.
    Incompatible = 409,
    Denied = 40301,
    SubjectNotFound = 40401,
    VersionNotFound = 40402,
    SchemaNotFound = 40403,
    SubjectSoftDeleted = 40404,
    SubjectNotSoftDeleted = 40405,
    VersionSoftDeleted = 40406,
    VersionNotSoftDeleted = 40407,
    ConfigNotFound = 40408,
    ModeNotFound = 40409,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidLevel = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    StillReferenced = 42206,
    IdMismatch = 42207,
    InvalidSubject = 42208,
    TooLarge = 42209,
    InvalidRuleSet = 42210,
    ContextNotEmpty = 42211,
    Storage = 50001,
    Timeout = 50002,
    Forwarding = 50003,
    NoLeader = 50004,
}

pub(crate) type Result<T = ()> = std::result::Result<T, RegistryError>;

impl RegistryErrorCode {
    pub fn http_status(self) -> u16 {
        let code = self as u16;
        if code < 1000 { code } else { code / 100 }
    }

    /// Creates an error with this code.
    pub fn error(self, message: impl Display) -> RegistryError {
        RegistryError { code: self, message: message.to_string(), denied: None }
    }
}

impl RegistryError {
    /// Creates the error for a principal that lacks `access`.
    pub fn denied(access: Access) -> Self {
        let message = format!("authorization failed: the principal lacks {access}");
        Self { code: RegistryErrorCode::Denied, message, denied: Some(access) }
    }

    pub(crate) fn subject_not_found(subject: impl Display) -> Self {
        RegistryErrorCode::SubjectNotFound.error(format_args!("Subject '{subject}' not found."))
    }

    pub(crate) fn schema_not_found(id: impl Display) -> Self {
        RegistryErrorCode::SchemaNotFound.error(format_args!("Schema {id} not found"))
    }

    pub(crate) fn invalid_subject() -> Self {
        RegistryErrorCode::InvalidSubject.error(format_args!(
            "Invalid subject: a name has 1 to {} bytes and no control characters, and is not __GLOBAL, __EMPTY or :*:",
            Subject::BYTES_MAX
        ))
    }

    pub(crate) fn not_permitted(message: impl Display) -> Self {
        RegistryErrorCode::NotPermitted.error(message)
    }

    pub(crate) fn invalid_schema(reason: impl Display) -> Self {
        RegistryErrorCode::InvalidSchema.error(format_args!("Invalid schema: {reason}"))
    }
}

impl From<InvalidSchema> for RegistryError {
    fn from(error: InvalidSchema) -> Self {
        match error {
            InvalidSchema::TooLarge { .. } => RegistryErrorCode::TooLarge.error(error),
            InvalidSchema::Malformed(_) => Self::invalid_schema(error),
        }
    }
}
