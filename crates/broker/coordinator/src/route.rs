//! The mapping of a request to a coordinator's shards.

use std::collections::BTreeMap;

use wire::messages::RequestKind;

/// The shards that a request goes to.
#[derive(Clone, Debug, PartialEq)]
pub enum Route {
    /// The whole request goes to one partition.
    One(i32),
    /// The whole request goes to every partition that this broker leads.
    All,
    /// The request is split by partition. Empty if it names no key.
    Parts(BTreeMap<i32, RequestKind>),
}
