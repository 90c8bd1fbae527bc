//! Kafka's `Sanitizer` for names in znode paths: form URL encoding, with `%20` for a space and `%2A` for `*`.
//!
//! It applies to users, client IDs and IP addresses. Topics, brokers and ACL resources are not encoded.

/// The name of the default entity. A user with this literal name is encoded as `%3Cdefault%3E`.
pub(crate) const DEFAULT: &str = "<default>";

/// Decodes a name. Returns `None` if an escape is malformed or the result is not UTF-8.
pub(crate) fn desanitize(text: &str) -> Option<String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((&first, after)) = rest.split_first() {
        rest = after;
        bytes.push(match first {
            b'+' => b' ',
            b'%' => {
                let (digits, after) = rest.split_first_chunk::<2>()?;
                rest = after;
                digits
                    .iter()
                    .try_fold(0, |value, &digit| Some(value << 4 | char::from(digit).to_digit(16)? as u8))?
            }
            other => other,
        });
    }
    String::from_utf8(bytes).ok()
}

/// Encodes a name for use in a path.
pub(crate) fn sanitize(name: &str) -> String {
    let mut text = String::with_capacity(name.len());
    for byte in name.bytes() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'.' | b'-' | b'_' => text.push(char::from(byte)),
            byte => text += &format!("%{byte:02X}"),
        }
    }
    text
}

/// Decodes an entity name. The inner `None` is the default entity; the outer `None` is an invalid name.
pub(crate) fn entity(text: &str) -> Option<Option<String>> {
    if text == DEFAULT { Some(None) } else { desanitize(text).map(Some) }
}

#[cfg(test)]
mod tests {
    use super::{desanitize, entity, sanitize};

    #[test]
    fn names_are_decoded_as_in_java() {
        let check = |text: &str, name: &str| assert_eq!(desanitize(text).as_deref(), Some(name), "{text}");
        check("alice", "alice");
        check("client%2F1%40domain", "client/1@domain");
        check("a%20b+c", "a b c");
        check("%E6%97%A5%E6%9C%AC", "日本");
        check("%2a%2A%7E", "**~");
        for invalid in ["%", "%2", "%zz", "%ff", "%+1"] {
            assert_eq!(desanitize(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn names_are_encoded_as_in_java() {
        for (name, text) in
            [("client/1@domain", "client%2F1%40domain"), ("a b+c*~", "a%20b%2Bc%2A%7E"), ("日", "%E6%97%A5")]
        {
            assert_eq!(sanitize(name), text);
            assert_eq!(desanitize(text).as_deref(), Some(name));
        }
    }

    #[test]
    fn the_default_entity_differs_from_a_user_with_that_name() {
        assert_eq!(entity("<default>"), Some(None));
        assert_eq!(entity("%3Cdefault%3E"), Some(Some("<default>".to_owned())));
    }
}
