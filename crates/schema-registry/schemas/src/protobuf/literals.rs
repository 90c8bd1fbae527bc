//! Reads and writes the numbers and strings of the Protobuf language.

use std::fmt::{Debug, Write};

const ESCAPE_LETTERS: &[u8] = b"abfnrtv";
const ESCAPED_BYTES: &[u8] = b"\x07\x08\x0c\n\r\t\x0b";

/// Parses a decimal, octal or hexadecimal integer.
pub fn parse_integer<T: TryFrom<i128>>(word: &str) -> Option<T> {
    let (sign, digits) = word.strip_prefix('-').map_or((1, word), |digits| (-1, digits));
    let magnitude = match digits.strip_prefix("0x").or_else(|| digits.strip_prefix("0X")) {
        Some(hexadecimal) => u64::from_str_radix(hexadecimal, 16),
        None => u64::from_str_radix(digits, if digits.starts_with('0') { 8 } else { 10 }),
    };
    T::try_from(sign * i128::from(magnitude.ok()?)).ok()
}

pub fn parse_float(word: &str) -> Option<f64> {
    let integer = parse_integer::<i128>(word).filter(|&integer| integer != 0).map(|integer| integer as f64);
    integer.or_else(|| word.parse().ok()).or_else(|| word.strip_suffix(['f', 'F'])?.parse().ok())
}

/// Returns the shortest text of an `f32` or `f64`.
pub fn float_text(number: impl Debug) -> String {
    format!("{number:?}").trim_end_matches(".0").to_lowercase()
}

/// Returns the text between the quotes of a string.
pub fn escape(bytes: &[u8]) -> String {
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '"' | '\\' | '\n' | '\r' | '\t' => text.extend(character.escape_default()),
                _ if character.is_ascii_control() => _ = write!(text, "\\{:03o}", u32::from(character)),
                _ => text.push(character),
            }
        }
        chunk.invalid().iter().for_each(|byte| _ = write!(text, "\\{byte:03o}"));
    }
    text
}

pub fn unescape(mut rest: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    while let Some((plain, escape)) = rest.split_once('\\') {
        bytes.extend_from_slice(plain.as_bytes());
        let first = escape.chars().next()?;
        let (digits, radix, digits_max) = match first {
            '0'..='7' => (escape, 8, 3),
            'x' | 'X' => (&escape[1..], 16, 2),
            'u' | 'U' => (&escape[1..], 16, if first == 'u' { 4 } else { 8 }),
            _ => {
                // Any other character stands for itself.
                let letter = ESCAPE_LETTERS.iter().position(|&letter| char::from(letter) == first);
                let character = letter.map_or(first, |index| char::from(ESCAPED_BYTES[index]));
                bytes.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
                rest = &escape[first.len_utf8()..];
                continue;
            }
        };
        let length = digits.chars().take(digits_max).take_while(|digit| digit.is_digit(radix)).count();
        let code = u32::from_str_radix(&digits[..length], radix).ok()?;
        match first {
            'u' | 'U' => bytes.extend_from_slice(char::from_u32(code)?.encode_utf8(&mut [0; 4]).as_bytes()),
            _ => bytes.push(u8::try_from(code).ok()?),
        }
        rest = &digits[length..];
    }
    bytes.extend_from_slice(rest.as_bytes());
    Some(bytes)
}
