//! The cursor and state for translating a Java pattern.

/// Depth of nested groups and character classes; bounds the recursion.
const DEPTH_MAX: usize = 30;

/// The inline flags in effect, such as `i` after `(?i)`.
#[derive(Clone, Default)]
pub(super) struct Flags(pub(super) String);

impl Flags {
    pub(super) fn has(&self, flag: char) -> bool {
        self.0.contains(flag)
    }
}

/// A cursor in a pattern.
pub(super) struct Parser<'a> {
    pub(super) rest: &'a str,
    pub(super) flags: Flags,
    pub(super) groups: Vec<String>,
    pub(super) depth: usize,
    pub(super) has_unicode_case: bool,
}

impl<'a> Parser<'a> {
    /// Runs `parse` one nesting level deeper.
    pub(super) fn nested<T>(&mut self, parse: fn(&mut Self) -> Result<T, String>) -> Result<T, String> {
        if self.depth == DEPTH_MAX {
            return Err(format!("more than {DEPTH_MAX} levels of nesting"));
        }
        self.depth += 1;
        let parsed = parse(self);
        self.depth -= 1;
        parsed
    }

    /// Returns the next character, after skipping whitespace and comments under the flag `x`.
    pub(super) fn peek(&mut self) -> Option<char> {
        while self.flags.has('x') {
            self.eat_while(usize::MAX, |it| it.is_ascii_whitespace());
            if !self.eat("#") {
                break;
            }
            self.eat_while(usize::MAX, |it| it != '\n');
        }
        self.rest.chars().next()
    }

    pub(super) fn eat(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    pub(super) fn eat_char(&mut self) -> Option<char> {
        self.eat_while(1, |_| true).chars().next()
    }

    /// Consumes up to `limit` characters that satisfy `accepts`.
    pub(super) fn eat_while(&mut self, limit: usize, accepts: impl Fn(char) -> bool) -> &'a str {
        let length = self.rest.chars().take(limit).take_while(|it| accepts(*it)).map(char::len_utf8).sum();
        let (eaten, rest) = self.rest.split_at(length);
        self.rest = rest;
        eaten
    }
}
