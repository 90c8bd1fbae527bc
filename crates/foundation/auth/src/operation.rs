//! ACL operations and resource types, with Kafka's numeric codes.

use model::ErrorCode;

/// An ACL operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i8)]
pub enum Operation {
    /// Read records, or join a group.
    Read = 3,
    /// Write records, or use a transactional id.
    Write = 4,
    /// Create a resource.
    Create = 5,
    /// Delete a resource.
    Delete = 6,
    /// Alter a resource.
    Alter = 7,
    /// See a resource and its metadata.
    Describe = 8,
    /// Send inter-node requests.
    ClusterAction = 9,
    /// Read configs.
    DescribeConfigs = 10,
    /// Change configs.
    AlterConfigs = 11,
    /// Produce with idempotence.
    IdempotentWrite = 12,
    /// Create delegation tokens for a user.
    CreateTokens = 13,
    /// See a user's delegation tokens.
    DescribeTokens = 14,
    /// Prepare transactions for an external coordinator (KIP-939).
    TwoPhaseCommit = 15,
}

impl Operation {
    /// The code for all operations in an ACL.
    pub const ALL: i8 = 2;

    /// Returns the operation with this code.
    pub fn from_code(code: i8) -> Option<Self> {
        use Operation as O;
        let all = [
            O::Read,
            O::Write,
            O::Create,
            O::Delete,
            O::Alter,
            O::Describe,
            O::ClusterAction,
            O::DescribeConfigs,
            O::AlterConfigs,
            O::IdempotentWrite,
            O::CreateTokens,
            O::DescribeTokens,
            O::TwoPhaseCommit,
        ];
        all.into_iter().find(|operation| *operation as i8 == code)
    }
}

/// An ACL resource type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i8)]
pub enum ResourceType {
    /// A topic.
    Topic = 2,
    /// A group.
    Group = 3,
    /// The cluster itself.
    Cluster = 4,
    /// A transactional id.
    TransactionalId = 5,
    /// A delegation token.
    DelegationToken = 6,
    /// A user.
    User = 7,
}

impl ResourceType {
    /// Returns the resource type with this code.
    pub fn from_code(code: i8) -> Option<Self> {
        use ResourceType as T;
        let all = [T::Topic, T::Group, T::Cluster, T::TransactionalId, T::DelegationToken, T::User];
        all.into_iter().find(|kind| *kind as i8 == code)
    }

    /// Returns the error code for a denied operation on this resource type.
    pub const fn authorization_error(self) -> ErrorCode {
        match self {
            Self::Topic => ErrorCode::TopicAuthorizationFailed,
            Self::Group => ErrorCode::GroupAuthorizationFailed,
            Self::Cluster | Self::User => ErrorCode::ClusterAuthorizationFailed,
            Self::TransactionalId => ErrorCode::TransactionalIdAuthorizationFailed,
            Self::DelegationToken => ErrorCode::DelegationTokenAuthorizationFailed,
        }
    }

    /// Returns the operations that apply to this resource type.
    pub const fn operations(self) -> &'static [Operation] {
        use Operation as O;
        match self {
            Self::Topic => &[
                O::Read,
                O::Write,
                O::Create,
                O::Delete,
                O::Alter,
                O::Describe,
                O::DescribeConfigs,
                O::AlterConfigs,
            ],
            Self::Group => &[O::Read, O::Delete, O::Describe, O::DescribeConfigs, O::AlterConfigs],
            Self::Cluster => &[
                O::Create,
                O::Alter,
                O::Describe,
                O::ClusterAction,
                O::DescribeConfigs,
                O::AlterConfigs,
                O::IdempotentWrite,
            ],
            Self::TransactionalId => &[O::Write, O::Describe, O::TwoPhaseCommit],
            Self::DelegationToken => &[O::Describe],
            Self::User => &[O::CreateTokens, O::DescribeTokens],
        }
    }
}

/// One resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Resource<'a> {
    /// The resource type.
    pub kind: ResourceType,
    /// The resource name.
    pub name: &'a str,
}

impl<'a> Resource<'a> {
    /// The cluster resource, which has a fixed name.
    pub const CLUSTER: Resource<'static> = Resource { kind: ResourceType::Cluster, name: "kafka-cluster" };

    /// A topic.
    pub const fn topic(name: &'a str) -> Self {
        Self { kind: ResourceType::Topic, name }
    }

    /// A group.
    pub const fn group(name: &'a str) -> Self {
        Self { kind: ResourceType::Group, name }
    }

    /// A user, as `User:alice`.
    pub const fn user(name: &'a str) -> Self {
        Self { kind: ResourceType::User, name }
    }

    /// A delegation token, by its id.
    pub const fn delegation_token(id: &'a str) -> Self {
        Self { kind: ResourceType::DelegationToken, name: id }
    }

    /// A transactional id.
    pub const fn transactional_id(name: &'a str) -> Self {
        Self { kind: ResourceType::TransactionalId, name }
    }
}
