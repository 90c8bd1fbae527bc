//! Rewrites and navigates JSON text for searches and for display.
//!
//! The functions work on tokens and validate nothing. So numbers keep their digits, and they also handle fragments and
//! nonstandard values, such as `NaN`.

use std::borrow::Cow;

/// The deepest nesting in which a field is looked for.
const DEPTH_MAX: usize = 500;
/// The longest object or array that [`indent`] leaves on one line, without its white space.
const INLINE_BYTES_MAX: usize = 80;
/// The deepest indentation, which limits how much [`indent`] adds to a text.
const INDENT_LEVELS_MAX: usize = 40;

/// Whether `text` starts like a JSON object, array or string.
pub fn is_json_like(text: &[u8]) -> bool {
    matches!(text.trim_ascii_start().first(), Some(b'{' | b'[' | b'"'))
}

/// Replaces JSON's escapes, and `\u{…}`, with their characters. An invalid escape stays.
pub fn unescape(text: &[u8]) -> Cow<'_, [u8]> {
    let (mut rest, mut plain) = (text, Vec::new());
    while let Some(at) = memchr::memchr(b'\\', rest) {
        let (character, length) = read_escape(&rest[at..]).unwrap_or(('\\', 1));
        plain.extend_from_slice(&rest[..at]);
        plain.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        rest = &rest[at + length..];
    }
    if plain.is_empty() {
        return Cow::Borrowed(text);
    }
    plain.extend_from_slice(rest);
    Cow::Owned(plain)
}

/// Returns the unescaped content of `text`, if that is one JSON string.
pub fn string_content(text: &[u8]) -> Option<Cow<'_, [u8]>> {
    let [b'"', content @ .., b'"'] = text else { return None };
    (string_length(text) == text.len()).then(|| unescape(content))
}

/// Returns `text` with unescaped strings, and with only `space` after each colon and comma as its white space.
pub fn normalize(text: &[u8], space: &str) -> Vec<u8> {
    let mut normalized = Vec::with_capacity(text.len());
    for token in Tokens(text) {
        normalized.extend_from_slice(&unescape(token));
        if matches!(token, b":" | b",") {
            normalized.extend_from_slice(space.as_bytes());
        }
    }
    normalized
}

/// Returns `text` without the white space between its tokens.
pub fn compact(text: &str) -> String {
    Tokens(text.as_bytes()).map(String::from_utf8_lossy).collect()
}

/// Returns `text` with a line for each member and item. Short inner values that contain no object stay on one line.
pub fn indent(text: &str) -> String {
    let (mut tokens, mut out) = (Tokens(text.as_bytes()), String::new());
    // For each open object and array, whether it is on one line.
    let mut open: Vec<bool> = Vec::new();
    let break_line = |out: &mut String, depth: usize| {
        out.push('\n');
        out.push_str(&"  ".repeat(depth.min(INDENT_LEVELS_MAX)));
    };
    while let Some(token) = tokens.next() {
        match token {
            b"{" | b"[" => open.push(!open.is_empty() && is_short(Tokens(tokens.0))),
            b"}" | b"]" if open.pop() == Some(false) => break_line(&mut out, open.len()),
            _ => {}
        }
        out.push_str(&String::from_utf8_lossy(token));
        match token {
            b"{" | b"[" | b"," if open.last() == Some(&false) => break_line(&mut out, open.len()),
            b":" | b"," => out.push(' '),
            _ => {}
        }
    }
    out
}

/// Whether the rest of an object or array is short and contains no object.
fn is_short(rest: Tokens<'_>) -> bool {
    let (mut depth, mut bytes) = (1, 0);
    for token in rest {
        bytes += token.len();
        match token {
            _ if token == b"{" || bytes > INLINE_BYTES_MAX => break,
            b"[" => depth += 1,
            b"]" | b"}" if depth == 1 => return true,
            b"]" => depth -= 1,
            _ => {}
        }
    }
    false
}

/// Returns what `fragment` can be in a text that is [normalized](normalize) without spaces. A fragment can start
/// inside or outside of a string. Prose, such as `Doe, Jane`, is not valid outside of one.
pub fn normalize_fragment(fragment: &[u8]) -> Vec<Vec<u8>> {
    let is_valid = |token: &[u8]| {
        let is_literal = |literal: &&[u8]| literal.starts_with(token) || literal.ends_with(token);
        !is_scalar(token)
            || token.iter().all(|byte| b"0123456789+-.eE".contains(byte))
            || [&b"true"[..], b"false", b"null", b"NaN"].iter().any(is_literal)
    };
    let normalized = |text: &[u8]| {
        let has_adjacent_scalars =
            Tokens(text).zip(Tokens(text).skip(1)).any(|(a, b)| is_scalar(a) && is_scalar(b));
        let has_structure = Tokens(text).any(|token| is_punctuation(token[0]));
        (has_structure && !has_adjacent_scalars && Tokens(text).all(is_valid)).then(|| normalize(text, ""))
    };
    let inside = normalized(&[b"\"", fragment].concat()).map(|text| text[1..].to_vec());
    normalized(fragment).into_iter().chain(inside).collect()
}

/// The path of a field, such as `customer.city`, `items[0].sku` or `$.items[*].sku`.
///
/// A name can contain dots itself. Without an index, the path continues in every item of an array.
pub struct FieldPath(String);

impl FieldPath {
    pub fn new(path: &str) -> Self {
        let path = path.trim().replace("[*]", "").replace("[]", "").replace('[', ".").replace(']', "");
        Self(path.strip_prefix("$.").or(path.strip_prefix('.')).unwrap_or(&path).to_owned())
    }

    /// Whether `is_match` accepts the text of a value at this path in `json`.
    pub fn any(&self, json: &[u8], is_match: &mut dyn FnMut(&[u8]) -> bool) -> bool {
        any_at(&mut Tokens(json), self.0.as_bytes(), 0, is_match)
    }
}

/// Reads one value, unless it finds a match in it.
fn any_at(
    tokens: &mut Tokens<'_>,
    path: &[u8],
    depth: usize,
    is_match: &mut dyn FnMut(&[u8]) -> bool,
) -> bool {
    let below = |name: &[u8]| match path.strip_prefix(name)? {
        [b'.', rest @ ..] | rest @ [] => Some(rest),
        _ => None,
    };
    let start = tokens.0.trim_ascii_start();
    let is_array = start.starts_with(b"[");
    if depth < DEPTH_MAX && (is_array || start.starts_with(b"{") && !path.is_empty()) {
        let first = path.split(|byte| *byte == b'.').next().unwrap_or_default();
        let wanted_index = std::str::from_utf8(first).ok().and_then(|it| it.parse::<usize>().ok());
        tokens.next();
        for index in 0.. {
            if tokens.0.trim_ascii_start().starts_with(if is_array { b"]" } else { b"}" }) {
                tokens.next();
                break;
            }
            let rest = match wanted_index {
                _ if !is_array => tokens.key().and_then(|key| below(&key)),
                Some(wanted) => below(first).filter(|_| index == wanted),
                None => Some(path),
            };
            match rest {
                Some(rest) if any_at(tokens, rest, depth + 1, is_match) => return true,
                Some(_) => {}
                None => tokens.skip_value(),
            }
            if tokens.next() != Some(b",") {
                break;
            }
        }
    } else {
        tokens.skip_value();
    }
    path.is_empty() && is_match(&start[..start.len() - tokens.0.len().min(start.len())])
}

/// Returns the length of the string at the start of `text`, with both quotes. One that does not end has all of `text`.
fn string_length(text: &[u8]) -> usize {
    let mut at = 1;
    while let Some(found) = text.get(at..).and_then(|rest| memchr::memchr2(text[0], b'\\', rest)) {
        if text[at + found] != b'\\' {
            return at + found + 1;
        }
        at += found + 2;
    }
    text.len()
}

/// Returns the character and the length of the escape at the start of `text`.
fn read_escape(text: &[u8]) -> Option<(char, usize)> {
    let number =
        |digits: &[u8]| digits.iter().try_fold(0, |all, it| Some(all << 4 | char::from(*it).to_digit(16)?));
    let unit = |at: usize| number(text.get(at..at + 6)?.strip_prefix(b"\\u")?).map(|unit: u32| unit as u16);
    let character = match *text.get(1)? {
        b'u' if text.get(2) == Some(&b'{') => {
            let length = text[3..].iter().take(7).position(|byte| *byte == b'}')?;
            return Some((char::from_u32(number(&text[3..3 + length])?)?, length + 4));
        }
        b'u' => {
            let character = char::decode_utf16([unit(0)?].into_iter().chain(unit(6))).next()?.ok()?;
            return Some((character, 6 * character.len_utf16()));
        }
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        b'b' => '\u{8}',
        b'f' => '\u{c}',
        byte @ (b'"' | b'\\' | b'/') => char::from(byte),
        _ => return None,
    };
    Some((character, 2))
}

fn is_punctuation(byte: u8) -> bool {
    matches!(byte, b'{' | b'}' | b'[' | b']' | b':' | b',')
}

/// Whether a token is a number or a literal.
fn is_scalar(token: &[u8]) -> bool {
    token[0] != b'"' && !is_punctuation(token[0])
}

/// The text that has not been read yet. No token is empty.
pub(crate) struct Tokens<'a>(pub &'a [u8]);

impl<'a> Tokens<'a> {
    /// Reads the name of a member and its colon.
    fn key(&mut self) -> Option<Cow<'a, [u8]>> {
        let (name, _colon) = (self.next()?, self.next()?);
        string_content(name)
    }

    fn skip_value(&mut self) {
        let mut depth = 0_usize;
        for token in self {
            match token {
                b"{" | b"[" => depth += 1,
                b"}" | b"]" => depth = depth.saturating_sub(1),
                _ => {}
            }
            if depth == 0 {
                break;
            }
        }
    }
}

impl<'a> Iterator for Tokens<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        self.0 = self.0.trim_ascii_start();
        let ends_scalar = |byte: &u8| is_punctuation(*byte) || *byte == b'"' || byte.is_ascii_whitespace();
        let length = match *self.0.first()? {
            b'"' => string_length(self.0),
            first if is_punctuation(first) => 1,
            _ => self.0.iter().position(ends_scalar).unwrap_or(self.0.len()),
        };
        self.0.split_off(..length)
    }
}
