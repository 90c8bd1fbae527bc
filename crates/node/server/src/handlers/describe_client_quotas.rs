//! DescribeClientQuotas (KIP-546): lists the quotas of users, client ids and IP addresses.

use std::collections::BTreeMap;

use auth::{Operation, RequestContext, Resource};
use metadata::QuotaEntity;
use model::ErrorCode;
use wire::messages::describe_client_quotas_request::ComponentData;
use wire::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use wire::messages::{DescribeClientQuotasRequest, DescribeClientQuotasResponse, text};

use crate::context::NodeContext;

const IP: &str = "ip";
const ENTITY_TYPES: [&str; 3] = ["user", "client-id", IP];

/// The condition of a filter on one entity type.
enum EntityMatch<'a> {
    /// This name, or the default entity.
    Exactly(Option<&'a str>),
    /// Any name.
    Any,
}

type QuotaFilter<'a> = BTreeMap<&'a str, EntityMatch<'a>>;

/// Returns the quotas of the entities that match the filter.
pub fn handle(
    context: &NodeContext,
    ctx: &RequestContext,
    request: &DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    let reject = |code: ErrorCode, reason: Option<String>| {
        let reason = reason.as_deref().map(text);
        let response =
            DescribeClientQuotasResponse::default().with_error_code(code.code()).with_entries(None);
        response.with_error_message(reason)
    };
    if let Err(code) = ctx.check(Operation::DescribeConfigs, Resource::CLUSTER) {
        return reject(code, None);
    }
    let filter = match parse_filter(&request.components) {
        Ok(filter) => filter,
        Err((code, reason)) => return reject(code, Some(reason)),
    };
    let versioned = context.published.get();
    let matching =
        versioned.image.quotas().filter(|(entity, _)| matches_filter(entity, &filter, request.strict));
    let entries = matching.map(|(entity, values)| {
        let part = |(kind, name): (&String, &Option<String>)| {
            EntityData::default().with_entity_type(text(kind)).with_entity_name(name.as_deref().map(text))
        };
        let values = values.map(|(key, value)| ValueData::default().with_key(text(key)).with_value(value));
        EntryData::default().with_entity(entity.0.iter().map(part).collect()).with_values(values.collect())
    });
    DescribeClientQuotasResponse::default().with_entries(Some(entries.collect()))
}

/// Parses a filter. Errors use Kafka's messages.
fn parse_filter(components: &[ComponentData]) -> Result<QuotaFilter<'_>, (ErrorCode, String)> {
    let invalid = |reason: &str| Err((ErrorCode::InvalidRequest, reason.to_owned()));
    let mut filter = QuotaFilter::new();
    for component in components {
        let (kind, name) = (component.entity_type.as_str(), component._match.as_deref());
        if kind.is_empty() {
            return invalid("Invalid empty entity type.");
        }
        if filter.contains_key(kind) {
            return invalid(&format!("Entity type {kind} cannot appear more than once in the filter."));
        }
        if !ENTITY_TYPES.contains(&kind) {
            return Err((ErrorCode::UnsupportedVersion, format!("Unsupported entity type {kind}")));
        }
        let expected = match (component.match_type, name) {
            (0, None) => return invalid("Request specified MATCH_TYPE_EXACT, but set match string to null."),
            (0, name) | (1, name @ None) => EntityMatch::Exactly(name),
            (1, _) => {
                return invalid("Request specified MATCH_TYPE_DEFAULT, but also specified a match string.");
            }
            (2, None) => EntityMatch::Any,
            (2, _) => {
                return invalid("Request specified MATCH_TYPE_SPECIFIED, but also specified a match string.");
            }
            (other, _) => return invalid(&format!("Unknown match type {other}")),
        };
        filter.insert(kind, expected);
    }
    if filter.len() > 1 && filter.contains_key(IP) {
        return invalid(
            "Invalid entity filter component combination. IP filter component should not be used with user or clientId \
             filter component.",
        );
    }
    Ok(filter)
}

fn matches_filter(entity: &QuotaEntity, filter: &QuotaFilter<'_>, is_strict: bool) -> bool {
    let matches = |(kind, expected): (&&str, &EntityMatch<'_>)| match (entity.0.get(*kind), expected) {
        (Some(name), EntityMatch::Exactly(expected)) => name.as_deref() == *expected,
        (name, EntityMatch::Any) => name.is_some(),
        (None, EntityMatch::Exactly(_)) => false,
    };
    (!is_strict || entity.0.len() == filter.len()) && filter.iter().all(matches)
}

#[cfg(test)]
mod tests {
    use metadata::QuotaEntity;
    use wire::messages::describe_client_quotas_request::ComponentData;
    use wire::messages::text;

    use super::{matches_filter, parse_filter};

    /// Checks which of three entities match: user alice, the default user, and alice's client `c`. Each
    /// filter component is `TYPE MATCH_TYPE NAME`, with `-` for no name.
    fn check(filter: &[&str], is_strict: bool, outcome: Result<&str, &str>) {
        let component = |line: &&str| {
            let [kind, match_type, name] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
            let name = Some(name).filter(|name| *name != "-").map(text);
            let component = ComponentData::default().with_match_type(match_type.parse().expect("a number"));
            component.with_entity_type(text(kind)).with_match(name)
        };
        let components: Vec<ComponentData> = filter.iter().map(component).collect();
        let entity_of = |parts: &[(&str, Option<&str>)]| {
            QuotaEntity(
                parts.iter().map(|(kind, name)| ((*kind).to_owned(), name.map(str::to_owned))).collect(),
            )
        };
        let entities = [
            ("alice", entity_of(&[("user", Some("alice"))])),
            ("all", entity_of(&[("user", None)])),
            ("client", entity_of(&[("user", Some("alice")), ("client-id", Some("c"))])),
        ];
        let found = parse_filter(&components).map(|filter| {
            let matching = entities.iter().filter(|(_, entity)| matches_filter(entity, &filter, is_strict));
            matching.map(|(name, _)| *name).collect::<Vec<_>>().join(" ")
        });
        assert_eq!(
            found.map_err(|(_, reason)| reason),
            outcome.map(str::to_owned).map_err(str::to_owned),
            "{filter:?}"
        );
    }

    #[test]
    fn filter_matches_by_name_default_or_type() {
        check(&[], false, Ok("alice all client"));
        check(&[], true, Ok(""));
        check(&["user 0 alice"], false, Ok("alice client"));
        check(&["user 0 alice"], true, Ok("alice"));
        check(&["user 1 -"], false, Ok("all"));
        check(&["user 2 -", "client-id 2 -"], true, Ok("client"));
        check(&["user 9 -"], false, Err("Unknown match type 9"));
        check(&["group 2 -"], false, Err("Unsupported entity type group"));
    }
}
