//! Policy plugins, which Kastle cannot run. Ignoring one would allow requests that it forbids, so the node
//! refuses to start.

use crate::reader::Reader;

/// Each key, and the requests that its class validates.
const POLICIES: [(&str, &str); 2] =
    [("create.topic.policy.class.name", "new topics"), ("alter.config.policy.class.name", "configs")];

pub(crate) fn check(reader: &mut Reader<'_>) {
    for (key, validated) in POLICIES {
        if reader.text(key).is_some() {
            let cause =
                format!("Kastle runs no Java classes, and would accept {validated} that this policy forbids");
            reader.problem(key, cause, "remove the key to start without the policy");
        }
    }
}
