//! Describes and changes the configs of topics, brokers, loggers, groups and client metrics subscriptions.

mod edit;
mod entity;
mod requests;
mod resource_change;

pub use edit::{APPEND, DELETE, Edit, SET, SUBTRACT, can_delete_records, change, find_key};
pub use entity::EntityType;
pub(crate) use requests::describe_request;
pub use requests::{
    Configs, DescribeOptions, TOPIC_SOURCE, alter, alter_topics, await_topic_edits, broker_value, describe,
    describe_each, describe_topics, list_names, topic_values, value,
};
pub use resource_change::{ResourceChange, broker_overrides};
