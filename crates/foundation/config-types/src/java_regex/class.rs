//! Character classes and character escapes of Java patterns.
//!
//! Java's `\w`, `\d`, `\s`, POSIX classes and case folding cover only ASCII unless a flag asks for Unicode.

use super::parser::{Flags, Parser};

/// Names for `\p{…}`, each with its ASCII and its Unicode members.
const POSIX: [(&str, &str, &str); 13] = [
    ("Lower", "a-z", r"\p{Lowercase}"),
    ("Upper", "A-Z", r"\p{Uppercase}"),
    ("ASCII", "[:ascii:]", "[:ascii:]"),
    ("Alpha", "a-zA-Z", r"\p{Alphabetic}"),
    ("Digit", "0-9", r"\p{Nd}"),
    ("Alnum", "a-zA-Z0-9", r"\p{Alphabetic}\p{Nd}"),
    ("Punct", "[:punct:]", r"\p{P}"),
    ("Graph", "[:graph:]", r"[^\p{White_Space}\p{Cc}\p{Cn}]"),
    ("Print", "[:print:]", r"[^\p{Zl}\p{Zp}\p{Cc}\p{Cn}]"),
    ("Blank", "[:blank:]", r"\p{Zs}\t"),
    ("Cntrl", "[:cntrl:]", r"\p{Cc}"),
    ("XDigit", "0-9a-fA-F", r"\p{Nd}\p{Hex_Digit}"),
    ("Space", "[:space:]", r"\p{White_Space}"),
];

/// Names that stand for methods of `java.lang.Character`.
const METHODS: [(&str, &str); 7] = [
    ("javaLowerCase", r"\p{Lowercase}"),
    ("javaUpperCase", r"\p{Uppercase}"),
    ("javaAlphabetic", r"\p{Alphabetic}"),
    ("javaLetter", r"\p{L}"),
    ("javaDigit", r"\p{Nd}"),
    ("javaLetterOrDigit", r"\p{L}\p{Nd}"),
    ("javaWhitespace", r"\t-\r\x{1c}-\x{1f}[\p{Z}&&[^\x{a0}\x{2007}\x{202f}]]"),
];

/// A member of a character class.
pub(super) enum Item {
    Literal(char),
    /// A translated class, with its brackets.
    Set(String),
}

/// Writes a character in a form that both syntaxes read as a literal.
pub(super) fn code_point(character: char) -> String {
    format!(r"\x{{{:x}}}", u32::from(character))
}

/// Translates `\w`, `\d`, `\s`, `\h`, `\v` and their upper-case negations.
pub(super) fn predefined(letter: char, flags: &Flags) -> Option<String> {
    let members = match (letter.to_ascii_lowercase(), flags.has('U')) {
        ('w', false) => "a-zA-Z0-9_",
        ('w', true) => r"\w",
        ('d', false) => "0-9",
        ('d', true) => r"\d",
        ('s', false) => "[:space:]",
        ('s', true) => r"\s",
        ('h', _) => r"\t\x{180e}\p{Zs}",
        ('v', _) => r"\n-\r\x{85}\x{2028}\x{2029}",
        _ => return None,
    };
    Some(set(members, letter.is_ascii_uppercase()))
}

fn set(members: &str, is_negated: bool) -> String {
    format!("[{}{members}]", if is_negated { "^" } else { "" })
}

impl Parser<'_> {
    /// Translates a character class after its opening bracket.
    pub(super) fn class(&mut self) -> Result<String, String> {
        self.nested(Self::members).map(|class| self.fold_case(class))
    }

    fn members(&mut self) -> Result<String, String> {
        let is_negated = self.eat("^");
        // The operands of `&&`.
        let mut operands = vec![String::new()];
        loop {
            self.peek();
            if self.eat("&&") {
                operands.push(String::new());
                continue;
            }
            // A closing bracket in first position is a literal.
            if operands.iter().any(|it| !it.is_empty()) && self.eat("]") {
                operands.retain(|it| !it.is_empty());
                return Ok(set(&operands.join("&&"), is_negated));
            }
            let member = if self.eat("[") { self.nested(Self::members)? } else { self.member()? };
            operands.last_mut().expect("at least one operand").push_str(&member);
        }
    }

    /// A hyphen forms a range only between two literals: `[\w-.]` has three members.
    fn member(&mut self) -> Result<String, String> {
        let first = match self.item()? {
            Item::Literal(first) => first,
            Item::Set(set) => return Ok(set),
        };
        if self.peek() != Some('-') || self.rest[1..].starts_with([']', '[']) {
            return Ok(self.range(first, first));
        }
        self.eat_char();
        match self.item()? {
            Item::Literal(last) if first <= last => Ok(self.range(first, last)),
            _ => Err("invalid character range".to_owned()),
        }
    }

    fn item(&mut self) -> Result<Item, String> {
        self.peek();
        match self.eat_char().ok_or("unclosed character class")? {
            '\\' => self.class_escape(),
            literal => Ok(Item::Literal(literal)),
        }
    }

    /// Writes a range; under the flag `i`, also the other case of its ASCII letters.
    pub(super) fn range(&self, first: char, last: char) -> String {
        let mut members = format!("{}-{}", code_point(first), code_point(last));
        if self.flags.has('i') {
            let letters = (first..=last.min('z')).filter(char::is_ascii_alphabetic);
            members.extend(letters.flat_map(|it| [it.to_ascii_lowercase(), it.to_ascii_uppercase()]));
        }
        members
    }

    /// Applies Unicode case folding if the flags ask for it.
    pub(super) fn fold_case(&self, class: String) -> String {
        if self.flags.has('i') && self.flags.has('u') { format!("(?i:{class})") } else { class }
    }

    /// Translates an escape that is valid both inside and outside a class, after its backslash.
    pub(super) fn class_escape(&mut self) -> Result<Item, String> {
        let letter = self.eat_char().ok_or("the pattern ends with a backslash")?;
        if let Some(set) = predefined(letter, &self.flags) {
            return Ok(Item::Set(set));
        }
        let code = match letter {
            'p' | 'P' => return Ok(Item::Set(set(&self.property()?, letter == 'P'))),
            'a' => Some(0x07),
            'e' => Some(0x1b),
            'f' => Some(0x0c),
            'n' => Some(0x0a),
            'r' => Some(0x0d),
            't' => Some(0x09),
            'c' => self.eat_char().map(|it| u32::from(it) ^ 0x40),
            '0' => {
                let digits = if self.rest.starts_with(['0', '1', '2', '3']) { 3 } else { 2 };
                u32::from_str_radix(self.eat_while(digits, |it| it.is_digit(8)), 8).ok()
            }
            'x' if self.eat("{") => {
                let digits = self.eat_while(usize::MAX, |it| it.is_ascii_hexdigit());
                u32::from_str_radix(digits, 16).ok().filter(|_| self.eat("}"))
            }
            'x' => self.hex(2),
            'u' => self.utf16(),
            other => (!other.is_ascii_alphanumeric()).then_some(other.into()),
        };
        let literal = code.and_then(char::from_u32).map(Item::Literal);
        literal.ok_or_else(|| format!("invalid or unsupported escape \\{letter}"))
    }

    fn hex(&mut self, count: usize) -> Option<u32> {
        let digits = self.eat_while(count, |it| it.is_ascii_hexdigit());
        u32::from_str_radix(digits, 16).ok().filter(|_| digits.len() == count)
    }

    /// Reads the digits of `\uXXXX`, and the second half of a surrogate pair.
    fn utf16(&mut self) -> Option<u32> {
        let mut units = vec![self.hex(4)? as u16];
        if (0xd800..0xdc00).contains(&units[0]) && self.eat(r"\u") {
            units.push(self.hex(4)? as u16);
        }
        char::decode_utf16(units).next()?.ok().map(u32::from)
    }

    /// Returns the members of `\pL` or `\p{Name}`.
    fn property(&mut self) -> Result<String, String> {
        let has_braces = self.eat("{");
        let limit = if has_braces { usize::MAX } else { 1 };
        let name = self.eat_while(limit, |it| it.is_ascii_alphanumeric() || "_=".contains(it));
        if name.is_empty() || has_braces && !self.eat("}") {
            return Err("invalid character property".to_owned());
        }
        let bare = name.strip_prefix("Is").unwrap_or(name);
        let is_unicode = self.flags.has('U') || bare != name;
        let bare = match bare {
            "Lower" | "Upper" if self.flags.has('i') => "Alpha",
            "Ll" | "Lu" | "Lt" if self.flags.has('i') => "LC",
            other => other,
        };
        if let Some((_, ascii, unicode)) = POSIX.iter().find(|(known, ..)| *known == bare) {
            return Ok((if is_unicode { *unicode } else { *ascii }).to_owned());
        }
        let method = METHODS.iter().find(|(known, _)| *known == name);
        Ok(method.map_or_else(|| format!(r"\p{{{bare}}}"), |(_, members)| (*members).to_owned()))
    }
}
