//! Resolves a `$ref` among a schema and its references. Nothing is fetched: any other URL stays unresolved.

use std::collections::BTreeMap;
use std::rc::Rc;

use jsonschema::Draft;

use super::draft::{DEFAULT_DRAFT, declared_draft, subschemas};
use crate::comparison::ByAddress;
use crate::error::Result;
use crate::json::Json;
use crate::names::Qualifier;

/// The context that a subschema inherits.
#[derive(Clone)]
pub struct Scope<'a> {
    pub draft: Draft,
    base_url: Rc<str>,
    /// The document, or the innermost subschema with an `$id`.
    resource: &'a Json,
}

#[derive(Default)]
pub struct Resolver<'a> {
    scopes: BTreeMap<ByAddress<'a, Json>, Scope<'a>>,
    resources: BTreeMap<String, &'a Json>,
    anchors: BTreeMap<(ByAddress<'a, Json>, &'a str), &'a Json>,
    qualifier: Qualifier,
}

impl<'a> Resolver<'a> {
    pub fn new(root: &'a Json, references: &'a [(&str, Json)]) -> Result<Self> {
        let mut resolver = Self::default();
        resolver.add_document("", root)?;
        let root_url = Rc::clone(&resolver.scopes[&ByAddress(root)].base_url);
        // Names take precedence over IDs, which schemas often copy from one another.
        for (name, document) in references {
            let name = name.trim_end_matches('#');
            resolver.add_document(name, document)?;
            for url in [resolver.join(&root_url, name)?, resolver.join("", name)?] {
                resolver.resources.insert(url, document);
            }
        }
        Ok(resolver)
    }

    /// Returns the scope of a subschema, unless it is below an unknown keyword.
    pub fn scope(&self, schema: &'a Json) -> Option<&Scope<'a>> {
        self.scopes.get(&ByAddress(schema))
    }

    /// Returns the target of a `$ref`, and the scope of its resource.
    pub fn resolve(
        &mut self,
        scope: &Scope<'a>,
        reference: &'a str,
    ) -> Result<Option<(&'a Json, Scope<'a>)>> {
        let (url, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let resource = if url.is_empty() {
            scope.resource
        } else {
            // Clients name a reference as it is written in the `$ref`, whatever the base URL is.
            let urls = [self.join(&scope.base_url, url)?, self.join("", url)?];
            let Some(resource) = urls.iter().find_map(|url| self.resources.get(url)) else { return Ok(None) };
            resource
        };
        let target = if fragment.is_empty() || fragment.starts_with('/') {
            follow_pointer(resource, fragment)
                .or_else(|| follow_pointer(resource, &percent_decode(fragment)?))
        } else {
            self.anchors.get(&(ByAddress(resource), fragment)).copied()
        };
        let is_schema = |target: &&Json| matches!(target, Json::Object(_) | Json::Bool(_));
        Ok(target.filter(is_schema).zip(self.scope(resource).cloned()))
    }

    fn add_document(&mut self, url: &str, document: &'a Json) -> Result {
        let base_url = self.join("", url)?.into();
        let mut pending = vec![(document, Scope { draft: DEFAULT_DRAFT, base_url, resource: document })];
        while let Some((schema, mut scope)) = pending.pop() {
            scope.draft = declared_draft(schema).unwrap_or(scope.draft);
            let text = |keyword| schema.get(keyword).and_then(Json::as_str);
            let id = text(if scope.draft == Draft::Draft4 { "id" } else { "$id" }).unwrap_or_default();
            let (url, anchor) = id.split_once('#').unwrap_or((id, ""));
            if !url.is_empty() {
                let url = self.join(&scope.base_url, url)?;
                (scope.base_url, scope.resource) = (url.as_str().into(), schema);
                self.resources.entry(url).or_insert(schema);
            }
            let anchors = [Some(anchor), text("$anchor"), text("$dynamicAnchor")];
            for anchor in anchors.into_iter().flatten().filter(|anchor| !anchor.is_empty()) {
                self.anchors.insert((ByAddress(scope.resource), anchor), schema);
            }
            pending.extend(subschemas(schema).into_iter().map(|(.., subschema)| (subschema, scope.clone())));
            self.scopes.insert(ByAddress(schema), scope);
        }
        Ok(())
    }

    /// Resolves a relative URL as RFC 3986 does, but accepts any characters and a relative base.
    fn join(&mut self, base: &str, url: &str) -> Result<String> {
        let authority_end =
            base.find("://").map_or(0, |at| base[at + 3..].find('/').map_or(base.len(), |it| at + 3 + it));
        let (authority, base_path) = base.split_at(authority_end);
        if url.split('/').next().is_some_and(|first| first.contains(':')) {
            return self.qualifier.count(url.to_owned());
        }
        let directory = base_path.rsplit_once('/').filter(|_| !url.starts_with('/')).map_or("", |it| it.0);
        let mut segments = Vec::from_iter([authority].into_iter().filter(|it| !it.is_empty()));
        let fixed = segments.len();
        for segment in directory.split('/').chain(url.split('/')) {
            match segment {
                "" | "." => {}
                ".." if segments.len() > fixed && segments.last() != Some(&"..") => _ = segments.pop(),
                _ => segments.push(segment),
            }
        }
        segments.extend(url.ends_with('/').then_some(""));
        self.qualifier.count(segments.join("/"))
    }
}

/// Follows a JSON pointer (RFC 6901).
fn follow_pointer<'a>(root: &'a Json, pointer: &str) -> Option<&'a Json> {
    pointer.split('/').skip(1).try_fold(root, |parent, token| match parent {
        Json::Array(items) => items.get(token.parse::<usize>().ok()?),
        _ => parent.get(&token.replace("~1", "/").replace("~0", "~")),
    })
}

fn percent_decode(text: &str) -> Option<String> {
    let mut parts = text.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend_from_slice(rest.as_bytes());
    }
    String::from_utf8(bytes).ok()
}
