//! Limits a page of the metadata log to the records that a principal may see, and removes their secrets.
//!
//! A record is visible if Kafka's describe APIs would show its resource to the principal. Records name a topic by
//! its id, which is looked up in the current metadata. For a deleted topic only the records with its name are
//! hidden; the others reveal nothing but a random id and broker ids.

use auth::{Operation, Resource};
use metadata::{Image, ResourceKind};
use model::TopicId;
use private_rpc::diagnosis::{MetadataPage, PageRecord};
use record_schemas::metadata::{MetadataRecord, RegisterBrokerRecord};

use crate::history::secrets;

/// A principal that reads the log.
pub struct LogReader<'a> {
    /// The current metadata.
    pub image: &'a Image,
    /// The one topic whose partitions the principal reads, with Describe on it. Without one, it reads the whole log,
    /// with Describe and DescribeConfigs on the cluster.
    pub topic: Option<TopicId>,
    /// Whether the principal may perform an operation.
    pub permits: &'a dyn Fn(Operation, Resource<'_>) -> bool,
}

/// The outcome for one record.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Visibility {
    Visible,
    /// The principal lacks a permission.
    Hidden,
    /// The record leads to no event that was requested.
    Irrelevant,
}

/// Removes the records and secrets that `reader` may not see, and counts the hidden records.
pub fn restrict_page(page: &mut MetadataPage, reader: &LogReader<'_>) {
    for batch in &mut page.batches {
        batch.records.retain_mut(|record| {
            let visibility = restrict_record(record, reader).unwrap_or(Visibility::Hidden);
            page.hidden_records += i32::from(visibility == Visibility::Hidden);
            visibility == Visibility::Visible
        });
    }
    // The first batch with a time stays, because that may be the time of the log start.
    let mut is_first = true;
    page.batches
        .retain(|batch| (batch.timestamp > 0 && std::mem::take(&mut is_first)) || !batch.records.is_empty());
}

/// Returns `None` for a record that cannot be decoded, and may therefore hold anything.
fn restrict_record(stored: &mut PageRecord, reader: &LogReader<'_>) -> Option<Visibility> {
    if !stored.key.is_empty() {
        return Some(if reader.topic.is_none() { Visibility::Visible } else { Visibility::Irrelevant });
    }
    let version = MetadataRecord::version_of(&stored.value).ok()?;
    let mut record = MetadataRecord::from_value(&stored.value).ok()?;
    let visibility = match reader.topic {
        Some(topic) => in_topic(&mut record, topic, reader.image),
        None => in_whole_log(&record, reader),
    };
    if visibility == Visibility::Visible {
        secrets::redact(&mut record);
        if let MetadataRecord::Topic(topic) = &mut record {
            topic.origin.take_if(|it| !(reader.permits)(Operation::Describe, Resource::topic(&it.topic)));
        }
        stored.value.clear();
        record.to_value_in(version, &mut stored.value).ok()?;
    }
    Some(visibility)
}

/// Keeps the topic's partitions, and the changes of broker states, from which causes are derived.
fn in_topic(record: &mut MetadataRecord, topic: TopicId, image: &Image) -> Visibility {
    use MetadataRecord as R;
    let is_relevant = match record {
        R::Topic(record) => record.topic_id == topic,
        R::Partition(record) => record.topic_id == topic,
        R::PartitionChange(record) => record.topic_id == topic,
        R::ClearElr(record) => {
            record.topic_name.is_empty() || image.topic(&record.topic_name).is_some_and(|it| it.id == topic)
        }
        R::RegisterBroker(record) => {
            *record = RegisterBrokerRecord { broker_id: record.broker_id, ..RegisterBrokerRecord::default() };
            true
        }
        R::BrokerRegistrationChange(_) | R::FenceBroker(_) | R::UnfenceBroker(_) | R::UnregisterBroker(_) => {
            true
        }
        R::BeginTransaction(_) | R::EndTransaction(_) | R::AbortTransaction(_) => true,
        _ => false,
    };
    if is_relevant { Visibility::Visible } else { Visibility::Irrelevant }
}

fn in_whole_log(record: &MetadataRecord, reader: &LogReader<'_>) -> Visibility {
    use MetadataRecord as R;
    let permits = reader.permits;
    let topic = |name: &str| permits(Operation::Describe, Resource::topic(name));
    let topic_id = |id| reader.image.topic_by_id(id).is_none_or(|it| topic(it.name.as_str()));
    let token = |id: &str| permits(Operation::Describe, Resource::delegation_token(id));
    let is_visible = match record {
        R::NoOp(_) | R::ProducerIds(_) => return Visibility::Irrelevant,
        R::Topic(record) => topic(&record.name),
        R::Partition(record) => topic_id(record.topic_id),
        R::PartitionChange(record) => topic_id(record.topic_id),
        R::ClearElr(record) => record.topic_name.is_empty() || topic(&record.topic_name),
        R::Config(record) => match ResourceKind(record.resource_type) {
            ResourceKind::TOPIC => {
                permits(Operation::DescribeConfigs, Resource::topic(&record.resource_name))
            }
            ResourceKind::GROUP => {
                permits(Operation::DescribeConfigs, Resource::group(&record.resource_name))
            }
            _ => true,
        },
        R::DelegationToken(record) => {
            token(&record.token_id) || permits(Operation::DescribeTokens, Resource::user(&record.owner))
        }
        // The removal has no owner. Its shortened id means nothing without the token's other records.
        R::RemoveDelegationToken(_) | R::RemoveTopic(_) => true,
        R::RegisterBroker(_) | R::UnregisterBroker(_) | R::FenceBroker(_) | R::UnfenceBroker(_) => true,
        R::BrokerRegistrationChange(_) | R::RegisterController(_) | R::UnregisterController(_) => true,
        R::AccessControlEntry(_) | R::RemoveAccessControlEntry(_) | R::ClientQuota(_) => true,
        R::UserScramCredential(_) | R::RemoveUserScramCredential(_) => true,
        R::FeatureLevel(_) | R::ZkMigrationState(_) => true,
        R::BeginTransaction(_) | R::EndTransaction(_) | R::AbortTransaction(_) => true,
    };
    if is_visible { Visibility::Visible } else { Visibility::Hidden }
}
