//! Splits JAAS text into tokens, as `java.io.StreamTokenizer` does for Kafka and the JDK.
//!
//! One extension: Java rejects a bare word that is a number or has characters such as `@`, `:` or `/`. Here it is text.

use std::iter::Peekable;
use std::str::Chars;

/// One token.
#[derive(PartialEq, Eq)]
pub(super) enum Token {
    /// A word, or a quoted string with its escapes resolved.
    Text(String),
    /// `=` or `;`, and in a file `{` or `}`.
    Symbol(char),
}

/// An iterator over tokens.
pub(super) struct Tokenizer<'a> {
    text: &'a str,
    rest: &'a str,
    symbols: &'static [char],
    has_open_quote: bool,
}

impl<'a> Tokenizer<'a> {
    /// Starts on a value of `sasl.jaas.config`.
    pub(super) fn for_property(text: &'a str) -> Self {
        Self { text, rest: text, symbols: &['=', ';'], has_open_quote: false }
    }

    /// Starts on a JAAS file.
    pub(super) fn for_file(text: &'a str) -> Self {
        Self { symbols: &['=', ';', '{', '}'], ..Self::for_property(text) }
    }

    /// Returns the line of the last token, counted from 1.
    pub(super) fn line(&self) -> usize {
        self.text[..self.text.len() - self.rest.len()].matches('\n').count() + 1
    }

    /// Returns the likely cause of a syntax error, to append to its message.
    pub(super) fn hint(&self) -> &'static str {
        if self.has_open_quote { " (a quote is not closed on its line)" } else { "" }
    }

    /// Returns the next token if it is text.
    pub(super) fn text(&mut self) -> Option<String> {
        match self.next()? {
            Token::Text(text) => Some(text),
            Token::Symbol(_) => None,
        }
    }

    /// Reads `=VALUE`.
    pub(super) fn option_value(&mut self) -> Option<String> {
        if self.next()? != Token::Symbol('=') {
            return None;
        }
        let value = self.rest.trim_start_matches(is_space);
        if value.starts_with('/') && !starts_with_comment(value) {
            self.rest = value;
            return Some(self.word());
        }
        self.text()
    }

    fn skip_space_and_comments(&mut self) {
        loop {
            self.rest = self.rest.trim_start_matches(is_space);
            if let Some(comment) = self.rest.strip_prefix("/*") {
                self.rest = comment.split_once("*/").map_or("", |(_, rest)| rest);
            } else if self.rest.starts_with('/') {
                // For Java a single slash starts a line comment too.
                self.rest = self.rest.trim_start_matches(|character| !is_line_end(character));
            } else {
                return;
            }
        }
    }

    fn word(&mut self) -> String {
        let mut is_java_word = true;
        let mut length = 0;
        for character in self.rest.chars() {
            let is_comment = is_java_word && starts_with_comment(&self.rest[length..]);
            if is_comment || is_space(character) || character == '"' || self.symbols.contains(&character) {
                break;
            }
            is_java_word &= character.is_alphanumeric() || "._-$*".contains(character);
            length += character.len_utf8();
        }
        let (word, rest) = self.rest.split_at(length);
        self.rest = rest;
        word.to_owned()
    }

    /// Reads a string after its opening quote. It ends at the closing quote or at the end of the line.
    fn quoted(&mut self, quote: char) -> String {
        let mut characters = self.rest.chars().peekable();
        let (mut text, mut length) = (String::new(), 0);
        loop {
            let Some(character) = characters.next_if(|&next| !is_line_end(next)) else {
                self.has_open_quote = true;
                break;
            };
            length += character.len_utf8();
            match character {
                _ if character == quote => break,
                '\\' => text.extend(escape(&mut characters, &mut length)),
                _ => text.push(character),
            }
        }
        self.rest = &self.rest[length..];
        text
    }
}

impl Iterator for Tokenizer<'_> {
    type Item = Token;

    fn next(&mut self) -> Option<Token> {
        self.skip_space_and_comments();
        let first = self.rest.chars().next()?;
        let is_quote = matches!(first, '"' | '\'');
        if !is_quote && !self.symbols.contains(&first) {
            return Some(Token::Text(self.word()));
        }
        self.rest = &self.rest[1..];
        Some(if is_quote { Token::Text(self.quoted(first)) } else { Token::Symbol(first) })
    }
}

/// Reads the escape after a backslash, and adds its bytes to `length`.
fn escape(characters: &mut Peekable<Chars<'_>>, length: &mut usize) -> Option<char> {
    let first = characters.next()?;
    *length += first.len_utf8();
    let Some(mut code) = first.to_digit(8) else {
        return Some(match first {
            'a' => '\x07',
            'b' => '\x08',
            'f' => '\x0c',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\x0b',
            other => other,
        });
    };
    // An octal escape is at most 0o377.
    for _ in 0..if code < 4 { 2 } else { 1 } {
        let Some(digit) = characters.next_if(|next| next.is_digit(8)) else { break };
        code = code * 8 + digit.to_digit(8)?;
        *length += 1;
    }
    char::from_u32(code)
}

fn is_space(character: char) -> bool {
    character <= ' ' || character.is_whitespace()
}

fn is_line_end(character: char) -> bool {
    matches!(character, '\n' | '\r')
}

fn starts_with_comment(text: &str) -> bool {
    text.starts_with("//") || text.starts_with("/*")
}
