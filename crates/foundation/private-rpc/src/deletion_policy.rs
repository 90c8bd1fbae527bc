//! The policy that forbids the deletion of a topic, in a tagged field of its DeleteTopics result.

use model::ErrorCode;
use wire::messages::delete_topics_response::DeletableTopicResult;

use crate::released;

model::private_tags! {
    /// A [`DeletionPolicy`], in one byte.
    DELETION_POLICY: i32 = 0x4b50 in ["DeleteTopicsResponse.DeletableTopicResult"];
}

/// The cause of a POLICY_VIOLATION.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeletionPolicy {
    /// The topic has `deletion.protection.enable`.
    Protected = 0,
    /// A mirror copies the topic.
    Mirrored = 1,
}

impl DeletionPolicy {
    /// Adds the field. A version without tagged fields omits it.
    pub fn add_to(self, result: DeletableTopicResult) -> DeletableTopicResult {
        result.with_unknown_tagged_field(DELETION_POLICY, vec![self as u8].into())
    }

    /// Returns `None` for another outcome, and for a policy of a later release.
    pub fn of(result: &DeletableTopicResult) -> Option<Self> {
        if result.error_code != ErrorCode::PolicyViolation.code() {
            return None;
        }
        match result.unknown_tagged_fields.get(&DELETION_POLICY) {
            Some(field) => [Self::Protected, Self::Mirrored].into_iter().find(|it| field[..] == [*it as u8]),
            None if released::is_mirrored_topic(result) => Some(Self::Mirrored),
            None => Some(Self::Protected),
        }
    }
}

#[cfg(test)]
mod tests {
    use wire::messages::text;

    use super::DeletionPolicy::{self, Mirrored, Protected};
    use super::{DELETION_POLICY, DeletableTopicResult};

    #[test]
    fn the_message_decides_only_without_the_field() {
        let result = |message| {
            DeletableTopicResult::default().with_error_code(44).with_error_message(Some(text(message)))
        };
        for (result, expected) in [
            (result("Mirror 'm' copies topic 't'."), Some(Mirrored)),
            (result("Topic 't' is protected."), Some(Protected)),
            (Protected.add_to(result("Mirror 'm'")), Some(Protected)),
            (Mirrored.add_to(result("")), Some(Mirrored)),
            (result("").with_unknown_tagged_field(DELETION_POLICY, vec![9].into()), None),
            (result("").with_error_code(3), None),
        ] {
            assert_eq!(DeletionPolicy::of(&result), expected, "{result:?}");
        }
    }
}
