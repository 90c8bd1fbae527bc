//! Java's regular expressions and replacement strings, as they appear in principal mapping rules.
//!
//! Patterns are translated for `fancy-regex`, which has look-around and backreferences. The input is a name that a
//! client chose, so backtracking is bounded. Exceeding the bound is an error rather than a mismatch, because a mismatch
//! would let a later rule apply.

mod class;
mod parser;
mod translate;

use fancy_regex::{Captures, Regex, RegexBuilder};

use self::translate::Translation;

/// Backtracking steps for one search. Enough for any practical rule, and a few milliseconds of CPU.
const BACKTRACK_STEPS_MAX: usize = 1_000_000;

/// A compiled `java.util.regex.Pattern`.
#[derive(Clone, Debug)]
pub struct JavaRegex {
    anywhere: Regex,
    anchored: Regex,
    /// The name of each capturing group from group 1 on; empty for an unnamed group.
    groups: Vec<String>,
}

/// An invalid pattern or replacement, or a search that was abandoned.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JavaRegexError {
    /// The pattern cannot be compiled.
    #[error("invalid Java regular expression: {0}")]
    Pattern(String),
    /// The replacement cannot be expanded.
    #[error("the replacement refers to a group that does not exist, or ends with $ or a backslash")]
    Replacement,
    /// The search exceeded the backtracking limit.
    #[error("the regular expression exceeded the backtracking limit; simplify it")]
    Backtracking,
}

impl JavaRegex {
    /// Compiles a pattern like `Pattern.compile`.
    pub fn new(pattern: &str) -> Result<Self, JavaRegexError> {
        let Translation { pattern: translated, groups, has_unicode_case } =
            translate::translate(pattern).map_err(JavaRegexError::Pattern)?;
        let ascii_fold: fn(char) -> char = |it| it.to_ascii_lowercase();
        let compile = |pattern: &str| {
            let built = RegexBuilder::new(pattern)
                .backtrack_limit(BACKTRACK_STEPS_MAX)
                .backref_fold((!has_unicode_case).then_some(ascii_fold))
                .build();
            built.map_err(|error| JavaRegexError::Pattern(error.to_string()))
        };
        let anchored = compile(&format!(r"\A(?:{translated})\z"))?;
        Ok(Self { anywhere: compile(&translated)?, anchored, groups })
    }

    /// Returns the number of capturing groups.
    pub fn group_count(&self) -> usize {
        self.groups.len()
    }

    /// Tests the entire text, like `Matcher.matches`.
    pub fn matches(&self, text: &str) -> Result<bool, JavaRegexError> {
        self.anchored.is_match(text).map_err(|_| JavaRegexError::Backtracking)
    }

    /// Replaces the first match, like `Matcher.replaceFirst`.
    pub fn replace_first(&self, text: &str, replacement: &str) -> Result<String, JavaRegexError> {
        self.replace(text, replacement, 1)
    }

    /// Replaces every match, like `Matcher.replaceAll`.
    pub fn replace_all(&self, text: &str, replacement: &str) -> Result<String, JavaRegexError> {
        self.replace(text, replacement, usize::MAX)
    }

    /// Unlike Rust's iterators, Java also finds an empty match directly after a non-empty one.
    fn replace(&self, text: &str, replacement: &str, limit: usize) -> Result<String, JavaRegexError> {
        let (mut output, mut copied, mut start) = (String::new(), 0, 0);
        for _ in 0..limit {
            let found = self.anywhere.captures_from_pos(text, start);
            let Some(found) = found.map_err(|_| JavaRegexError::Backtracking)? else { break };
            let whole = found.get(0).expect("group 0 is the match");
            output += &text[copied..whole.start()];
            self.expand(&found, replacement, &mut output).ok_or(JavaRegexError::Replacement)?;
            (copied, start) = (whole.end(), whole.end());
            if whole.range().is_empty() {
                let Some(next) = text[start..].chars().next() else { break };
                start += next.len_utf8();
            }
        }
        Ok(output + &text[copied..])
    }

    /// A backslash quotes the next character, and `$N` extends over as many digits as form an existing group number.
    fn expand(&self, found: &Captures<'_, str>, replacement: &str, output: &mut String) -> Option<()> {
        let digit = |it: &char| it.to_digit(10).map(|digit| digit as usize);
        let mut rest = replacement.chars().peekable();
        while let Some(next) = rest.next() {
            if next != '$' {
                output.push(if next == '\\' { rest.next()? } else { next });
                continue;
            }
            let mut group;
            if rest.next_if_eq(&'{').is_some() {
                let name: String = std::iter::from_fn(|| rest.next_if(char::is_ascii_alphanumeric)).collect();
                rest.next_if(|it| *it == '}' && !name.is_empty())?;
                group = self.groups.iter().position(|it| *it == name)? + 1;
            } else {
                group = digit(&rest.next()?).filter(|group| *group <= self.groups.len())?;
                while let Some(longer) = rest.peek().and_then(digit).map(|digit| group * 10 + digit)
                    && longer <= self.groups.len()
                {
                    group = longer;
                    rest.next();
                }
            }
            output.push_str(found.get(group).map_or("", |group| group.as_str()));
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::{JavaRegex, JavaRegexError};

    /// Each row has a pattern and the JDK's result for each text of the header.
    #[test]
    fn patterns_match_the_same_text_as_in_java() {
        let unescape = |text: &str| text.replace('␊', "\n").replace('␍', "\r");
        let mut rows = include_str!("java_regex/java.tsv").lines().skip(1);
        let texts: Vec<_> = rows.next().expect("a header").split('\t').skip(1).map(unescape).collect();
        let mut mismatches = Vec::new();
        for row in rows {
            let (pattern, results) = row.split_once('\t').expect("a pattern and results");
            let regex = JavaRegex::new(pattern);
            for (text, expected) in texts.iter().zip(results.split('\t').map(unescape)) {
                let result = regex.as_ref().map_err(Clone::clone).and_then(|regex| {
                    let mark = if regex.matches(text)? { '+' } else { '-' };
                    Ok(format!("{mark}{}", regex.replace_all(text, "«$0»")?))
                });
                if result.as_deref().unwrap_or("!") != expected {
                    mismatches.push(format!("{pattern} on {text:?}: expected {expected:?}, got {result:?}"));
                }
            }
        }
        assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    }

    #[test]
    fn catastrophic_backtracking_is_an_error() {
        let regex = JavaRegex::new(r"(a|aa|(?=a)a)*\1b").expect("a valid pattern");
        assert_eq!(regex.matches(&format!("{}cb", "a".repeat(60))), Err(JavaRegexError::Backtracking));
    }

    #[test]
    fn deep_nesting_and_unsupported_syntax_are_rejected() {
        for pattern in [&"(".repeat(100_000), &"[".repeat(100_000), r"\X", r"\N{DIGIT ONE}", r"\p{InGreek}"] {
            assert!(matches!(JavaRegex::new(pattern), Err(JavaRegexError::Pattern(_))));
        }
    }
}
