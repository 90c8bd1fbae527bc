//! Escapes untrusted text for logs and terminals.
//!
//! Clients choose client ids, group ids, principals and config values. Printed as they are, these could start a new
//! log line, send commands to a terminal, or reverse the displayed order of the text around them.
//!
//! The escapes are those of JSON (`\n`, `\u001b`), so escaping a compact JSON document does not change its value.

use std::borrow::Cow;

/// Escapes control characters, line separators and bidirectional controls. The result is a single line.
pub fn escape_controls(text: &str) -> Cow<'_, str> {
    escape(text, is_control)
}

/// Like [`escape_controls`], but keeps line feeds and tabs.
pub fn escape_controls_in_lines(text: &str) -> Cow<'_, str> {
    escape(text, |character| is_control(character) && !matches!(character, '\n' | '\t'))
}

fn is_control(character: char) -> bool {
    let is_separator = matches!(character, '\u{2028}' | '\u{2029}');
    let is_bidirectional = matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    character.is_control() || is_separator || is_bidirectional
}

fn escape(text: &str, needs_escape: fn(char) -> bool) -> Cow<'_, str> {
    if !text.contains(needs_escape) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            _ if !needs_escape(character) => escaped.push(character),
            '\n' => escaped.push_str("\\n"),
            '\r' => escaped.push_str("\\r"),
            '\t' => escaped.push_str("\\t"),
            _ => escaped.push_str(&format!("\\u{:04x}", u32::from(character))),
        }
    }
    Cow::Owned(escaped)
}

#[cfg(test)]
mod tests {
    use super::{escape_controls, escape_controls_in_lines};

    #[test]
    fn controls_are_escaped_and_other_text_is_unchanged() {
        let text = "a\n\r\t\0\x1b[2J\x7f\u{85}\u{9b}\u{2028}\u{202e}\u{2066}";
        let rest = r"\u0000\u001b[2J\u007f\u0085\u009b\u2028\u202e\u2066";
        assert_eq!(escape_controls(text), format!(r"a\n\r\t{rest}"));
        assert_eq!(escape_controls_in_lines(text), format!("a\n\\r\t{rest}"));
        let plain = r"User:CN=Müller\, 李,O=שלום";
        assert_eq!(escape_controls(plain), plain);
    }
}
