//! Scanning that the parsers of JSON and Protobuf share.

/// Returns `rest` without leading white space and comments. An unterminated block comment stays.
pub fn skip_space_and_comments(mut rest: &str) -> &str {
    loop {
        rest = rest.trim_ascii_start();
        if rest.starts_with("//") {
            rest = rest.split_once('\n').map_or("", |(_, after)| after);
        } else if let Some((_, after)) = rest.strip_prefix("/*").and_then(|comment| comment.split_once("*/"))
        {
            rest = after;
        } else {
            return rest;
        }
    }
}

/// Describes where `rest` starts in `text`.
pub fn position(text: &str, rest: &str) -> String {
    let before = &text[..text.len() - rest.len()];
    let column = before.chars().rev().take_while(|&it| it != '\n').count() + 1;
    format!("line {}, column {column}", before.matches('\n').count() + 1)
}
