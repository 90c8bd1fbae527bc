//! Splits the items of an operation into requests, and holds the result of each item.

use std::collections::BTreeMap;

use model::ErrorCode;
use wire::messages::{TopicName, topic};

use crate::error::{Error, Result};

/// The number of items in one request.
const ITEMS_MAX: usize = 1_000;
/// The controller rejects a whole request that needs more metadata records.
const RECORDS_MAX: usize = 10_000;

/// The result for each item of a batch, in the order of the responses. A rejected item does not affect the others.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "the cluster may have rejected some items"]
pub struct Outcomes<K, T = ()>(pub Vec<(K, Result<T>)>);

impl<K, T> Outcomes<K, T> {
    /// Returns the values of all items, or the first error.
    pub fn all(self) -> Result<Vec<T>> {
        self.0.into_iter().map(|(_, result)| result).collect()
    }

    /// Returns the result of a batch with one item.
    pub fn single(self) -> Result<T> {
        self.all()?.pop().ok_or_else(Error::unexpected_response)
    }
}

impl<K: Ord, T> Outcomes<K, T> {
    /// Returns the values of the topics that exist, or the first other error.
    pub fn existing(self) -> Result<BTreeMap<K, T>> {
        let is_missing = |error: &Error| error.code() == Some(ErrorCode::UnknownTopicOrPartition);
        let found = self.into_iter().filter(|(_, result)| !result.as_ref().is_err_and(is_missing));
        found.map(|(key, result)| Ok((key, result?))).collect()
    }
}

impl<K: Ord> Outcomes<K> {
    /// Returns the result of each item, and treats `code` as success, for a change that has already been made.
    pub fn ignoring(self, code: ErrorCode) -> BTreeMap<K, Result> {
        self.into_iter().map(|(key, result)| (key, result.or_else(|error| error.ignore(code)))).collect()
    }
}

impl<K, T> IntoIterator for Outcomes<K, T> {
    type Item = (K, Result<T>);
    type IntoIter = std::vec::IntoIter<Self::Item>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

/// Splits `items` into requests within the controller's limit, given the `records` that each needs. An item above the
/// limit is sent alone, so that only it is rejected.
pub(crate) fn batches<T>(mut items: &[T], records: fn(&T) -> usize) -> Vec<&[T]> {
    let mut batches = Vec::new();
    while !items.is_empty() {
        let mut total = 0_usize;
        let fitting = items.iter().take(ITEMS_MAX).take_while(|item| {
            total = total.saturating_add(records(item));
            total <= RECORDS_MAX
        });
        let (batch, rest) = items.split_at(fitting.count().max(1));
        batches.push(batch);
        items = rest;
    }
    batches
}

/// Groups values by their keys, and keeps their order.
pub(crate) fn group_by<K: Ord, V>(entries: impl IntoIterator<Item = (K, V)>) -> BTreeMap<K, Vec<V>> {
    let mut groups: BTreeMap<K, Vec<V>> = BTreeMap::new();
    for (key, value) in entries {
        groups.entry(key).or_default().push(value);
    }
    groups
}

/// Builds the topics of a request from the entries of their partitions.
pub(crate) fn request_topics<'a, P, T>(
    partitions: impl IntoIterator<Item = (&'a str, P)>,
    build: fn(TopicName, Vec<P>) -> T,
) -> Vec<T> {
    group_by(partitions).into_iter().map(|(name, partitions)| build(topic(name), partitions)).collect()
}

/// Builds one request for each broker from its entries.
pub(crate) fn per_broker<E, R>(
    entries: impl IntoIterator<Item = (i32, E)>,
    build: impl Fn(Vec<E>) -> R,
) -> Vec<(i32, R)> {
    group_by(entries).into_iter().map(|(broker, entries)| (broker, build(entries))).collect()
}

#[cfg(test)]
mod tests {
    use model::ErrorCode;

    use super::{Outcomes, batches};

    use crate::error::{Error, Resource};

    #[test]
    fn a_batch_stays_within_the_limits_and_an_oversized_item_is_sent_alone() {
        let sizes =
            |items: &[usize]| batches(items, |&count| count).iter().map(|it| it.len()).collect::<Vec<_>>();
        assert_eq!(sizes(&[1; 2_050]), [1_000, 1_000, 50]);
        assert_eq!(sizes(&[6_000, 4_000, 1, 50_000, 1]), [2, 1, 1, 1]);
        assert!(sizes(&[]).is_empty());
    }

    #[test]
    fn only_the_expected_code_is_tolerated() {
        let outcomes =
            |code| Outcomes(vec![(1, Ok(())), (2, Err(Resource::Cluster.error("read", code, None)))]);
        let (missing, denied) = (ErrorCode::UnknownTopicOrPartition, ErrorCode::TopicAuthorizationFailed);
        assert_eq!(outcomes(missing).existing(), Ok([(1, ())].into()));
        assert!(outcomes(denied).existing().is_err());
        assert!(outcomes(missing).ignoring(missing)[&2].is_ok());
        assert!(outcomes(denied).ignoring(missing)[&2].is_err());
    }

    #[test]
    fn a_response_without_the_item_is_not_a_success() {
        assert_eq!(Outcomes::<(), ()>(Vec::new()).single(), Err(Error::unexpected_response()));
    }
}
