//! The parameters of a list, a search or a live view, and their validation.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Json;
use axum::extract::{FromRequest, Query, Request};
use axum::response::{IntoResponse, Response};
use client::fetch::TopicReader;
use record_formats::ChosenFormat;
use serde::Deserialize;

use super::cursor::Cursor;
use super::decoder::ChosenFormats;
use super::matcher::{Field, MatchMode, Matcher};
use crate::error::{ApiError, ApiResult};

const LIMIT_DEFAULT: usize = 50;
const LIMIT_MAX: usize = 1_000;
/// The data that one request reads at most. A client continues from the cursor.
const BYTE_LIMIT_MAX: u64 = 2 << 30;

/// The parameters, from a query string or a JSON body. A misspelled one is an error, because a search that silently
/// ignored it would return wrong results.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RecordQuery {
    pub topic: String,
    partitions: Option<String>,
    from: Option<StartKind>,
    offset: Option<String>,
    time: Option<String>,
    direction: Option<Direction>,
    cursor: Option<String>,
    limit: Option<usize>,
    byte_limit: Option<u64>,
    #[serde(default)]
    pub uncommitted: bool,
    search: Option<String>,
    #[serde(default)]
    field: Field,
    #[serde(default, rename = "match")]
    mode: MatchMode,
    #[serde(default)]
    case_sensitive: bool,
    path: Option<String>,
    #[serde(default)]
    key_format: ChosenFormat,
    #[serde(default)]
    value_format: ChosenFormat,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
enum StartKind {
    Newest,
    Oldest,
    Offset,
    Time,
}

/// The position at which a scan without a cursor starts in each partition.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Start {
    Newest,
    Oldest,
    Offset(i64),
    Time(i64),
}

/// The direction of a scan.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub(super) enum Direction {
    Older,
    Newer,
}

impl<S: Send + Sync> FromRequest<S> for RecordQuery {
    type Rejection = Response;

    async fn from_request(request: Request, state: &S) -> Result<Self, Response> {
        match request.method().is_safe() {
            true => Query::try_from_uri(request.uri()).map(|it| it.0).map_err(IntoResponse::into_response),
            false => {
                Json::from_request(request, state).await.map(|it| it.0).map_err(IntoResponse::into_response)
            }
        }
    }
}

impl RecordQuery {
    pub fn start(&self) -> ApiResult<Start> {
        let implied =
            self.offset.as_ref().map(|_| StartKind::Offset).or(self.time.as_ref().map(|_| StartKind::Time));
        let invalid = |advice: &str| ApiError::invalid(format!("invalid {advice}"));
        match self.from.or(implied).unwrap_or(StartKind::Newest) {
            StartKind::Newest => Ok(Start::Newest),
            StartKind::Oldest => Ok(Start::Oldest),
            StartKind::Offset => {
                let offset =
                    self.offset.as_ref().and_then(|text| text.parse().ok()).filter(|offset| *offset >= 0);
                offset.map(Start::Offset).ok_or_else(|| invalid("offset; give a whole number from 0"))
            }
            StartKind::Time => {
                let time = record_formats::time::timestamp(self.time.as_deref().unwrap_or_default());
                time.map(Start::Time).map_err(|cause| invalid(&format!("time: {cause}")))
            }
        }
    }

    pub fn direction(&self, start: Start) -> Direction {
        self.direction.unwrap_or(if start == Start::Newest { Direction::Older } else { Direction::Newer })
    }

    pub fn limit(&self) -> ApiResult<usize> {
        let limit = Some(self.limit.unwrap_or(LIMIT_DEFAULT)).filter(|limit| (1..=LIMIT_MAX).contains(limit));
        limit.ok_or_else(|| ApiError::invalid(format!("invalid limit; give a number from 1 to {LIMIT_MAX}")))
    }

    pub fn byte_limit(&self) -> u64 {
        self.byte_limit.unwrap_or(BYTE_LIMIT_MAX).min(BYTE_LIMIT_MAX)
    }

    pub fn formats(&self) -> ChosenFormats {
        [self.key_format, self.value_format]
    }

    /// Returns `None` if every record matches. A path without a search text matches the records that have the field.
    pub fn matcher(&self) -> ApiResult<Option<Arc<Matcher>>> {
        let path = self.path.as_deref().filter(|path| !path.trim().is_empty());
        let text = self.search.as_deref().filter(|text| !text.is_empty() || self.mode == MatchMode::Exact);
        let search = text.map(|text| (text, self.mode)).or(path.map(|_| ("", MatchMode::Contains)));
        let matcher =
            search.map(|(text, mode)| Matcher::new(text, self.field, path, mode, self.case_sensitive));
        Ok(matcher.transpose().map_err(ApiError::invalid)?.map(Arc::new))
    }

    /// Returns the selected partitions, from a list such as `0,2,5-7`.
    pub fn partitions(&self, reader: &TopicReader) -> ApiResult<Vec<i32>> {
        let text = self.partitions.as_deref().unwrap_or_default();
        if text.trim().is_empty() {
            return Ok((0..reader.partition_count()).collect());
        }
        let mut ranges = BTreeSet::new();
        for item in text.split(',') {
            let (first, last) = item.split_once('-').unwrap_or((item, item));
            let range = first.trim().parse::<i32>().ok().zip(last.trim().parse::<i32>().ok());
            let (first, last) = range
                .filter(|(first, last)| first <= last)
                .ok_or_else(|| ApiError::invalid("invalid partitions; give a list such as 0,2,5-7"))?;
            check_partition(reader, last)?;
            ranges.insert((first, last));
        }
        let mut selected: Vec<i32> = Vec::new();
        for (first, last) in ranges {
            selected.extend(selected.last().map_or(first, |previous| first.max(previous + 1))..=last);
        }
        Ok(selected)
    }

    pub fn cursor(&self, reader: &TopicReader) -> ApiResult<Option<Cursor>> {
        let Some(text) = &self.cursor else { return Ok(None) };
        let cursor = Cursor::parse(text).ok_or_else(|| {
            ApiError::invalid("invalid cursor; pass it exactly as an earlier response returned it")
        })?;
        if cursor.topic_id != reader.id.as_u128() {
            let cause = "it was deleted and created again, or the cursor is of another topic";
            return Err(ApiError::conflict(format!(
                "cannot continue in {}: {cause}; start again",
                reader.name
            )));
        }
        Ok(Some(cursor))
    }
}

/// Fails unless the topic has this partition.
pub(super) fn check_partition(reader: &TopicReader, partition: i32) -> ApiResult<()> {
    let (name, last) = (&reader.name, reader.partition_count() - 1);
    if (0..=last).contains(&partition) {
        return Ok(());
    }
    Err(ApiError::invalid(format!("the topic {name} has no partition {partition}; its last one is {last}")))
}
