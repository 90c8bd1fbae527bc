//! Connects the schema registry to the node's principals, its authorizer and its audit log.

use std::net::IpAddr;
use std::sync::Arc;

use auth::audit::{Event, EventKind};
use auth::{Operation, Principal, Resource};
use private_rpc::diagnosis::RegistryRequest;
use private_rpc::operations::ForwardRegistryWrite;
use registry_runtime::{Access, AuditOutcome, AuditedAction, Caller, Permission};

use crate::context::NodeContext;

/// A client of the registry.
struct RegistryClient {
    context: Arc<NodeContext>,
    principal: Principal,
    address: IpAddr,
}

/// Returns the caller for the requests of an authenticated client.
pub(crate) fn caller(context: Arc<NodeContext>, principal: Principal, address: IpAddr) -> Arc<dyn Caller> {
    Arc::new(RegistryClient { context, principal, address })
}

impl Caller for RegistryClient {
    fn permits(&self, Access { permission, resource }: &Access) -> bool {
        let resource = match resource {
            registry_runtime::Resource::Cluster => Resource::CLUSTER,
            registry_runtime::Resource::Topic(name) => Resource::topic(name),
        };
        let permits =
            |operation| self.context.authorizer.permits(&self.principal, self.address, operation, resource);
        match permission {
            Permission::ReadOrWrite => permits(Operation::Read) || permits(Operation::Write),
            Permission::Write => permits(Operation::Write),
            Permission::Delete => permits(Operation::Delete),
            Permission::DescribeConfigs => permits(Operation::DescribeConfigs),
            Permission::AlterConfigs => permits(Operation::AlterConfigs),
        }
    }

    fn audit(&self, AuditedAction { operation, subject, detail }: AuditedAction, outcome: AuditOutcome) {
        let (kind, outcome) = match outcome {
            AuditOutcome::Done => (EventKind::Change, "done"),
            AuditOutcome::Unknown => (EventKind::Change, "unknown"),
            AuditOutcome::Denied => (EventKind::Access, "denied"),
        };
        self.context.audit.record(Event {
            kind,
            principal: self.principal.to_string(),
            address: self.address,
            operation: operation.to_owned(),
            resource: if subject.is_empty() {
                "SchemaRegistry".to_owned()
            } else {
                format!("Subject:{subject}")
            },
            outcome: outcome.to_owned(),
            detail,
            via: String::new(),
        });
    }

    fn forwarded(&self, request: RegistryRequest) -> ForwardRegistryWrite {
        ForwardRegistryWrite {
            sender: self.context.sender_secrets.sender(self.context.node),
            user: (&self.principal).into(),
            address: self.address.to_string(),
            request,
        }
    }
}
