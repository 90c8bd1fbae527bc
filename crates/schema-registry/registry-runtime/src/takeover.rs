//! Detects another registry that still writes `_schemas`, by the members of the group in which it elects its leader.

use std::time::Duration;

use auth::{Peer, RequestContext};
use coordinator_runtime::internal_topics::InternalTopic;
use model::{ErrorCode, OFFSETS_TOPIC, SCHEMAS_TOPIC};
use net::{HandlerResult, Reply};
use private_rpc::operations::CheckRegistryGroup;
use registry::RegistryErrorCode::{NoLeader, NotPermitted};
use wire::api::{ApiKey, ListenerKind};
use wire::messages::{DescribeGroupsRequest, GroupId, ResponseKind, text};

use crate::state::{Result, SchemaRegistry};
use crate::topic;

/// The last version that describes an unknown group as empty.
const DESCRIBE_GROUPS_VERSION: i16 = 5;
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);

impl SchemaRegistry {
    /// Fails unless the registry may append. The error's code is `NoLeader` if that cannot be told at the moment.
    pub(crate) async fn check_writable(&self) -> Result {
        let (versioned, group) = (self.options.published.get(), &self.options.config.schema_registry.group);
        topic::check_trash(&versioned.image)?;
        if let Some(mirror) = versioned.image.mirror_of(SCHEMAS_TOPIC) {
            return Err(NotPermitted.error(format_args!(
                "the schema registry is read-only while mirror '{}' copies _schemas; send writes to the source's registry",
                mirror.name
            )));
        }
        if versioned.image.topic(OFFSETS_TOPIC).is_none() {
            return Ok(());
        }
        let query = async {
            match InternalTopic::Offsets.coordinator(&versioned.image, group) {
                None => Err(NoLeader.error("it has no coordinator")),
                Some(node) if node == self.options.config.node_id => self.has_members(group).await,
                Some(node) => {
                    let request = CheckRegistryGroup { group: group.clone() };
                    self.send((&self.connections.queries, node), request).await
                }
            }
        };
        let response = tokio::time::timeout(QUERY_TIMEOUT, Box::pin(query)).await;
        match response.unwrap_or_else(|_| Err(NoLeader.error("its coordinator is unresponsive"))) {
            Ok(true) => Err(NotPermitted.error(format_args!(
                "the schema registry is read-only while another registry is a member of group '{group}'; send writes to \
                 that registry, or stop it to complete the takeover"
            ))),
            Ok(false) => Ok(()),
            Err(error) => {
                Err(NoLeader.error(format_args!("cannot check group '{group}' for another schema registry: {error}")))
            }
        }
    }

    /// Reports whether a group that this broker coordinates has members.
    pub async fn has_members(&self, group: &str) -> Result<bool> {
        let peer = Peer::internal(ListenerKind::Broker);
        let ctx = RequestContext::new(ApiKey::DescribeGroups, DESCRIBE_GROUPS_VERSION, peer);
        let request = DescribeGroupsRequest::default().with_groups(vec![GroupId(text(group))]);
        let reply = match self.options.groups.handle(&ctx, request.into()) {
            HandlerResult::Now(reply) => reply,
            HandlerResult::Later(reply) => reply.await,
        };
        let described = match &reply {
            Reply::Message(response) if let ResponseKind::DescribeGroups(it) = response.as_ref() => {
                it.groups.first().map(|it| (ErrorCode::from_code(it.error_code), it.members.len()))
            }
            _ => None,
        };
        match described.unwrap_or((ErrorCode::UnknownServerError, 0)) {
            (ErrorCode::None, members) => Ok(members > 0),
            (code, _) => Err(NoLeader.error(code.name())),
        }
    }
}
