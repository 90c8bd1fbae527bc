//! The typed requests of the REST API, and the authorization that each needs.

use crate::access::{Access, Permission};
use crate::body::SchemaBody;
use crate::error::{RegistryError, RegistryErrorCode, Result};
use crate::ids::{Guid, SchemaId, Version};
use crate::image::{Image, StoredVersion};
use crate::settings::{ConfigUpdate, RegistryMode};
use crate::subject::{Context, Subject, SubjectPrefix};

/// A request, by the code that handles it.
#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    /// Any broker passes it to `read`.
    Read(ReadRequest),
    /// The leader of `_schemas` passes it to `decide`.
    Write(WriteRequest),
    /// The server returns `Response::cluster_id`.
    ClusterId,
    /// The server returns `Response::server_version`.
    ServerVersion,
}

/// A request that changes nothing. `deleted` includes soft-deleted versions.
#[derive(Clone, Debug, PartialEq)]
pub enum ReadRequest {
    Root,
    SchemaTypes,
    Contexts {
        prefix: String,
        page: Page,
    },
    Subjects {
        prefix: SubjectPrefix,
        deleted: Deleted,
        page: Page,
    },
    Schemas {
        prefix: SubjectPrefix,
        deleted: bool,
        latest_only: bool,
        page: Page,
    },
    Versions {
        subject: Subject,
        deleted: Deleted,
        deleted_as_negative: bool,
        page: Page,
    },
    Version {
        subject: Subject,
        version: VersionSelector,
        deleted: bool,
        part: SchemaPart,
        format: Option<String>,
    },
    ReferencedBy {
        subject: Subject,
        version: VersionSelector,
        /// Whether soft-deleted referrers count. Confluent lacks this parameter.
        deleted: bool,
        page: Page,
    },
    LatestWithMetadata {
        subject: Subject,
        properties: Vec<(String, String)>,
        deleted: bool,
        format: Option<String>,
    },
    Lookup {
        submission: Submission,
        deleted: bool,
        format: Option<String>,
    },
    /// Without a version, checks those that a registration would.
    TestCompatibility {
        submission: Submission,
        version: Option<VersionSelector>,
        verbose: bool,
    },
    /// `hint` is the parameter `subject`, which selects the context.
    SchemaById {
        id: SchemaId,
        hint: Subject,
        part: SchemaPart,
        format: Option<String>,
        fetch_max_id: bool,
    },
    SubjectsById {
        id: SchemaId,
        hint: Subject,
        deleted: bool,
        page: Page,
    },
    VersionsById {
        id: SchemaId,
        hint: Subject,
        deleted: bool,
        page: Page,
    },
    SchemaByGuid {
        guid: Guid,
        format: Option<String>,
    },
    IdsByGuid {
        guid: Guid,
        page: Page,
    },
    Config {
        scope: Subject,
        default_to_global: bool,
    },
    Mode {
        scope: Subject,
        default_to_global: bool,
    },
}

/// A request that may append records.
#[derive(Clone, Debug, PartialEq)]
pub enum WriteRequest {
    Register { submission: Submission, format: Option<String> },
    DeleteSubject { subject: Subject, permanent: bool },
    DeleteVersion { subject: Subject, version: VersionSelector, permanent: bool },
    UpdateConfig { scope: Subject, update: ConfigUpdate },
    DeleteConfig { scope: Subject },
    SetMode { scope: Subject, mode: RegistryMode, force: bool },
    DeleteMode { scope: Subject, recursive: bool },
    DeleteContext { context: Context },
}

/// A schema that a client sent for a subject.
#[derive(Clone, Debug, PartialEq)]
pub struct Submission {
    pub subject: Subject,
    pub body: Box<SchemaBody>,
    pub normalize: bool,
}

/// The version in a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VersionSelector {
    Latest,
    Number(Version),
}

/// The form in which a schema is returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SchemaPart {
    Body,
    Text,
}

/// The parameters `deleted` and `deletedOnly`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deleted {
    Exclude,
    Include,
    Only,
}

/// The parameters `offset` and `limit`. They apply to the entries that the principal may read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Page {
    pub offset: usize,
    pub limit: Option<usize>,
}

impl ReadRequest {
    /// Returns the access that `read` requires before it looks at any schema.
    ///
    /// With `None`, each result is authorized instead: lists are filtered, and a schema is returned if the principal may
    /// read one of its subjects or a schema that refers to it.
    pub fn access(&self, image: &Image) -> Option<Access> {
        match self {
            Self::Versions { subject, .. }
            | Self::ReferencedBy { subject, .. }
            | Self::LatestWithMetadata { subject, .. }
            | Self::TestCompatibility { submission: Submission { subject, .. }, .. } => {
                Some(Permission::ReadOrWrite.on(&image.resolve_alias(subject)))
            }
            Self::Config { scope, .. } | Self::Mode { scope, .. } => {
                Some(Permission::DescribeConfigs.on(scope))
            }
            Self::Root
            | Self::SchemaTypes
            | Self::Contexts { .. }
            | Self::Subjects { .. }
            | Self::Schemas { .. }
            | Self::Version { .. }
            | Self::Lookup { .. }
            | Self::SchemaById { .. }
            | Self::SubjectsById { .. }
            | Self::VersionsById { .. }
            | Self::SchemaByGuid { .. }
            | Self::IdsByGuid { .. } => None,
        }
    }
}

impl WriteRequest {
    /// Returns the access that `decide` requires. A registration must also be able to read its references.
    pub fn access(&self, image: &Image) -> Access {
        match self {
            Self::Register { submission, .. } if submission.explicit_id().is_none() => {
                Permission::Write.on(&image.resolve_alias(&submission.subject))
            }
            Self::Register { .. }
            | Self::SetMode { mode: RegistryMode::Import, .. }
            | Self::DeleteContext { .. } => Permission::AlterConfigs.on_cluster(),
            Self::DeleteSubject { subject, .. } | Self::DeleteVersion { subject, .. } => {
                Permission::Delete.on(&image.resolve_alias(subject))
            }
            Self::UpdateConfig { scope, .. }
            | Self::DeleteConfig { scope }
            | Self::SetMode { scope, .. }
            | Self::DeleteMode { scope, .. } => Permission::AlterConfigs.on(scope),
        }
    }
}

impl Submission {
    /// Returns the ID to import. Java's client sends -1 for none.
    pub(crate) fn explicit_id(&self) -> Option<SchemaId> {
        self.body.id.filter(|id| id.0 >= 0)
    }

    /// Returns the version that the body names. Java's client sends 0 for none.
    pub(crate) fn explicit_version(&self) -> Option<VersionSelector> {
        match self.body.version? {
            Version::LATEST => Some(VersionSelector::Latest),
            version => (version.0 > 0).then_some(VersionSelector::Number(version)),
        }
    }
}

impl VersionSelector {
    /// Returns the selected version of a subject. `deleted` includes soft-deleted versions.
    pub(crate) fn find<'a>(
        self,
        image: &'a Image,
        subject: &Subject,
        deleted: bool,
    ) -> Result<&'a StoredVersion> {
        let is_visible = |version: &&StoredVersion| deleted || !version.deleted;
        let latest = image
            .versions_of(subject)
            .rfind(is_visible)
            .ok_or_else(|| RegistryError::subject_not_found(subject))?;
        match self {
            Self::Latest => Ok(latest),
            Self::Number(number) => {
                image.version(&subject.version(number)).filter(is_visible).ok_or_else(|| {
                    RegistryErrorCode::VersionNotFound.error(format_args!("Version {number} not found."))
                })
            }
        }
    }
}

impl Deleted {
    pub(crate) fn selects(self, is_deleted: bool) -> bool {
        self == Self::Include || is_deleted == (self == Self::Only)
    }
}

impl Page {
    pub(crate) fn of<T>(self, entries: impl IntoIterator<Item = T>) -> Vec<T> {
        entries.into_iter().skip(self.offset).take(self.limit.unwrap_or(usize::MAX)).collect()
    }
}
