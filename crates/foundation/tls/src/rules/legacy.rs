//! A mapping rule as earlier releases evaluated it, with the syntax of Rust's `regex` crate.
//!
//! Its result never names a connection. It only lets ACLs that were written for that result keep matching.

use regex::Regex;

/// The pattern and replacement of one rule.
pub(super) struct Mapping {
    pattern: Regex,
    replacement: String,
}

impl Mapping {
    /// Returns `None` for a pattern that earlier releases rejected.
    pub(super) fn new(pattern: &str, replacement: &str) -> Option<Self> {
        let pattern = Regex::new(&format!("^(?:{})$", pattern.replace(r"\/", "/"))).ok()?;
        let numbered = Regex::new(r"\$(\d+)").expect("a valid pattern");
        let replacement = numbered.replace_all(&replacement.replace(r"\/", "/"), "$${$1}").into_owned();
        Some(Self { pattern, replacement })
    }

    /// Returns the user name if the rule matches.
    pub(super) fn apply(&self, subject: &str) -> Option<String> {
        let mut name = String::new();
        self.pattern.captures(subject)?.expand(&self.replacement, &mut name);
        Some(name)
    }
}
