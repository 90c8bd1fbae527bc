//! The client for a change, whose checks and reads wait as long as the change itself.

use std::time::Duration;

use client::ClusterClient;

use crate::caller::Caller;

/// Longer than the timeout of a page's reads, because a page retries by itself and a submitted form does not.
const TIMEOUT: Duration = Duration::from_secs(15);

pub(super) fn change_client(caller: &Caller) -> ClusterClient {
    caller.client().with_request_timeout(TIMEOUT)
}
