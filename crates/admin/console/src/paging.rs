//! Filtering, sorting and paging of lists, with the same query parameters on every route.

use std::cmp::Ordering;

use serde::{Deserialize, Deserializer, Serialize};

use crate::error::{ApiError, ApiResult};

const LIMIT_DEFAULT: usize = 50;
/// Bounds the size of a response, and the requests that fill in its columns.
const LIMIT_MAX: usize = 1000;

/// The query parameters of a list.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct PageQuery {
    /// In lower case.
    #[serde(deserialize_with = "lower_case")]
    search: String,
    sort: String,
    order: Order,
    offset: usize,
    limit: Option<usize>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Order {
    #[default]
    Asc,
    Desc,
}

/// One page of a list.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Page<T> {
    pub(crate) items: Vec<T>,
    /// The number of items on all pages.
    pub(crate) total: usize,
    pub(crate) offset: usize,
    pub(crate) limit: usize,
}

impl PageQuery {
    /// Whether `text` contains the search term, ignoring case.
    pub(crate) fn matches(&self, text: &str) -> bool {
        self.search.is_empty() || text.to_lowercase().contains(&self.search)
    }

    /// Returns the requested one of `keys`. The first is the default.
    pub(crate) fn sort_key(&self, keys: &[&'static str]) -> ApiResult<&'static str> {
        keys.iter().copied().find(|key| self.sort.is_empty() || *key == self.sort).ok_or_else(|| {
            ApiError::invalid(format!("cannot sort by `{}`: use one of {}", self.sort, keys.join(", ")))
        })
    }

    /// Sorts in the requested direction. Equal rows keep their order.
    pub(crate) fn sort_by<T>(&self, rows: &mut [T], compare: impl Fn(&T, &T) -> Ordering) {
        rows.sort_by(|left, right| self.directed(compare(left, right)));
    }

    /// Like [`Self::sort_by`], with unknown values last in both directions.
    pub(crate) fn sort_by_optional<T, K: PartialOrd>(&self, rows: &mut [T], key: impl Fn(&T) -> Option<K>) {
        // NaN is unknown too. It has no order, which would make the sort panic.
        let key = |row: &T| key(row).filter(|value| value.partial_cmp(value).is_some());
        rows.sort_by(|left, right| match (key(left), key(right)) {
            (Some(left), Some(right)) => self.directed(left.partial_cmp(&right).unwrap_or(Ordering::Equal)),
            (left, right) => left.is_none().cmp(&right.is_none()),
        });
    }

    /// Returns the requested page of the filtered and sorted `rows`.
    pub(crate) fn page<T>(&self, rows: Vec<T>) -> Page<T> {
        let (total, limit) = (rows.len(), self.limit.unwrap_or(LIMIT_DEFAULT).min(LIMIT_MAX));
        let items = rows.into_iter().skip(self.offset).take(limit).collect();
        Page { items, total, offset: self.offset, limit }
    }

    fn directed(&self, ordering: Ordering) -> Ordering {
        if self.order == Order::Desc { ordering.reverse() } else { ordering }
    }
}

impl<T> Page<T> {
    pub(crate) fn map<U>(self, convert: impl FnMut(T) -> U) -> Page<U> {
        let Self { items, total, offset, limit } = self;
        Page { items: items.into_iter().map(convert).collect(), total, offset, limit }
    }
}

fn lower_case<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    Ok(String::deserialize(deserializer)?.trim().to_lowercase())
}

#[cfg(test)]
mod tests {
    use axum::extract::Query;

    use super::PageQuery;

    fn query(text: &str) -> PageQuery {
        Query::try_from_uri(&format!("/?{text}").parse().expect("a URI")).expect("a valid query").0
    }

    #[test]
    fn unknown_values_sort_last_in_both_directions() {
        let mut rows = [("a", None), ("b", Some(1.0)), ("c", Some(f64::NAN)), ("d", Some(2.0))];
        query("order=desc").sort_by_optional(&mut rows, |row| row.1);
        assert_eq!(rows.map(|row| row.0), ["d", "b", "a", "c"]);
        query("").sort_by_optional(&mut rows, |row| row.1);
        assert_eq!(rows.map(|row| row.0), ["b", "d", "a", "c"]);
    }

    #[test]
    fn pages_are_bounded_and_report_the_total() {
        let page = |text: &str| query(text).page((0..5000).collect::<Vec<_>>());
        assert_eq!((page("").items.len(), page("limit=9999").items.len()), (50, 1000));
        assert_eq!(page("offset=4998&limit=5").items, [4998, 4999]);
        assert_eq!((page("offset=6000").items.len(), page("offset=6000").total), (0, 5000));
    }

    #[test]
    fn search_ignores_case_and_sort_keys_are_validated() {
        assert!(query("search=ORD+").matches("my-Orders") && !query("search=x").matches("orders"));
        let key = |text: &str| query(text).sort_key(&["name", "size"]).ok();
        assert_eq!([key(""), key("sort=size"), key("sort=age")], [Some("name"), Some("size"), None]);
    }
}
