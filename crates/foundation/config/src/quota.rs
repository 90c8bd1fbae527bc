//! The windows over which quota usage is measured.

use std::time::Duration;

use crate::reader::Reader;

/// `quota.window.*` and `controller.quota.window.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuotaConfig {
    /// `quota.window.num` and `quota.window.size.seconds`.
    pub clients: (u32, Duration),
    /// `controller.quota.window.num` and `controller.quota.window.size.seconds`.
    pub controller: (u32, Duration),
}

pub(crate) fn read(reader: &Reader<'_>) -> QuotaConfig {
    let seconds = |key| Duration::from_secs(reader.count(key));
    QuotaConfig {
        clients: (reader.count_u32("quota.window.num"), seconds("quota.window.size.seconds")),
        controller: (
            reader.count_u32("controller.quota.window.num"),
            seconds("controller.quota.window.size.seconds"),
        ),
    }
}
