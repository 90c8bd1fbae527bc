//! Sends REST requests to a schema registry: to the cluster's own over the Kafka protocol, or to another over HTTP.

pub mod http;
pub mod segments;

use std::fmt::Display;

use client::ClusterClient;
use client::schemas::RegistryReply;
use record_formats::{SchemaResolver, percent_encode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::Mutex;

use self::http::HttpRegistry;
use crate::failure::{CommandResult, Failure};

/// The page size of lists. Registries may return less.
const PAGE_ENTRIES: usize = 1_000;
/// The most entries of a list, in case a server never ends one.
const LIST_ENTRIES_MAX: usize = 5_000_000;

/// A client of one registry. The `action` of a request completes "cannot ..." in its errors.
pub enum RegistryClient {
    BuiltIn(Box<Mutex<ClusterClient>>),
    Http(HttpRegistry),
    /// The state that a copy of `_schemas` has.
    Segments(Box<registry::Image>),
}

/// A response with any status.
pub struct Reply {
    pub status: u16,
    body: Vec<u8>,
    action: String,
}

#[derive(Deserialize)]
struct ErrorBody {
    message: String,
}

impl RegistryClient {
    pub fn new(cluster: ClusterClient) -> Self {
        Self::BuiltIn(Box::new(Mutex::new(cluster)))
    }

    pub async fn get(&self, target: &str, action: impl Display) -> CommandResult<Reply> {
        self.send("GET", target, None, action).await
    }

    /// Sends a request. Another registry is only ever read.
    pub async fn send(
        &self,
        method: &str,
        target: &str,
        body: Option<&Value>,
        action: impl Display,
    ) -> CommandResult<Reply> {
        let RegistryReply { status, body } = match self {
            Self::BuiltIn(cluster) => {
                let (mut cluster, body) =
                    (cluster.lock().await, body.map(Value::to_string).unwrap_or_default());
                let reply =
                    Box::pin(client::schemas::call(&mut cluster, method, target, body.as_bytes())).await?;
                reply.ok_or_else(|| {
                    Failure::rejected(format!(
                        "cannot {action}: no running broker serves the schema registry; set schema.registry.listener"
                    ))
                })?
            }
            Self::Http(registry) => {
                assert_eq!(method, "GET", "a request would change another registry");
                Box::pin(registry.get(target)).await?
            }
            Self::Segments(image) => segments::get(image, target),
        };
        Ok(Reply { status, body, action: action.to_string() })
    }

    /// Reads all pages of a list. Returns `None` if the list does not exist.
    pub async fn list<T: DeserializeOwned + PartialEq>(
        &self,
        target: &str,
        action: impl Display,
    ) -> CommandResult<Option<Vec<T>>> {
        let (mut entries, separator) = (Vec::new(), if target.contains('?') { '&' } else { '?' });
        while entries.len() <= LIST_ENTRIES_MAX {
            let reply = self
                .get(&format!("{target}{separator}offset={}&limit={PAGE_ENTRIES}", entries.len()), &action)
                .await?;
            if entries.is_empty() && [404, 405].contains(&reply.status) {
                return Ok(None);
            }
            let page: Vec<T> = reply.parse()?;
            // A registry without paging repeats its list, which is complete unless it ends at the usual cap.
            if page.is_empty() || page == entries && page.len() != PAGE_ENTRIES {
                return Ok(Some(entries));
            }
            if page == entries {
                break;
            }
            entries.extend(page);
        }
        Err(Failure::rejected(format!("cannot {action}: the registry does not return the end of the list")))
    }

    /// Fetches a schema with its references.
    pub async fn resolve(
        &self,
        mut resolver: SchemaResolver,
        action: impl Display,
    ) -> CommandResult<SchemaResolver> {
        while let Some(target) = resolver.target() {
            let body = self.get(&target, &action).await?.success()?.body;
            resolver.accept(&body).map_err(|error| Failure::rejected(format!("cannot {action}: {error}")))?;
        }
        Ok(resolver)
    }
}

impl Reply {
    /// Fails with the registry's message unless the request succeeded.
    pub fn success(self) -> CommandResult<Self> {
        let cause = match serde_json::from_slice::<ErrorBody>(&self.body) {
            _ if (200..300).contains(&self.status) => return Ok(self),
            Ok(ErrorBody { message }) => format!("{:.2000}", message.trim_end_matches('.')),
            Err(_) => format!("HTTP status {}", self.status),
        };
        let message = format!("cannot {}: {cause}", self.action);
        Err(match self.status {
            404 => Failure::rejected(format!("{message}; see `kastle schemas list`")),
            500.. => Failure::unreachable(message),
            _ => Failure::rejected(message),
        })
    }

    pub fn parse<T: DeserializeOwned>(self) -> CommandResult<T> {
        let Self { body, action, .. } = self.success()?;
        serde_json::from_slice(&body).map_err(|error| {
            Failure::rejected(format!(
                "cannot {action}: the response is not that of a schema registry ({:.200})",
                error.to_string()
            ))
        })
    }

    /// Returns `None` if the resource does not exist.
    pub fn parse_if_found<T: DeserializeOwned>(self) -> CommandResult<Option<T>> {
        if self.status == 404 { Ok(None) } else { self.parse().map(Some) }
    }
}

/// Returns the path of a subject.
pub fn subject_path(subject: impl Display) -> String {
    format!("/subjects/{}", percent_encode(&subject.to_string()))
}

/// Parses the argument for a version.
pub fn parse_version(text: &str) -> Result<String, String> {
    match text.parse::<i32>() {
        Ok(number @ 1..) => Ok(number.to_string()),
        _ if text == "latest" => Ok(text.to_owned()),
        _ => Err("expected a positive number or latest".to_owned()),
    }
}

/// Parses the argument for a subject. An empty path segment would select another route.
pub fn parse_subject(text: &str) -> Result<String, String> {
    if text.is_empty() { Err("it is empty".to_owned()) } else { Ok(text.to_owned()) }
}
