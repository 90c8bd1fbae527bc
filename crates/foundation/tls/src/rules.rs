//! Mapping of certificate subjects to user names (`ssl.principal.mapping.rules`).
//!
//! A rule is `RULE:PATTERN/REPLACEMENT/`, optionally followed by `L` or `U` for lower or upper case, or `DEFAULT`,
//! which uses the subject unchanged. The first matching rule applies. Patterns and replacements use Java's syntax.

mod legacy;

use config_types::{JavaRegex, JavaRegexError};

use crate::names;

/// The rules in order.
pub(crate) struct Rules(Vec<Rule>);

enum Rule {
    Default,
    Mapped(Box<Mapping>),
}

struct Mapping {
    pattern: JavaRegex,
    replacement: String,
    case: Case,
    /// `None` if earlier releases refused to start with this rule.
    legacy: Option<legacy::Mapping>,
}

#[derive(Clone, Copy)]
enum Case {
    Unchanged,
    Lower,
    Upper,
}

impl Rules {
    /// Parses a comma-separated list of rules.
    pub(crate) fn read(text: &str) -> Result<Self, String> {
        let mut rules = Vec::new();
        let mut rest = text;
        loop {
            rest = rest.trim_start_matches(|it: char| it == ',' || it.is_whitespace());
            if rest.is_empty() {
                return Ok(Self(rules));
            }
            let (rule, after) = match rest.strip_prefix("DEFAULT") {
                Some(after) => (Rule::Default, after),
                None => read_mapping(rest)?,
            };
            rules.push(rule);
            rest = after;
        }
    }

    /// Maps a subject to a user name.
    pub(crate) fn apply(&self, subject: &str) -> Result<String, String> {
        for rule in &self.0 {
            let Rule::Mapped(mapping) = rule else { return Ok(subject.to_owned()) };
            let name = mapping.apply(subject);
            let name =
                name.map_err(|error| format!("ssl.principal.mapping.rules cannot map {subject}: {error}"))?;
            if let Some(name) = name {
                return Ok(name);
            }
        }
        Err(format!("no rule of ssl.principal.mapping.rules matches {subject}"))
    }

    /// Returns the other names by which ACLs may refer to a certificate whose user is `name`.
    pub(crate) fn aliases(&self, certificate: &[u8], name: &str) -> Vec<String> {
        let decoded = names::decoded_subject(certificate).and_then(|subject| self.apply(&subject).ok());
        decoded.into_iter().chain(self.legacy_name(certificate)).filter(|alias| alias != name).collect()
    }

    /// Returns the user name that earlier releases derived from a certificate.
    fn legacy_name(&self, certificate: &[u8]) -> Option<String> {
        if self.0.iter().any(|rule| matches!(rule, Rule::Mapped(mapping) if mapping.legacy.is_none())) {
            return None;
        }
        let subject = names::legacy_subject(certificate)?;
        let legacy = self.0.iter().find_map(|rule| match rule {
            Rule::Default => Some(subject.clone()),
            Rule::Mapped(mapping) => Some(mapping.case.apply(mapping.legacy.as_ref()?.apply(&subject)?)),
        })?;
        // Without escaping, a rule could mistake the value in `OU=CN=admin` for an attribute. That name grants nothing.
        let is_ambiguous = legacy != subject && names::has_keyword_in_value(&names::subject(certificate)?);
        (!is_ambiguous).then_some(legacy)
    }
}

impl Mapping {
    /// Kafka requires the entire subject to match, and then replaces every match within it.
    fn apply(&self, subject: &str) -> Result<Option<String>, JavaRegexError> {
        if !self.pattern.matches(subject)? {
            return Ok(None);
        }
        Ok(Some(self.case.apply(self.pattern.replace_all(subject, &self.replacement)?)))
    }
}

impl Case {
    fn apply(self, name: String) -> String {
        match self {
            Self::Unchanged => name,
            Self::Lower => name.to_lowercase(),
            Self::Upper => name.to_uppercase(),
        }
    }
}

/// Parses one `RULE:` and returns the text after it.
fn read_mapping(text: &str) -> Result<(Rule, &str), String> {
    let invalid = || format!("'{text}' is not a valid rule; write RULE:PATTERN/REPLACEMENT/ or DEFAULT");
    let (pattern, rest) = text.strip_prefix("RULE:").and_then(split_at_slash).ok_or_else(invalid)?;
    let (replacement, rest) = split_at_slash(rest).ok_or_else(invalid)?;
    let (case, rest) = match rest.chars().next() {
        Some('L') => (Case::Lower, &rest[1..]),
        Some('U') => (Case::Upper, &rest[1..]),
        _ => (Case::Unchanged, rest),
    };
    let legacy = legacy::Mapping::new(pattern, replacement);
    let pattern = JavaRegex::new(pattern).map_err(|error| format!("'{pattern}': {error}"))?;
    let replacement = quote_missing_groups(replacement, pattern.group_count());
    Ok((Rule::Mapped(Box::new(Mapping { pattern, replacement, case, legacy })), rest))
}

/// Splits at the first slash that is not escaped.
fn split_at_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    text.split_once(|character| {
        let ends = character == '/' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        ends
    })
}

/// Kafka reads `$4` literally if the pattern has groups, but fewer than four.
fn quote_missing_groups(replacement: &str, groups: usize) -> String {
    let mut quoted = String::new();
    let mut rest = replacement.chars().peekable();
    while let Some(next) = rest.next() {
        let group = rest.peek().and_then(|it| it.to_digit(10));
        if next == '$' && groups > 0 && group.is_some_and(|group| group as usize > groups) {
            quoted.push('\\');
        }
        quoted.push(next);
        quoted.extend(rest.next_if(|_| next == '\\'));
    }
    quoted
}

#[cfg(test)]
mod tests {
    use super::Rules;

    /// Each row has rules and Kafka's result for each subject of the header. `!` is an error.
    #[test]
    fn subjects_map_to_the_same_users_as_in_kafka() {
        let mut rows = include_str!("rules/kafka.tsv").lines().skip(1);
        let subjects: Vec<_> = rows.next().expect("a header").split('\t').skip(1).collect();
        let mut wrong = Vec::new();
        for row in rows {
            let (text, users) = row.split_once('\t').expect("rules and users");
            let rules = Rules::read(text);
            for (subject, expected) in subjects.iter().zip(users.split('\t')) {
                let user = rules.as_ref().map_err(Clone::clone).and_then(|rules| rules.apply(subject));
                if user.as_deref().unwrap_or("!") != expected {
                    wrong.push(format!("{text} on {subject}: expected {expected}, got {user:?}"));
                }
            }
        }
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    }

    #[test]
    fn a_rule_that_exceeds_the_backtracking_limit_does_not_fall_through() {
        let rules = Rules::read(r"RULE:CN=(a|aa|(?=a)a)*\1b/guest/,DEFAULT").expect("valid rules");
        let error = rules.apply(&format!("CN={}cb", "a".repeat(60))).expect_err("no user");
        assert!(error.contains("backtracking limit"), "{error}");
    }
}
