//! Compiles clients' regular expressions for topic names and transactional IDs.
//!
//! Kafka uses RE2/J, which like the `regex` crate matches in linear time.

use regex::{Regex, RegexBuilder};

/// Maximum pattern length: enough to list 100 topic names of the maximum 249 characters.
const CHARS_MAX: usize = 32_000;
/// Limits on compiled size and nesting depth, which bound the memory of a pattern.
const COMPILED_BYTES_MAX: usize = 1 << 20;
const DEPTH_MAX: u32 = 100;
/// Compiles a pattern so that it must match a whole name. Returns the reason if it is invalid.
pub(crate) fn compile(pattern: &str) -> Result<Regex, String> {
    if pattern.len() > CHARS_MAX {
        return Err(format!("it is longer than {CHARS_MAX} characters"));
    }
    let build = |text: &str| {
        let mut builder = RegexBuilder::new(text);
        builder.size_limit(COMPILED_BYTES_MAX).dfa_size_limit(COMPILED_BYTES_MAX).nest_limit(DEPTH_MAX);
        builder.build().map_err(|error| error.to_string())
    };
    // Compile the bare pattern first, so that the added group cannot balance a pattern such as `a)(b`.
    build(pattern)?;
    build(&format!("\\A(?:{pattern})\\z"))
}

#[cfg(test)]
mod tests {
    use super::compile;

    /// Checks which names a pattern matches.
    fn check(pattern: &str, expected: &str) {
        let names = ["a", "ab", "abc", "b", "orders.eu"];
        let regex = compile(pattern).expect("the pattern is valid");
        let matched: Vec<&str> = names.into_iter().filter(|name| regex.is_match(name)).collect();
        assert_eq!(matched.join(" "), expected, "{pattern}");
    }

    fn check_rejected(pattern: &str) {
        assert!(compile(pattern).is_err(), "{pattern}");
    }

    #[test]
    fn pattern_matches_whole_names() {
        check("a", "a");
        check("a|ab", "a ab");
        check("a.*", "a ab abc");
        check("^ab?$", "a ab");
        check("orders\\..*", "orders.eu");
        check("[ab]", "a b");
    }

    #[test]
    fn invalid_or_oversized_patterns_are_rejected() {
        check_rejected("(");
        check_rejected("a)(b");
        check_rejected("(?=a)");
        check_rejected("(a)\\1");
        check_rejected(&"a".repeat(40_000));
        check_rejected("((a{100}){100}){100}");
        check_rejected(&format!("{}a{}", "(".repeat(200), ")".repeat(200)));
    }
}
