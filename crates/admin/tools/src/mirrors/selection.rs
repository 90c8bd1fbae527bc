//! Selects topics of a mirror, and fetches their status.

use std::time::Duration;

use clap::Args;
use client::ClusterClient;
use mirror::status::HIDDEN_TOPICS;
use private_rpc::diagnosis::{MirrorPartitionStatus, MirrorRequest, MirrorStatus};
use tokio::time::{Instant, sleep};

use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, Failure};

/// The time between two looks at a mirror.
pub const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A mirror, and some or all of its topics.
#[derive(Args)]
pub struct Selection {
    /// Name of the mirror.
    pub name: String,
    /// Select only this topic. Can be repeated, or comma-separated.
    #[arg(long = "topic", alias = "topics", value_name = "TOPIC", value_delimiter = ',')]
    pub topics: Vec<String>,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

impl Selection {
    pub fn request(&self, is_dry_run: bool) -> MirrorRequest {
        MirrorRequest {
            name: self.name.clone(),
            topics: self.topics.clone(),
            is_dry_run,
            ..MirrorRequest::default()
        }
    }

    /// Like [`Self::visible_status`], but fails if a selected topic is hidden, because the caller would leave it out.
    pub async fn status(&self, cluster: &mut ClusterClient) -> CommandResult<MirrorStatus> {
        let status = self.visible_status(cluster).await?;
        match self.topics.is_empty() && status.has_hidden_topics {
            true => Err(Failure::rejected(format!("mirror {}: {HIDDEN_TOPICS}", self.name))),
            false => Ok(status),
        }
    }

    /// Returns the mirror with the selected topics.
    pub async fn visible_status(&self, cluster: &mut ClusterClient) -> CommandResult<MirrorStatus> {
        let name = &self.name;
        let found = client::mirrors::describe(cluster, name).await?.into_iter().find(|it| it.name == *name);
        let mut status = found.ok_or_else(|| {
            Failure::rejected(format!("there is no mirror {name}; see `kastle mirrors list`"))
        })?;
        if let Some(topic) =
            self.topics.iter().find(|topic| status.partitions.iter().all(|it| it.topic != **topic))
        {
            return Err(Failure::rejected(format!(
                "mirror {name} has no topic {topic}; see `kastle mirrors describe {name}`"
            )));
        }
        status.partitions.retain(|it| self.topics.is_empty() || self.topics.contains(&it.topic));
        Ok(status)
    }

    /// Returns the status once every partition is done, or after the timeout.
    pub async fn wait_for(
        &self,
        cluster: &mut ClusterClient,
        timeout: Duration,
        is_done: impl Fn(&MirrorPartitionStatus) -> bool,
    ) -> CommandResult<MirrorStatus> {
        let deadline = Instant::now() + timeout;
        loop {
            let status = self.status(cluster).await?;
            if status.partitions.iter().all(&is_done) || Instant::now() >= deadline {
                return Ok(status);
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
