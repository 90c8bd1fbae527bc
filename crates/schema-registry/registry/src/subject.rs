//! Names of subjects and contexts. `:.team:orders-value` is the subject `orders-value` in the context `.team`.

use std::fmt;
use std::sync::Arc;

use serde::{Serialize, Serializer};

/// A namespace of subjects and IDs. Holds the name without its leading dot.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Context(Arc<str>);

/// A subject in its context. For configs and modes, an empty name means the context itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject {
    pub context: Context,
    pub name: Arc<str>,
}

/// The parameter `subjectPrefix`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SubjectPrefix {
    /// `None` spans all contexts.
    pub context: Option<Context>,
    pub name: Arc<str>,
}

impl Context {
    /// Accepts `.team`, `team` and `:.team:`.
    pub fn parse(text: &str) -> Self {
        let text = text.trim_matches(':');
        Self(text.strip_prefix('.').unwrap_or(text).into())
    }

    /// Returns the context whose config and mode apply to all others.
    pub fn global() -> Self {
        Self("__GLOBAL".into())
    }

    pub fn is_default(&self) -> bool {
        self.0.is_empty()
    }

    pub fn is_global(&self) -> bool {
        &*self.0 == "__GLOBAL"
    }

    /// Parses a subject's name, which is in this context unless it names its own.
    pub fn subject(&self, text: &str) -> Subject {
        match text.strip_prefix(":.") {
            Some(qualified) => {
                let (context, name) = qualified.split_once(':').unwrap_or((qualified, ""));
                Subject { context: Self(context.into()), name: name.into() }
            }
            None => Subject { context: self.clone(), name: text.into() },
        }
    }

    /// Returns the subject that stands for this context.
    pub fn scope(&self) -> Subject {
        Subject { context: self.clone(), name: Arc::default() }
    }
}

impl Subject {
    /// The longest name of a new subject with its context. A topic name and a record name fit.
    pub const BYTES_MAX: usize = 4096;

    pub fn parse(text: &str) -> Self {
        Context::default().subject(text)
    }

    pub fn is_context(&self) -> bool {
        self.name.is_empty()
    }

    /// Returns whether `other` is this subject, or is in the context that this one stands for.
    pub(crate) fn contains(&self, other: &Self) -> bool {
        if self.is_context() {
            self.context.is_global() || self.context == other.context
        } else {
            self == other
        }
    }

    /// Returns the subject with the same name in another context.
    pub(crate) fn within(&self, context: &Context) -> Self {
        Self { context: context.clone(), name: self.name.clone() }
    }

    /// Names this subject or context in a message.
    pub(crate) fn describe(&self) -> String {
        if self.is_context() { format!("context '{}'", self.context) } else { format!("subject '{self}'") }
    }

    /// Returns whether records may be stored under this name.
    pub(crate) fn is_valid(&self) -> bool {
        let text = self.to_string();
        // The last condition rejects names that would be read back as another subject.
        text.len() <= Self::BYTES_MAX
            && !text.contains(char::is_control)
            && !text.starts_with(":*:")
            && !["__GLOBAL", "__EMPTY"].contains(&&*self.name)
            && Self::parse(&text) == *self
    }
}

impl SubjectPrefix {
    pub fn parse(context: &Context, text: &str) -> Self {
        match text.strip_prefix(":*:") {
            Some(name) => Self { context: None, name: name.into() },
            None => {
                let Subject { context, name } = context.subject(text);
                Self { context: Some(context), name }
            }
        }
    }

    pub(crate) fn matches(&self, subject: &Subject) -> bool {
        self.context.as_ref().is_none_or(|it| *it == subject.context) && subject.name.starts_with(&*self.name)
    }
}

impl fmt::Display for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, ".{}", self.0)
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.context.is_default() {
            write!(f, ":{}:", self.context)?;
        }
        f.write_str(&self.name)
    }
}

impl Serialize for Context {
    fn serialize<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        output.collect_str(self)
    }
}

impl Serialize for Subject {
    fn serialize<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        output.collect_str(self)
    }
}
