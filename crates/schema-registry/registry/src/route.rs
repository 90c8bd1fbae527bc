//! Maps the method, path, query and body of an HTTP request to a typed request.
//!
//! Unknown parameters and fields are ignored. The prefix `/contexts/C` puts unqualified names into the context C.

use std::fmt::Display;

use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::error::{RegistryError, RegistryErrorCode, Result};
use crate::ids::{Guid, SchemaId, Version};
use crate::request::{
    Deleted, Page, ReadRequest, Request, SchemaPart, Submission, VersionSelector, WriteRequest,
};
use crate::settings::{ConfigUpdate, RegistryMode};
use crate::subject::{Context, Subject, SubjectPrefix};

/// The parts of a request other than its route.
struct Arguments<'a> {
    /// The context of the path's prefix.
    context: Option<Context>,
    query: Vec<(String, String)>,
    body: &'a [u8],
}

impl Request {
    /// Parses a request. `path` and `query` are still percent-encoded, because a subject may contain a slash.
    pub fn parse(method: &str, path: &str, query: &str, body: &[u8]) -> Result<Self> {
        let segments = path.split('/').filter(|it| !it.is_empty()).map(decode).collect::<Result<Vec<_>>>()?;
        let segments: Vec<&str> = segments.iter().map(String::as_str).collect();
        let (context, route) = match &segments[..] {
            ["contexts", context, route @ ..] if !route.is_empty() => (Some(Context::parse(context)), route),
            route => (None, route),
        };
        let query = query.replace('+', " ");
        let pairs = query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        let query = pairs.map(|(name, value)| Ok((decode(name)?, decode(value)?))).collect::<Result<_>>()?;
        let arguments = Arguments { context, query, body };
        arguments.route(method, route)?.ok_or_else(|| {
            let is_routed = |method| !matches!(arguments.route(method, route), Ok(None));
            match ["GET", "POST", "PUT", "DELETE"].into_iter().any(is_routed) {
                true => RegistryErrorCode::MethodNotAllowed.error("HTTP 405 Method Not Allowed"),
                false => RegistryErrorCode::UnknownRoute.error("HTTP 404 Not Found"),
            }
        })
    }
}

impl Arguments<'_> {
    fn route(&self, method: &str, route: &[&str]) -> Result<Option<Request>> {
        Ok(match (method, route) {
            ("GET", ["v1", "metadata", "id"]) => Some(Request::ClusterId),
            ("GET", ["v1", "metadata", "version"]) => Some(Request::ServerVersion),
            ("GET", ["subjects", subject, route @ ..]) => {
                self.get_subject(self.subject(subject), route)?.map(Request::Read)
            }
            ("GET", ["schemas", route @ ..]) => self.get_schemas(route)?.map(Request::Read),
            _ => match self.write(method, route)? {
                Some(request) => Some(Request::Write(request)),
                None => self.read(method, route)?.map(Request::Read),
            },
        })
    }

    fn get_subject(&self, subject: Subject, route: &[&str]) -> Result<Option<ReadRequest>> {
        let (deleted, format) = (self.flag("deleted"), self.format());
        Ok(Some(match route {
            ["versions"] => ReadRequest::Versions {
                subject,
                deleted: self.deleted(),
                deleted_as_negative: self.flag("deletedAsNegative"),
                page: self.page()?,
            },
            ["versions", number, part @ ..] if matches!(part, [] | ["schema"]) => ReadRequest::Version {
                subject,
                version: version(number)?,
                deleted,
                part: schema_part(part),
                format,
            },
            ["versions", number, "referencedby"] => {
                ReadRequest::ReferencedBy { subject, version: version(number)?, deleted, page: self.page()? }
            }
            ["metadata"] => {
                let pairs = self.values("key").zip(self.values("value"));
                let properties = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
                ReadRequest::LatestWithMetadata { subject, properties, deleted, format }
            }
            _ => return Ok(None),
        }))
    }

    fn get_schemas(&self, route: &[&str]) -> Result<Option<ReadRequest>> {
        let (deleted, format, page) = (self.flag("deleted"), self.format(), self.page()?);
        let hint = self.subject(self.value("subject").unwrap_or_default());
        let parse_id =
            |text: &str| text.parse().map(SchemaId).map_err(|_| RegistryError::schema_not_found(text));
        let parse_guid = |text: &str| Guid::parse(text).ok_or_else(|| RegistryError::schema_not_found(text));
        Ok(Some(match route {
            [] => ReadRequest::Schemas {
                prefix: self.prefix(""),
                deleted,
                latest_only: self.flag("latestOnly"),
                page,
            },
            ["types"] => ReadRequest::SchemaTypes,
            ["ids", id, part @ ..] if matches!(part, [] | ["schema"]) => {
                let (part, fetch_max_id) = (schema_part(part), self.flag("fetchMaxId"));
                ReadRequest::SchemaById { id: parse_id(id)?, hint, part, format, fetch_max_id }
            }
            ["ids", id, "subjects"] => ReadRequest::SubjectsById { id: parse_id(id)?, hint, deleted, page },
            ["ids", id, "versions"] => ReadRequest::VersionsById { id: parse_id(id)?, hint, deleted, page },
            ["guids", guid] => ReadRequest::SchemaByGuid { guid: parse_guid(guid)?, format },
            ["guids", guid, "ids"] => ReadRequest::IdsByGuid { guid: parse_guid(guid)?, page },
            _ => return Ok(None),
        }))
    }

    fn read(&self, method: &str, route: &[&str]) -> Result<Option<ReadRequest>> {
        let default_to_global = self.flag("defaultToGlobal");
        Ok(Some(match (method, route) {
            ("GET" | "POST", []) => ReadRequest::Root,
            ("GET", ["contexts"]) => {
                let prefix = self.value("contextPrefix").unwrap_or_default().to_owned();
                ReadRequest::Contexts { prefix, page: self.page()? }
            }
            ("GET", ["subjects"]) => {
                let prefix = self.prefix(if self.context.is_some() { "" } else { ":*:" });
                ReadRequest::Subjects { prefix, deleted: self.deleted(), page: self.page()? }
            }
            ("GET", ["config"] | ["config", _]) => {
                ReadRequest::Config { scope: self.scope(route), default_to_global }
            }
            ("GET", ["mode"] | ["mode", _]) => {
                ReadRequest::Mode { scope: self.scope(route), default_to_global }
            }
            ("POST", ["subjects", subject]) => ReadRequest::Lookup {
                submission: self.submission(subject)?,
                deleted: self.flag("deleted"),
                format: self.format(),
            },
            ("POST", ["compatibility", "subjects", subject, "versions", number @ ..])
                if number.len() <= 1 =>
            {
                ReadRequest::TestCompatibility {
                    version: number.first().map(|number| version(number)).transpose()?,
                    submission: self.submission(subject)?,
                    verbose: self.flag("verbose"),
                }
            }
            _ => return Ok(None),
        }))
    }

    fn write(&self, method: &str, route: &[&str]) -> Result<Option<WriteRequest>> {
        let (scope, permanent) = (self.scope(route), self.flag("permanent"));
        Ok(Some(match (method, route) {
            ("POST", ["subjects", subject, "versions"]) => {
                WriteRequest::Register { submission: self.submission(subject)?, format: self.format() }
            }
            ("DELETE", ["subjects", _]) => WriteRequest::DeleteSubject { subject: scope, permanent },
            ("DELETE", ["subjects", _, "versions", number]) => {
                WriteRequest::DeleteVersion { subject: scope, version: version(number)?, permanent }
            }
            ("PUT", ["config"] | ["config", _]) => {
                WriteRequest::UpdateConfig { scope, update: ConfigUpdate::new(self.json()?)? }
            }
            ("DELETE", ["config"] | ["config", _]) => WriteRequest::DeleteConfig { scope },
            ("PUT", ["mode"] | ["mode", _]) => {
                WriteRequest::SetMode { scope, mode: self.mode()?, force: self.flag("force") }
            }
            ("DELETE", ["mode"] | ["mode", _]) => {
                WriteRequest::DeleteMode { scope, recursive: self.flag("recursive") }
            }
            ("DELETE", ["contexts", context]) => {
                WriteRequest::DeleteContext { context: Context::parse(context) }
            }
            _ => return Ok(None),
        }))
    }

    fn values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.query.iter().filter(move |(found, _)| found == name).map(|(_, value)| &**value)
    }

    fn value<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        self.values(name).next().filter(|value| !value.is_empty())
    }

    /// Python's client sends `True`.
    fn flag(&self, name: &str) -> bool {
        self.value(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    fn format(&self) -> Option<String> {
        self.value("format").map(str::to_owned)
    }

    /// Python's client sends `deleted_only`.
    fn deleted(&self) -> Deleted {
        match (self.flag("deletedOnly") || self.flag("deleted_only"), self.flag("deleted")) {
            (true, _) => Deleted::Only,
            (false, true) => Deleted::Include,
            (false, false) => Deleted::Exclude,
        }
    }

    /// A negative number means the default.
    fn page(&self) -> Result<Page> {
        let number = |name| match self.value(name).map(str::parse::<i64>) {
            Some(Err(_)) => Err(bad_request(format_args!("the parameter '{name}' must be a number"))),
            number => Ok(number.and_then(|it| usize::try_from(it.ok()?).ok())),
        };
        Ok(Page { offset: number("offset")?.unwrap_or(0), limit: number("limit")? })
    }

    fn prefix(&self, default: &str) -> SubjectPrefix {
        SubjectPrefix::parse(
            &self.context.clone().unwrap_or_default(),
            self.value("subjectPrefix").unwrap_or(default),
        )
    }

    fn subject(&self, name: &str) -> Subject {
        self.context.clone().unwrap_or_default().subject(name)
    }

    /// Returns the subject in the route's second segment, or else the context.
    fn scope(&self, route: &[&str]) -> Subject {
        self.subject(route.get(1).unwrap_or(&""))
    }

    fn submission(&self, subject: &str) -> Result<Submission> {
        Ok(Submission {
            subject: self.subject(subject),
            body: self.json()?,
            normalize: self.flag("normalize"),
        })
    }

    fn mode(&self) -> Result<RegistryMode> {
        let body: Map<String, Value> = self.json()?;
        let mode = body.get("mode").and_then(Value::as_str).and_then(RegistryMode::from_name);
        mode.filter(|&mode| mode != RegistryMode::Forward).ok_or_else(|| {
            RegistryErrorCode::InvalidMode
                .error("Invalid mode; use one of READWRITE, READONLY, READONLY_OVERRIDE, IMPORT")
        })
    }

    fn json<T: DeserializeOwned>(&self) -> Result<T> {
        serde_json::from_slice(self.body).map_err(bad_request)
    }
}

fn version(text: &str) -> Result<VersionSelector> {
    match text.parse().map(Version) {
        Ok(Version::LATEST) => Ok(VersionSelector::Latest),
        Ok(number) if number.0 > 0 => Ok(VersionSelector::Number(number)),
        _ if text.eq_ignore_ascii_case("latest") => Ok(VersionSelector::Latest),
        _ => Err(RegistryErrorCode::InvalidVersion.error(format_args!(
            "The specified version '{text}' is not a valid version id; use a positive number, 'latest' or -1"
        ))),
    }
}

fn schema_part(route: &[&str]) -> SchemaPart {
    if route.is_empty() { SchemaPart::Body } else { SchemaPart::Text }
}

fn decode(text: &str) -> Result<String> {
    percent_decode_str(text)
        .decode_utf8()
        .map(String::from)
        .map_err(|_| bad_request("the URL is not valid UTF-8"))
}

fn bad_request(reason: impl Display) -> RegistryError {
    RegistryErrorCode::BadRequest.error(format_args!("cannot parse the request: {reason}"))
}
