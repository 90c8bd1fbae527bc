//! Translation of a Java pattern into the syntax of `fancy-regex`.
//!
//! The output depends on no flags, and every literal other than a letter or digit is written as a code point. Syntax
//! that only Rust has therefore never takes effect by accident.

use super::class;
use super::parser::{Flags, Parser};

const LINE_TERMINATORS: &str = r"\n\r\x{85}\x{2028}\x{2029}";
/// The position is not between CR and LF.
const NOT_IN_CRLF: &str = r"(?!(?<=\r)\n)";

/// A pattern in the syntax of `fancy-regex`.
pub(super) struct Translation {
    pub(super) pattern: String,
    /// The names of the capturing groups.
    pub(super) groups: Vec<String>,
    /// Whether the flag `u` occurs. Case folding of backreferences can only be set for the whole pattern.
    pub(super) has_unicode_case: bool,
}

/// Translates a Java pattern.
pub(super) fn translate(pattern: &str) -> Result<Translation, String> {
    let pattern = expand_quotes(pattern);
    let mut parser = Parser {
        rest: &pattern,
        flags: Flags::default(),
        groups: Vec::new(),
        depth: 0,
        has_unicode_case: false,
    };
    let translated = parser.alternatives()?;
    if !parser.rest.is_empty() {
        return Err("unmatched )".to_owned());
    }
    Ok(Translation { pattern: translated, groups: parser.groups, has_unicode_case: parser.has_unicode_case })
}

/// Replaces `\Q…\E` with escaped characters.
fn expand_quotes(pattern: &str) -> String {
    let (mut output, mut rest) = (String::new(), pattern);
    while let Some((before, after)) = rest.split_once('\\') {
        output += before;
        if let Some(quoted) = after.strip_prefix('Q') {
            let (quoted, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            output.extend(quoted.chars().map(class::code_point));
            rest = after;
        } else {
            let (escaped, after) = after.split_at(after.chars().next().map_or(0, char::len_utf8));
            output.extend(["\\", escaped]);
            rest = after;
        }
    }
    output + rest
}

impl<'a> Parser<'a> {
    /// Translates up to the closing parenthesis or the end of the pattern.
    fn alternatives(&mut self) -> Result<String, String> {
        let mut output = String::new();
        while let Some(next) = self.peek().filter(|next| *next != ')') {
            self.eat_char();
            let atom = match next {
                '|' => {
                    output.push('|');
                    continue;
                }
                '(' => match self.nested(Self::group)? {
                    Some(group) => group,
                    None => continue,
                },
                '[' => self.class()?,
                '\\' => self.escape()?,
                '.' if self.flags.has('s') => "(?s:.)".to_owned(),
                '.' => format!("[^{}]", self.terminators()),
                '^' => self.line_start(),
                '$' => self.line_end(self.flags.has('m')),
                '*' | '+' | '?' | '{' => return Err(format!("{next} has nothing to repeat")),
                literal => self.literal(literal),
            };
            output += &self.quantified(atom)?;
        }
        Ok(output)
    }

    /// Translates a group after its opening parenthesis. Returns `None` for `(?flags)`, whose flags stay in effect.
    fn group(&mut self) -> Result<Option<String>, String> {
        let outer = self.flags.clone();
        let mut kind = ["?=", "?!", "?<=", "?<!", "?>"].into_iter().find(|kind| self.eat(kind)).unwrap_or("");
        if kind.is_empty() {
            if self.eat("?<") {
                let name = self.group_name()?;
                if self.groups.iter().any(|it| it == name) {
                    return Err(format!("duplicate group name {name}"));
                }
                self.groups.push(name.to_owned());
            } else if self.eat("?") {
                self.read_flags();
                if self.eat(")") {
                    return Ok(None);
                }
                if !self.eat(":") {
                    return Err("unknown group type or inline flag".to_owned());
                }
                kind = "?:";
            } else {
                self.groups.push(String::new());
            }
        }
        let inner = self.alternatives()?;
        self.flags = outer;
        if self.eat(")") { Ok(Some(format!("({kind}{inner})"))) } else { Err("unclosed group".to_owned()) }
    }

    fn group_name(&mut self) -> Result<&'a str, String> {
        let name = self.eat_while(usize::MAX, |it| it.is_ascii_alphanumeric());
        let is_valid = name.starts_with(|it: char| it.is_ascii_alphabetic()) && self.eat(">");
        if is_valid { Ok(name) } else { Err("invalid group name".to_owned()) }
    }

    /// `U` (Unicode classes) implies `u` (Unicode case folding).
    fn read_flags(&mut self) {
        let read =
            |parser: &mut Self| parser.eat_while(usize::MAX, |it| "idmsuxU".contains(it)).replace('U', "Uu");
        let set = read(self);
        let cleared = if self.eat("-") { read(self) } else { String::new() };
        self.has_unicode_case |= set.contains('u');
        self.flags.0 += &set;
        self.flags.0.retain(|flag| !cleared.contains(flag));
    }

    fn quantified(&mut self, atom: String) -> Result<String, String> {
        let Some(next @ ('*' | '+' | '?' | '{')) = self.peek() else { return Ok(atom) };
        self.eat_char();
        let mut quantifier = next.to_string();
        if next == '{' {
            let bounds = self.eat_while(usize::MAX, |it| it.is_ascii_digit() || it == ',');
            let (min, max) = bounds.split_once(',').unwrap_or((bounds, ""));
            let is_ordered = |min: u32| max.is_empty() || max.parse().is_ok_and(|max: u32| min <= max);
            if !(min.parse().is_ok_and(is_ordered) && self.eat("}")) {
                return Err("invalid repetition".to_owned());
            }
            quantifier = format!("{{{bounds}}}");
        }
        Ok(if self.eat("+") {
            format!("(?>{atom}{quantifier})")
        } else if self.eat("?") {
            format!("{atom}{quantifier}?")
        } else {
            atom + &quantifier
        })
    }

    /// Translates an escape outside a character class, after its backslash.
    fn escape(&mut self) -> Result<String, String> {
        let Some(next @ ('A' | 'z' | 'Z' | 'G' | 'R' | 'b' | 'B' | 'k' | '1'..='9')) =
            self.rest.chars().next()
        else {
            return Ok(match self.class_escape()? {
                class::Item::Literal(literal) => self.literal(literal),
                class::Item::Set(set) => set,
            });
        };
        self.eat_char();
        let word = class::predefined('w', &self.flags).expect("a predefined class");
        let group = match next {
            'A' | 'z' | 'G' | 'R' => return Ok(format!("\\{next}")),
            'Z' => return Ok(self.line_end(false)),
            'b' => return Ok(format!("(?:(?<={word})(?!{word})|(?<!{word})(?={word}))")),
            'B' => return Ok(format!("(?:(?<={word})(?={word})|(?<!{word})(?!{word}))")),
            'k' => {
                let name = if self.eat("<") { self.group_name()? } else { "<" };
                self.groups.iter().position(|it| it == name).ok_or("\\k refers to an unknown group")? + 1
            }
            first => self.group_number(first),
        };
        Ok(format!(r"(?{}:\{group})", if self.flags.has('i') { "i" } else { "" }))
    }

    /// A backreference extends over as many digits as form the number of an earlier group.
    fn group_number(&mut self, first: char) -> usize {
        let digit = |it: char| it.to_digit(10).map(|digit| digit as usize);
        let mut group = digit(first).expect("a digit");
        while let Some(longer) = self.rest.chars().next().and_then(digit).map(|digit| group * 10 + digit)
            && longer <= self.groups.len()
        {
            group = longer;
            self.eat_char();
        }
        group
    }

    fn literal(&self, literal: char) -> String {
        if self.flags.has('i') {
            self.fold_case(format!("[{}]", self.range(literal, literal)))
        } else if literal.is_ascii_alphanumeric() {
            literal.to_string()
        } else {
            class::code_point(literal)
        }
    }

    fn terminators(&self) -> &'static str {
        if self.flags.has('d') { r"\n" } else { LINE_TERMINATORS }
    }

    fn line_start(&self) -> String {
        let crlf = if self.flags.has('d') { "" } else { NOT_IN_CRLF };
        match self.flags.has('m') {
            true => format!(r"(?:(?<![^{}]){crlf}(?!\z))", self.terminators()),
            false => r"\A".to_owned(),
        }
    }

    /// Without the flag `m`, `$` matches at the end and before a final line terminator.
    fn line_end(&self, is_multiline: bool) -> String {
        let terminator = match self.flags.has('d') {
            true => r"\n".to_owned(),
            false => format!(r"{NOT_IN_CRLF}(?:\r\n|[{LINE_TERMINATORS}])"),
        };
        format!(r"(?=\z|{terminator}{})", if is_multiline { "" } else { r"\z" })
    }
}
