//! Translates an event of the metadata log into the terms in which the audit log describes its request.

use std::collections::BTreeSet;

use auth::acl::Host;
use diagnosis::history::{Action, Event, FieldChange, FieldValue, ResourceKind};
use private_rpc::diagnosis::AuditEntry;

/// The audit log's names for the requests that can cause an event.
pub(super) struct ExpectedRequest {
    pub(super) operations: &'static [&'static str],
    pub(super) resources: Vec<String>,
}

/// The parts of an ACL's description: `allow User:alice Read on Topic prefix app- from *`.
struct AclDescription<'a> {
    permission: &'a str,
    principal: &'a str,
    operation: &'a str,
    kind: &'a str,
    is_prefixed: bool,
    name: &'a str,
    host: &'a str,
}

/// Returns `None` for an event that the cluster causes by itself.
pub(super) fn expected(event: &Event) -> Option<ExpectedRequest> {
    use {Action as A, ResourceKind as K};
    let (change, resource) = (&event.change, &event.change.resource);
    let name = if resource.name.is_empty() { "*" } else { &resource.name };
    let named = || vec![format!("{:?}:{name}", resource.kind)];
    let tokens = || vec!["DelegationToken:*".to_owned()];
    let (operations, resources): (&'static [&'static str], _) = match (resource.kind, change.action) {
        _ if resource.is_config => (&["AlterConfigs", "IncrementalAlterConfigs"], named()),
        (K::Topic, A::Created) => (&["CreateTopics"], named()),
        (K::Topic, A::Deleted) => (&["DeleteTopics"], named()),
        (K::Topic, _) => (&["CreatePartitions"], named()),
        (K::User, _) => (&["AlterUserScramCredentials"], named()),
        (K::Feature, _) => (&["UpdateFeatures"], named()),
        (K::Broker, A::Deleted) => (&["UnregisterBroker"], named()),
        (K::Controller, A::Deleted) => (&["UnregisterController"], named()),
        (K::Token, A::Created) => (&["CreateDelegationToken"], tokens()),
        (K::Token, _) => (&["RenewDelegationToken", "ExpireDelegationToken"], tokens()),
        (K::Quota, _) => (&["AlterClientQuotas"], quota_entities(name)),
        (K::Acl, A::Created) => (&["CreateAcls"], vec![AclDescription::parse(name)?.resource()]),
        (K::Acl, _) => (&["DeleteAcls"], AclDescription::parse(name)?.filter_resources()),
        (K::Quorum, _) => (&["AddRaftVoter", "RemoveRaftVoter"], changed_voters(&change.fields)?),
        (K::Partition, _) => {
            let partition = format!("Partition:{name}-{}", resource.partition?);
            match event.cause.as_ref()?.code {
                "reassignment" | "reassignment-canceled" => {
                    (&["AlterPartitionReassignments"], vec![partition])
                }
                "preferred-election" | "unclean-election" => {
                    (&["ElectLeaders"], vec![partition, "Cluster:kafka-cluster".to_owned()])
                }
                _ => return None,
            }
        }
        _ => return None,
    };
    Some(ExpectedRequest { operations, resources })
}

/// Whether the audited request asked for the change that `event` shows.
pub(super) fn asks_for(entry: &AuditEntry, event: &Event) -> bool {
    let is_expected = |it: ExpectedRequest| {
        it.operations.contains(&&*entry.operation) && it.resources.contains(&entry.resource)
    };
    if !expected(event).is_some_and(is_expected) {
        return false;
    }
    let (detail, change) = (&entry.detail, &event.change);
    let cause = event.cause.as_ref().map_or("", |cause| cause.code);
    let mut fields = change.fields.iter();
    match entry.operation.as_str() {
        "AlterConfigs" => {
            fields.all(|it| sets(detail, it) || it.after == FieldValue::Absent && !has(detail, it, "="))
        }
        "IncrementalAlterConfigs" | "AlterClientQuotas" | "CreatePartitions" => {
            fields.all(|it| sets(detail, it))
        }
        "AlterUserScramCredentials" => {
            fields.all(|it| has(detail, it, if it.after == FieldValue::Absent { " removed" } else { " set" }))
        }
        "CreateAcls" | "DeleteAcls" => AclDescription::parse(&change.resource.name)
            .is_some_and(|acl| acl.is_selected_by(detail, entry.operation == "DeleteAcls")),
        "AlterPartitionReassignments" => (detail == "cancelled") == (cause == "reassignment-canceled"),
        "ElectLeaders" => detail.starts_with("preferred") == (cause == "preferred-election"),
        _ => true,
    }
}

/// Whether a detail such as `a=1 b removed c+=x` gives the field its new value. A truncated one may.
fn sets(detail: &str, field: &FieldChange) -> bool {
    let value = match &field.after {
        FieldValue::Text(text) => format!("={text} "),
        FieldValue::Absent => " removed ".to_owned(),
        FieldValue::Hidden | FieldValue::Unknown => "=".to_owned(),
    };
    detail.ends_with('…') || [&*value, "=[hidden] ", "+=", "-="].iter().any(|end| has(detail, field, end))
}

fn has(detail: &str, field: &FieldChange, end: &str) -> bool {
    format!(" {detail} ").contains(&format!(" {}{end}", field.name))
}

/// An event lists the client id before the user, and a request in either order.
fn quota_entities(name: &str) -> Vec<String> {
    let name = name.replace("=<default>", "=*");
    let swapped = name.split_once(",user=").map(|(client, user)| format!("Quota:user={user},{client}"));
    swapped.into_iter().chain([format!("Quota:{name}")]).collect()
}

/// Returns the controllers that joined or left the voters, which are listed as `ID@ADDRESS:DIRECTORY`.
fn changed_voters(fields: &[FieldChange]) -> Option<Vec<String>> {
    let ids = |value: &FieldValue| -> Option<BTreeSet<String>> {
        let FieldValue::Text(list) = value else { return None };
        list.split(',').map(|voter| Some(format!("Controller:{}", voter.split_once('@')?.0))).collect()
    };
    let voters = fields.iter().find(|field| field.name == "voters")?;
    Some(ids(&voters.before)?.symmetric_difference(&ids(&voters.after)?).cloned().collect())
}

impl<'a> AclDescription<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let (rest, host) = text.rsplit_once(" from ")?;
        let (entry, resource) = rest.split_once(" on ")?;
        let (permission, rest) = entry.split_once(' ')?;
        let (principal, operation) = rest.rsplit_once(' ')?;
        let (kind, name) = resource.split_once(' ')?;
        let (is_prefixed, name) = name.strip_prefix("prefix ").map_or((false, name), |prefix| (true, prefix));
        Some(Self { permission, principal, operation, kind, is_prefixed, name, host })
    }

    fn resource(&self) -> String {
        format!("{}:{}{}", self.kind, self.name, if self.is_prefixed { "..." } else { "" })
    }

    /// Returns the resources of the filters that select this ACL: each part is the ACL's own, or a wildcard.
    fn filter_resources(&self) -> Vec<String> {
        let mut all = BTreeSet::new();
        for (kind, name) in [(self.kind, self.name), (self.kind, "*"), ("Any", self.name), ("Any", "*")] {
            all.insert(format!("{kind}:{name}"));
            all.extend(self.is_prefixed.then(|| format!("{kind}:{name}...")));
        }
        all.into_iter().collect()
    }

    /// Whether a detail such as `allow User:alice Read from *` describes this ACL, or is a filter that selects it.
    fn is_selected_by(&self, detail: &str, is_filter: bool) -> bool {
        let Some((entry, host)) = detail.rsplit_once(" from ") else { return false };
        let Some((rest, operation)) = entry.rsplit_once(' ') else { return false };
        let is = |text: &str, own: &str, wildcard: &str| text == own || is_filter && text == wildcard;
        let any_permission = rest.strip_prefix("allow or deny ").filter(|_| is_filter);
        let principal = any_permission.or_else(|| rest.strip_prefix(self.permission)?.strip_prefix(' '));
        principal.is_some_and(|principal| is(principal, self.principal, "any principal"))
            && is(operation, self.operation, "All")
            && is(&Host::parse(host).to_string(), self.host, "any host")
    }
}
