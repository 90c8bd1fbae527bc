//! Common mistakes in properties files: quotes around a value, and a comment after it.
//!
//! Kafka reads both as part of the value. If the value is then invalid, the message names the mistake.

use config_types::Entry;

use crate::redact;

/// A mistake and its fix.
pub(crate) struct SyntaxMistake {
    pub(crate) cause: String,
    pub(crate) advice: String,
}

/// Returns the mistake in an entry whose value is invalid.
pub(crate) fn in_entry(entry: &Entry) -> Option<SyntaxMistake> {
    let value = entry.written();
    if is_quoted(value) {
        return Some(SyntaxMistake {
            cause: "in a properties file quotes are part of the value".to_owned(),
            advice: "remove the quotes".to_owned(),
        });
    }
    // In a secret, `#` probably does not start a comment, and the advice would quote the secret.
    let value = redact::shown_value(entry)?;
    let (before_comment, comment) = value.split_once(" #").or_else(|| value.split_once("\t#"))?;
    Some(SyntaxMistake {
        cause: "a comment after a value is part of the value".to_owned(),
        advice: format!("put '#{comment}' on a line of its own and leave {}", before_comment.trim()),
    })
}

/// Whether the whole value is in quotes.
pub(crate) fn is_quoted(value: &str) -> bool {
    let value = value.trim();
    let ends_in = |quote| value.len() > 1 && value.starts_with(quote) && value.ends_with(quote);
    ends_in('"') || ends_in('\'')
}
