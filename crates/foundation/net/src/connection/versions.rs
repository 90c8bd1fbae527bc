//! Version negotiation: one ApiVersions request per connection, on first use.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use wire::api::ApiKey;
use wire::messages::{ApiVersionsRequest, ResponseKind};

use super::{Connection, SendError};

impl Connection {
    /// Returns the highest of `versions` that the peer supports.
    pub async fn negotiate(
        &self,
        api: ApiKey,
        versions: RangeInclusive<i16>,
        timeout: Duration,
    ) -> Result<i16, SendError> {
        // Boxed, so that the request does not enlarge the future of every caller.
        let supported = self.versions.get_or_try_init(|| Box::pin(self.request_versions(timeout))).await?;
        let highest = supported.get(&(api as i16)).and_then(|theirs| highest_common(theirs, &versions));
        highest.ok_or_else(|| SendError::Unsupported { peer: self.peer().to_owned(), api, versions })
    }

    async fn request_versions(
        &self,
        timeout: Duration,
    ) -> Result<BTreeMap<i16, RangeInclusive<i16>>, SendError> {
        // Every release supports version 0.
        match self.send(0, ApiVersionsRequest::default(), timeout).await? {
            ResponseKind::ApiVersions(response) if response.error_code == 0 => Ok(response
                .api_keys
                .iter()
                .map(|api| (api.api_key, api.min_version..=api.max_version))
                .collect()),
            _ => {
                self.close();
                let reason = "the ApiVersions request was rejected".to_owned();
                Err(SendError::Decode { peer: self.peer().to_owned(), reason })
            }
        }
    }
}

fn highest_common(one: &RangeInclusive<i16>, other: &RangeInclusive<i16>) -> Option<i16> {
    Some(*one.end().min(other.end())).filter(|highest| one.contains(highest) && other.contains(highest))
}

#[cfg(test)]
mod tests {
    use super::highest_common;

    #[test]
    fn the_highest_version_that_both_sides_support_is_chosen() {
        assert_eq!(highest_common(&(0..=12), &(12..=17)), Some(12));
        assert_eq!(highest_common(&(4..=18), &(12..=17)), Some(17));
        assert_eq!(highest_common(&(0..=3), &(4..=5)), None);
        assert_eq!(highest_common(&(6..=7), &(4..=5)), None);
    }
}
