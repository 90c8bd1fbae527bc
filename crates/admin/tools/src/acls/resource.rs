//! The flags that select the resource of an ACL.

use auth::acl::Pattern;
use auth::{Resource, ResourceType};
use clap::Args;

use crate::failure::{CommandResult, Failure};

/// An ACL resource. The name `*` matches all resources of its type.
#[derive(Args)]
#[group(required = false, multiple = false)]
pub struct ResourceArguments {
    /// Topic resource, or '*' for all topics.
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// Group resource, or '*' for all groups.
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// Transactional id resource, or '*' for all transactional ids.
    #[arg(long, value_name = "NAME")]
    transactional_id: Option<String>,
    /// Cluster resource.
    #[arg(long)]
    cluster: bool,
}

impl ResourceArguments {
    /// Returns the resource's type and name, if one was given.
    pub fn selected(&self) -> Option<(ResourceType, &str)> {
        let cluster = self.cluster.then_some((ResourceType::Cluster, Resource::CLUSTER.name));
        let topic = self.topic.as_deref().map(|name| (ResourceType::Topic, name));
        let group = self.group.as_deref().map(|name| (ResourceType::Group, name));
        let id = self.transactional_id.as_deref().map(|name| (ResourceType::TransactionalId, name));
        topic.or(group).or(id).or(cluster)
    }

    /// Returns the resource's type and name, or a usage error if none was given.
    pub fn required(&self) -> CommandResult<(ResourceType, &str)> {
        self.selected().ok_or_else(|| {
            Failure::usage("no resource is given; use --topic, --group, --transactional-id or --cluster")
        })
    }
}

/// Returns the protocol code of the prefixed or literal pattern type.
pub fn pattern_type(is_prefix: bool) -> i8 {
    if is_prefix { Pattern::Prefixed as i8 } else { Pattern::Literal as i8 }
}
