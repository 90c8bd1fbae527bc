//! Decides whether a principal may perform an operation or a task, and names the deciding rule.
//!
//! The verdict is `unknown` if it depends on something that the request does not state or the caller may not read.

use std::net::{IpAddr, Ipv4Addr};

use auth::acl::{ANY, Acl, AclDecision, Acls, Host, Pattern};
use auth::{Operation, Principal, Resource, ResourceType};
use axum::Json;
use axum::extract::Query;
use client::acls::{AuthorizerSettings, index, is_allowed, parse_operation, parse_principal};
use serde::{Deserialize, Serialize};

use super::acl::{AclBinding, check_applies, parse_resource_type};
use super::authorizer;
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::policy::Capability;

/// Stands for a client address that no ACL names.
const OTHER_HOST: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
const UNREADABLE: &str = "needs DescribeConfigs on the cluster and a node that reports it";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct CheckQuery {
    principal: String,
    /// An ACL operation, `produce` or `consume`.
    operation: String,
    resource_type: Option<String>,
    name: Option<String>,
    group: Option<String>,
    transactional_id: Option<String>,
    host: Option<String>,
}

/// Ordered so that the verdict of a task is the least of its operations'.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
enum Verdict {
    Denied,
    Unknown,
    Allowed,
}

#[derive(Serialize)]
pub(super) struct CheckResponse {
    principal: String,
    verdict: Verdict,
    checks: Vec<OperationCheck>,
}

#[derive(Serialize)]
struct OperationCheck {
    operation: String,
    resource_type: String,
    name: String,
    #[serde(flatten)]
    ruling: Ruling,
}

#[derive(Serialize)]
struct Ruling {
    verdict: Verdict,
    rule: &'static str,
    explanation: String,
    acl: Option<AclBinding>,
}

/// The inputs that all operations of a check share.
struct Evaluation<'a> {
    acls: &'a Acls,
    settings: Option<&'a AuthorizerSettings>,
    principal: &'a Principal,
    host: Option<IpAddr>,
}

pub(super) async fn check(caller: Caller, Query(query): Query<CheckQuery>) -> ApiResult<Json<CheckResponse>> {
    caller.require(Capability::Details)?;
    let (principal, required) = (parse_principal(&query.principal), required_operations(&query)?);
    if principal.name.is_empty() {
        return Err(ApiError::invalid("cannot check the access: the principal is empty"));
    }
    let host = query.host.as_deref().filter(|host| !["", ANY].contains(host)).map(str::parse).transpose();
    let host =
        host.map_err(|_| ApiError::invalid("cannot check the access: the host is not an IP address"))?;
    let (records, settings) = authorizer::read(caller.client(), caller.client()).await;
    let acls = records?.map(|records| index(&records));
    let settings = settings?;
    let check = |(operation, resource): (Operation, Resource<'_>)| OperationCheck {
        operation: format!("{operation:?}"),
        resource_type: format!("{:?}", resource.kind),
        name: resource.name.to_owned(),
        ruling: match &acls {
            Some(acls) => Evaluation { acls, settings: settings.as_ref(), principal: &principal, host }
                .decide(operation, resource),
            None => Ruling::new(
                Verdict::Allowed,
                "no_authorizer",
                "The cluster has no authorizer, so it allows everything.",
            ),
        },
    };
    let checks: Vec<OperationCheck> = required.into_iter().map(check).collect();
    let verdict = checks.iter().map(|it| it.ruling.verdict).min().unwrap_or(Verdict::Unknown);
    Ok(Json(CheckResponse { principal: principal.to_string(), verdict, checks }))
}

fn required_operations(query: &CheckQuery) -> ApiResult<Vec<(Operation, Resource<'_>)>> {
    fn given(text: Option<&String>) -> Option<&str> {
        text.map(String::as_str).filter(|text| !text.is_empty())
    }
    let name = || {
        given(query.name.as_ref())
            .ok_or_else(|| ApiError::invalid("cannot check the access: name is missing"))
    };
    let mut required = Vec::new();
    if query.operation.eq_ignore_ascii_case("produce") {
        required.push((Operation::Write, Resource::topic(name()?)));
        required.extend(
            given(query.transactional_id.as_ref())
                .map(|id| (Operation::Write, Resource::transactional_id(id))),
        );
    } else if query.operation.eq_ignore_ascii_case("consume") {
        required.push((Operation::Read, Resource::topic(name()?)));
        required.extend(given(query.group.as_ref()).map(|group| (Operation::Read, Resource::group(group))));
    } else {
        let operation = Operation::from_code(parse_operation(&query.operation)?)
            .ok_or_else(|| ApiError::invalid("cannot check All: name a single operation, such as Read"))?;
        let kind = parse_resource_type(query.resource_type.as_deref().unwrap_or("Topic"))?;
        check_applies(operation, kind)?;
        let is_cluster = kind == ResourceType::Cluster;
        required
            .push((operation, if is_cluster { Resource::CLUSTER } else { Resource { kind, name: name()? } }));
    }
    Ok(required)
}

impl Ruling {
    fn new(verdict: Verdict, rule: &'static str, explanation: impl Into<String>) -> Self {
        Self { verdict, rule, explanation: explanation.into(), acl: None }
    }
}

impl Evaluation<'_> {
    fn decide(&self, operation: Operation, resource: Resource<'_>) -> Ruling {
        if self.settings.is_some_and(|it| it.is_super_user(self.principal)) {
            let explanation = format!("{} is in super.users, so ACLs do not apply.", self.principal);
            return Ruling::new(Verdict::Allowed, "super_user", explanation);
        }
        let mut own = self.by_acls(operation, resource);
        if (operation, resource.kind) == (Operation::Delete, ResourceType::Topic) {
            let mut describe = self.by_acls(Operation::Describe, resource);
            describe.explanation = format!("Deleting a topic also needs Describe. {}", describe.explanation);
            own = if describe.verdict < own.verdict { describe } else { own };
        }
        // The controller accepts the cluster's permission in place of the topic's, even against a Deny ACL.
        if resource.kind == ResourceType::Topic && matches!(operation, Operation::Create | Operation::Delete)
        {
            let mut cluster = self.by_acls(operation, Resource::CLUSTER);
            if cluster.verdict > own.verdict {
                cluster.explanation =
                    format!("{operation:?} on the cluster covers every topic. {}", cluster.explanation);
                return cluster;
            }
        }
        own
    }

    fn by_acls(&self, operation: Operation, resource: Resource<'_>) -> Ruling {
        let decide = |host| self.acls.authorize(self.principal, host, operation, resource);
        let decision = decide(self.host.unwrap_or(OTHER_HOST));
        if self.host.is_none() {
            let differs = |host: &IpAddr| is_allowed(decide(*host), false) != is_allowed(decision, false);
            let mut hosts = self.acls.matching(resource).filter_map(|acl| example_address(&acl.host));
            if let Some(AclDecision::Allowed(acl) | AclDecision::Denied(acl)) =
                hosts.find(differs).map(decide)
            {
                let explanation = "The result depends on the client's address. Enter it as the host.";
                let ruling = Ruling::new(Verdict::Unknown, "depends_on_host", explanation);
                return Ruling { acl: Some(AclBinding::from_acl(acl)), ..ruling };
            }
        }
        let mut ruling = self.explain(decision, operation);
        if self.settings.is_none() && ruling.verdict == Verdict::Denied {
            ruling.verdict = Verdict::Unknown;
            ruling.explanation +=
                &format!(" That denies it unless the principal is in super.users, which {UNREADABLE}.");
        }
        ruling
    }

    fn explain(&self, decision: AclDecision<'_>, operation: Operation) -> Ruling {
        let by_acl = |verdict, rule, start: &str, acl: &Acl| Ruling {
            acl: Some(AclBinding::from_acl(acl)),
            ..Ruling::new(verdict, rule, format!("{start}{}", describe_match(acl, operation)))
        };
        let no_acl = |verdict, end: &str| {
            Ruling::new(verdict, "no_acl", format!("The resource has no ACL, and {end}."))
        };
        match (decision, self.settings.map(|it| it.is_open_by_default)) {
            (AclDecision::Allowed(acl), _) => by_acl(Verdict::Allowed, "allow", "An Allow ACL matches.", acl),
            (AclDecision::Denied(acl), _) => {
                by_acl(Verdict::Denied, "deny", "A Deny ACL matches, and Deny overrides Allow.", acl)
            }
            (AclDecision::NotAllowed, _) => Ruling::new(
                Verdict::Denied,
                "no_matching_acl",
                "The resource has ACLs, but none allows this operation to this principal from this host.",
            ),
            (AclDecision::NoAcl, Some(true)) => {
                no_acl(Verdict::Allowed, "allow.everyone.if.no.acl.found is true")
            }
            (AclDecision::NoAcl, Some(false)) => {
                no_acl(Verdict::Denied, "allow.everyone.if.no.acl.found is false")
            }
            (AclDecision::NoAcl, None) => no_acl(
                Verdict::Unknown,
                &format!("super.users and allow.everyone.if.no.acl.found decide. Reading them {UNREADABLE}"),
            ),
        }
    }
}

/// Says why an ACL applies although it does not name the operation, the resource or the principal.
fn describe_match(acl: &Acl, operation: Operation) -> String {
    let mut text = match acl.operation {
        None => " All covers every operation.".to_owned(),
        Some(own) if own != operation => format!(" {own:?} implies {operation:?}."),
        Some(_) => String::new(),
    };
    if acl.pattern == Pattern::Prefixed {
        text += &format!(" The name starts with the prefix {}.", acl.name);
    } else if acl.name == ANY {
        text += " The wildcard * matches every name.";
    }
    if acl.principal.is_wildcard() {
        text += " The wildcard User:* matches every principal.";
    }
    text
}

/// Returns one of the addresses that `host` selects, unless it selects all or none.
fn example_address(host: &Host) -> Option<IpAddr> {
    host.to_string().split('/').next()?.parse().ok()
}
