//! The types of resources that have configs.

use config::Scope;

use crate::error::Resource;

/// A type of resource. The name of a broker or its loggers is the node id, and that of the broker defaults is empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntityType {
    Topic,
    Broker,
    BrokerDefaults,
    BrokerLogger,
    Group,
    ClientMetrics,
}

impl EntityType {
    /// Returns the resource type in requests.
    pub fn resource_type(self) -> i8 {
        match self {
            Self::Topic => 2,
            Self::Broker | Self::BrokerDefaults => 4,
            Self::BrokerLogger => 8,
            Self::ClientMetrics => 16,
            Self::Group => 32,
        }
    }

    /// Returns the source of the configs that are set on a resource of this type.
    pub const fn own_source(self) -> i8 {
        match self {
            Self::Topic => 1,
            Self::Broker => 2,
            Self::BrokerDefaults => 3,
            Self::BrokerLogger => 6,
            Self::ClientMetrics => 7,
            Self::Group => 8,
        }
    }

    /// Returns the scope of the keys. Loggers have none.
    pub fn scope(self) -> Option<Scope> {
        match self {
            Self::Topic => Some(Scope::Topic),
            Self::Broker | Self::BrokerDefaults => Some(Scope::Broker),
            Self::Group => Some(Scope::Group),
            Self::ClientMetrics => Some(Scope::Client),
            Self::BrokerLogger => None,
        }
    }

    /// Whether the name is the id of the node that must handle the request.
    pub fn is_per_node(self) -> bool {
        matches!(self, Self::Broker | Self::BrokerLogger)
    }

    /// Returns the words before a resource's name in a sentence.
    pub fn noun(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::Broker => "broker",
            Self::BrokerDefaults => "the broker defaults",
            Self::BrokerLogger => "the loggers of node",
            Self::Group => "group",
            Self::ClientMetrics => "subscription",
        }
    }

    /// Names a resource in a sentence.
    pub fn label(self, name: &str) -> String {
        if name.is_empty() { self.noun().to_owned() } else { format!("{} {name}", self.noun()) }
    }

    pub(super) fn resource(self, name: &str) -> Resource {
        match self {
            Self::Topic => Resource::topic(name),
            Self::Group => Resource::group(name),
            Self::ClientMetrics => Resource::Subscription(name.to_owned()),
            Self::Broker | Self::BrokerDefaults | Self::BrokerLogger => {
                name.parse().map_or(Resource::Cluster, Resource::Node)
            }
        }
    }
}
