//! API properties that the test harness needs.

use wire::messages::ApiKey;

/// Whether a response may have to wait for the share coordinator.
pub(crate) fn waits_for_state_op(api: ApiKey) -> bool {
    matches!(api, ApiKey::DeleteGroups | ApiKey::AlterShareGroupOffsets | ApiKey::DeleteShareGroupOffsets)
}
