//! A request of the REST API, and its client.

use private_rpc::diagnosis::RegistryRequest;
use private_rpc::operations::ForwardRegistryWrite;
use registry::{Access, ClientFields, RegistryError, RegistryErrorCode, Request, Response, WriteRequest};

/// A request of the REST API, as it arrived.
#[derive(Clone, Debug)]
pub struct RestCall {
    pub method: String,
    /// The percent-encoded path, with its query.
    pub target: String,
    pub body: Vec<u8>,
    pub fields: ClientFields,
}

/// The authenticated client of a request.
pub trait Caller: Send + Sync {
    /// Whether the client has an access. Writes no audit entry.
    fn permits(&self, access: &Access) -> bool;

    /// Writes an audit entry.
    fn audit(&self, action: AuditedAction, outcome: AuditOutcome);

    /// Returns the request with which the leader acts for this client.
    fn forwarded(&self, request: RegistryRequest) -> ForwardRegistryWrite;
}

/// A change or a denied request.
#[derive(Clone, Debug)]
pub struct AuditedAction {
    pub operation: &'static str,
    /// The subject or the context. It is empty for the whole registry.
    pub subject: String,
    pub detail: String,
}

/// The result of an [`AuditedAction`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuditOutcome {
    Done,
    Denied,
    /// The change was appended, but was not committed in time.
    Unknown,
}

impl RestCall {
    /// The largest body: a schema of the maximum size, with each character escaped.
    pub const BODY_BYTES_MAX: usize = 10 << 20;

    /// Returns the error for a body above [`Self::BODY_BYTES_MAX`].
    pub fn too_large() -> RegistryError {
        let limit = Self::BODY_BYTES_MAX >> 20;
        RegistryErrorCode::TooLarge.error(format_args!("the request body is larger than {limit} MiB"))
    }

    pub(crate) fn path(&self) -> &str {
        self.target.split_once('?').map_or(&self.target, |(path, _)| path)
    }

    pub(crate) fn parse(&self) -> Result<Request, RegistryError> {
        if self.body.len() > Self::BODY_BYTES_MAX {
            return Err(Self::too_large());
        }
        let query = self.target.split_once('?').map_or("", |(_, query)| query);
        Request::parse(&self.method, self.path(), query, &self.body)
    }

    pub(crate) fn to_request(&self) -> RegistryRequest {
        RegistryRequest {
            method: self.method.clone(),
            target: self.target.clone().into(),
            body: self.body.clone(),
            only_original_fields: self.fields == ClientFields::Original,
            ..RegistryRequest::default()
        }
    }
}

impl From<RegistryRequest> for RestCall {
    fn from(RegistryRequest { method, target, body, only_original_fields, .. }: RegistryRequest) -> Self {
        let fields = if only_original_fields { ClientFields::Original } else { ClientFields::All };
        Self { method, target: String::from_utf8_lossy(&target).into_owned(), body, fields }
    }
}

impl AuditedAction {
    /// Describes a write. Schemas, metadata and rules are left out, because they may hold secrets.
    pub(crate) fn of(request: &WriteRequest, response: Option<&Response>) -> Self {
        use WriteRequest as W;
        let kind = |permanent: bool| if permanent { "permanent" } else { "soft" };
        let (operation, subject, detail) = match request {
            W::Register { submission, .. } => {
                ("RegisterSchema", submission.subject.to_string(), String::new())
            }
            W::DeleteSubject { subject, permanent } => {
                ("DeleteSubject", subject.to_string(), kind(*permanent).into())
            }
            W::DeleteVersion { subject, permanent, .. } => {
                ("DeleteSchemaVersion", subject.to_string(), kind(*permanent).into())
            }
            W::UpdateConfig { scope, .. } => ("AlterSubjectConfig", scope.to_string(), String::new()),
            W::DeleteConfig { scope } => ("DeleteSubjectConfig", scope.to_string(), String::new()),
            W::SetMode { scope, mode, .. } => ("AlterSubjectMode", scope.to_string(), mode.name()),
            W::DeleteMode { scope, .. } => ("DeleteSubjectMode", scope.to_string(), String::new()),
            W::DeleteContext { context } => {
                ("DeleteSchemaContext", context.scope().to_string(), String::new())
            }
        };
        let detail = match response {
            Some(Response::Registered(body)) if let Some((version, id)) = body.version.zip(body.id) => {
                format!("version {}, ID {}", version.0, id.0)
            }
            Some(Response::VersionNumber(version)) => format!("{detail}, version {}", version.0),
            Some(Response::Config(fields)) if matches!(request, W::UpdateConfig { .. }) => {
                let shown = fields.iter().map(|(name, value)| match value.is_object() {
                    true => name.clone(),
                    false => format!("{name}={value}"),
                });
                shown.collect::<Vec<_>>().join(" ")
            }
            _ => detail,
        };
        Self { operation, subject, detail }
    }
}
