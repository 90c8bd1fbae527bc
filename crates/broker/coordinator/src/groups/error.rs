//! The errors of group requests, with Kafka's error codes and messages.

use std::borrow::Cow;

use model::ErrorCode;

/// The reason why a group request is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GroupError {
    /// The group ID is empty.
    #[error("The group id is invalid.")]
    InvalidGroupId,
    /// The session timeout is outside the broker's limits.
    #[error("The session timeout is not within the range allowed by the broker.")]
    InvalidSessionTimeout,
    /// The protocol type differs from the group's, or no protocol is supported by all members.
    #[error("The member's protocols are incompatible with those of the group.")]
    InconsistentProtocol,
    /// The member or its group does not exist.
    #[error("The member {member} is not known in the group.")]
    UnknownMember {
        /// The requested member ID.
        member: String,
    },
    /// Another member now holds this instance ID (KIP-345).
    #[error("Static member {got} with instance id {instance} was fenced by member {had}.")]
    FencedInstance {
        /// The instance ID.
        instance: String,
        /// The member that holds the instance ID.
        had: String,
        /// The member that sent the request.
        got: String,
    },
    /// The request has a different generation than the group.
    #[error("The group is in generation {had}, not {got}.")]
    IllegalGeneration {
        /// The group's generation.
        had: i32,
        /// The request's generation.
        got: i32,
    },
    /// The member must rejoin.
    #[error("The group is rebalancing, so a rejoin is needed.")]
    RebalanceInProgress,
    /// The member must retry with the member ID in the response (KIP-394).
    #[error("The group member needs to have a valid member id before actually entering the group.")]
    MemberIdRequired,
    /// The group has reached `group.max.size`.
    #[error("The group has reached its maximum of {max} members.")]
    GroupFull {
        /// The limit.
        max: usize,
    },
    /// The group has too many pending member IDs. A retry may succeed.
    #[error("The group has {max} pending members that have not joined yet; try again.")]
    TooManyPendingMembers {
        /// The limit.
        max: usize,
    },
    /// The group does not exist.
    #[error("Group {group} not found.")]
    GroupIdNotFound {
        /// The group ID.
        group: String,
    },
    /// The group has another type.
    #[error("Group {group} is not a classic group.")]
    NotClassic {
        /// The group ID.
        group: String,
    },
    /// The group still has members.
    #[error("The group is not empty.")]
    NonEmptyGroup,
    /// An offset cannot be deleted while a member subscribes to its topic.
    #[error("The group is actively subscribed to the topic.")]
    SubscribedToTopic,
    /// The request has a different epoch than the member (KIP-848).
    #[error("The member is in epoch {had}, not {got}.")]
    StaleMemberEpoch {
        /// The member's epoch.
        had: i32,
        /// The request's epoch.
        got: i32,
    },
    /// The request version does not support member epochs.
    #[error("Members of this group must use OffsetCommit version 9 or later.")]
    UnsupportedCommitVersion,
    /// The group has another type.
    #[error("Group {group} is not a consumer group.")]
    NotConsumer {
        /// The group ID.
        group: String,
    },
    /// The group has another type.
    #[error("Group {group} is not a share group.")]
    NotShare {
        /// The group ID.
        group: String,
    },
    /// The group of a ShareGroupHeartbeat does not exist.
    #[error("Share group {group} not found.")]
    ShareGroupNotFound {
        /// The group ID.
        group: String,
    },
    /// The `share.version` feature is disabled.
    #[error("The version of API is not supported.")]
    ShareGroupsDisabled,
    /// The group has another type.
    #[error("Group {group} is not a streams group.")]
    NotStreams {
        /// The group ID.
        group: String,
    },
    /// The group of a StreamsGroupHeartbeat does not exist.
    #[error("Streams group {group} not found.")]
    StreamsGroupNotFound {
        /// The group ID.
        group: String,
    },
    /// Streams groups are disabled by the config or by the `streams.version` feature.
    #[error("The version of API is not supported.")]
    StreamsGroupsDisabled,
    /// The group has reached `group.streams.max.size`.
    #[error("The streams group has reached its maximum capacity of {max} members.")]
    StreamsGroupFull {
        /// The limit.
        max: usize,
    },
    /// No member has this instance ID.
    #[error("Instance id {instance} is unknown.")]
    UnknownInstance {
        /// The instance ID.
        instance: String,
    },
    /// Topology descriptions require a Kafka plugin.
    #[error("The broker has no streams group topology description plugin configured.")]
    NoDescriptionPlugin,
    /// The topology is invalid regardless of the cluster's topics.
    #[error("{0}")]
    InvalidTopology(String),
    /// The member does not exist. This is the message of Kafka's share and streams groups.
    #[error("Member {member} is not a member of group {group}.")]
    NotAMember {
        /// The member ID.
        member: String,
        /// The group ID.
        group: String,
    },
    /// The group has reached `group.share.max.size`.
    #[error("The share group has reached its maximum capacity of {max} members.")]
    ShareGroupFull {
        /// The limit.
        max: usize,
    },
    /// A share group member sent an epoch above its current one.
    #[error(
        "The share group member has a greater member epoch ({got}) than the one known by the group coordinator ({had}). The member must abandon all its partitions and rejoin."
    )]
    ShareEpochAhead {
        /// The member's epoch.
        had: i32,
        /// The request's epoch.
        got: i32,
    },
    /// A share group member sent an older epoch that is not its previous one.
    #[error(
        "The share group member has a smaller member epoch ({got}) than the one known by the group coordinator ({had}), and it does not match the previous member epoch ({previous}). The member must abandon all its partitions and rejoin."
    )]
    ShareEpochBehind {
        /// The member's epoch.
        had: i32,
        /// The member's previous epoch.
        previous: i32,
        /// The request's epoch.
        got: i32,
    },
    /// The consumer protocol is disabled by the config or by the `group.version` feature.
    #[error("The new consumer group protocol is not enabled.")]
    ConsumerProtocolDisabled,
    /// A classic group cannot be upgraded.
    #[error("Cannot upgrade classic group {group} to consumer group because {reason}.")]
    CannotUpgrade {
        /// The group ID.
        group: String,
        /// The reason.
        reason: &'static str,
    },
    /// A field of the request is missing or invalid.
    #[error("{0}")]
    InvalidRequest(Cow<'static, str>),
    /// The member ID of a share group heartbeat is empty or too long.
    #[error("the member ID is empty or too long")]
    InvalidMemberId,
    /// The assignor is not in `group.consumer.assignors`.
    #[error("ServerAssignor {name} is not supported. Supported assignors: {offered}.")]
    UnsupportedAssignor {
        /// The requested assignor.
        name: String,
        /// The supported assignors.
        offered: String,
    },
    /// The regular expression is invalid or too large.
    #[error("SubscribedTopicRegex `{pattern}` is not a valid regular expression: {cause}.")]
    InvalidRegex {
        /// The pattern, truncated if it is long.
        pattern: String,
        /// The compile error.
        cause: String,
    },
    /// The group has reached `group.consumer.max.size`.
    #[error("The consumer group has reached its maximum capacity of {max} members.")]
    ConsumerGroupFull {
        /// The limit.
        max: usize,
    },
    /// The instance ID belongs to a member that has not left (KIP-848).
    #[error(
        "Static member {got} with instance id {instance} cannot join the group because the instance id is owned by {had} member."
    )]
    UnreleasedInstance {
        /// The instance ID.
        instance: String,
        /// The member that holds the instance ID.
        had: String,
        /// The member that sent the request.
        got: String,
    },
    /// A member sent an epoch that is not its own.
    #[error(
        "The {kind} group member has a {than} member epoch ({got}) than the one known by the group coordinator ({had}). The member must abandon all its partitions and rejoin."
    )]
    FencedMemberEpoch {
        /// `consumer` or `streams`.
        kind: &'static str,
        /// The member's epoch.
        had: i32,
        /// The request's epoch.
        got: i32,
        /// `smaller` or `greater`.
        than: &'static str,
    },
    /// A consumer group member's state was written by a later release.
    #[error(
        "The consumer group member is in a unknown state. The member must abandon all its partitions and rejoin."
    )]
    UnknownState,
    /// A streams group member's state was written by a later release.
    #[error(
        "The streams group member is in a unknown state. The member must abandon all its tasks and rejoin."
    )]
    UnknownTaskState,
    /// The group epoch has reached `i32::MAX`.
    #[error("The group epoch is exhausted; delete the group and create a new one.")]
    EpochExhausted,
    /// The topic of an offset was deleted after the request was validated.
    #[error("The topic was deleted.")]
    TopicDeleted,
    /// Like `TopicDeleted`, for a request that uses topic IDs.
    #[error("The topic with this id was deleted.")]
    TopicIdDeleted,
    /// The metadata exceeds `offset.metadata.max.bytes`.
    #[error("The committed offset's metadata is longer than {max}.")]
    MetadataTooLarge {
        /// The limit.
        max: usize,
    },
}

impl GroupError {
    /// Returns the Kafka error code.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::InvalidGroupId => ErrorCode::InvalidGroupId,
            Self::InvalidSessionTimeout => ErrorCode::InvalidSessionTimeout,
            Self::InconsistentProtocol => ErrorCode::InconsistentGroupProtocol,
            Self::UnknownMember { .. } | Self::NotAMember { .. } | Self::UnknownInstance { .. } => {
                ErrorCode::UnknownMemberId
            }
            Self::FencedInstance { .. } => ErrorCode::FencedInstanceId,
            Self::IllegalGeneration { .. } => ErrorCode::IllegalGeneration,
            Self::RebalanceInProgress | Self::TooManyPendingMembers { .. } => ErrorCode::RebalanceInProgress,
            Self::MemberIdRequired => ErrorCode::MemberIdRequired,
            Self::GroupFull { .. } => ErrorCode::GroupMaxSizeReached,
            Self::GroupIdNotFound { .. }
            | Self::NotClassic { .. }
            | Self::NotConsumer { .. }
            | Self::NotShare { .. }
            | Self::ShareGroupNotFound { .. }
            | Self::NotStreams { .. }
            | Self::StreamsGroupNotFound { .. }
            | Self::CannotUpgrade { .. } => ErrorCode::GroupIdNotFound,
            Self::NonEmptyGroup => ErrorCode::NonEmptyGroup,
            Self::SubscribedToTopic => ErrorCode::GroupSubscribedToTopic,
            Self::StaleMemberEpoch { .. } => ErrorCode::StaleMemberEpoch,
            Self::UnsupportedCommitVersion
            | Self::ConsumerProtocolDisabled
            | Self::ShareGroupsDisabled
            | Self::StreamsGroupsDisabled
            | Self::NoDescriptionPlugin => ErrorCode::UnsupportedVersion,
            Self::InvalidTopology(_) => ErrorCode::StreamsInvalidTopology,
            Self::InvalidRequest(_) | Self::InvalidMemberId => ErrorCode::InvalidRequest,
            Self::UnsupportedAssignor { .. } => ErrorCode::UnsupportedAssignor,
            Self::InvalidRegex { .. } => ErrorCode::InvalidRegularExpression,
            Self::ConsumerGroupFull { .. } | Self::ShareGroupFull { .. } | Self::StreamsGroupFull { .. } => {
                ErrorCode::GroupMaxSizeReached
            }
            Self::UnreleasedInstance { .. } => ErrorCode::UnreleasedInstanceId,
            Self::FencedMemberEpoch { .. }
            | Self::ShareEpochAhead { .. }
            | Self::ShareEpochBehind { .. }
            | Self::UnknownState
            | Self::UnknownTaskState => ErrorCode::FencedMemberEpoch,
            Self::EpochExhausted => ErrorCode::UnknownServerError,
            Self::TopicDeleted => ErrorCode::UnknownTopicOrPartition,
            Self::TopicIdDeleted => ErrorCode::UnknownTopicId,
            Self::MetadataTooLarge { .. } => ErrorCode::OffsetMetadataTooLarge,
        }
    }

    /// Returns the error for an unknown member.
    pub(crate) fn unknown_member(member: &str) -> Self {
        Self::UnknownMember { member: member.to_owned() }
    }
}
