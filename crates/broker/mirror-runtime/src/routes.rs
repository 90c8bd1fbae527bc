//! Keeps the source's leaders current for the copier, which never waits for them.

use std::sync::Arc;
use std::time::Duration;

use locks::Mutex;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::context::{MirrorContext, lock};
use crate::source::{Source, SourceMetadata};

/// The shortest and the longest time between two requests.
const INTERVALS: [Duration; 2] = [Duration::from_millis(500), Duration::from_secs(30)];

/// The last metadata of the mirrored topics.
#[derive(Default)]
pub(crate) struct Routes {
    latest: Mutex<Latest>,
    is_wanted: Notify,
}

/// The result of the last requests.
#[derive(Clone, Default)]
pub(crate) struct Latest {
    /// It outlasts a failed request, because the leaders may be reachable while the bootstrap servers are not.
    pub(crate) metadata: Option<Arc<SourceMetadata>>,
    pub(crate) error: Option<Arc<str>>,
}

impl Routes {
    pub(crate) fn latest(&self) -> Latest {
        lock(&self.latest).clone()
    }

    /// Requests new metadata.
    pub(crate) fn refresh(&self) {
        self.is_wanted.notify_one();
    }

    pub(crate) async fn run(self: Arc<Self>, context: Arc<MirrorContext>, mut source: Source) {
        self.is_wanted.notified().await;
        loop {
            let names = {
                let versioned = context.node.published.get();
                let topics = mirror::topics::of_mirror(&versioned.image, &context.mirror.name);
                Vec::from_iter(
                    topics.filter(|(_, it)| it.is_read_only()).map(|(topic, _)| topic.name.to_string()),
                )
            };
            if !names.is_empty() {
                match source.metadata(Some(&names), false).await {
                    Ok(metadata) => {
                        *lock(&self.latest) = Latest { metadata: Some(Arc::new(metadata)), error: None }
                    }
                    Err(error) => lock(&self.latest).error = Some(error.into()),
                }
            }
            sleep(INTERVALS[0]).await;
            drop(timeout(INTERVALS[1], self.is_wanted.notified()).await);
        }
    }
}
