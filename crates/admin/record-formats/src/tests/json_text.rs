//! Tests of the functions with which searches read JSON.

use crate::json_text::{FieldPath, normalize, normalize_fragment, unescape};

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[test]
fn escapes_become_their_characters_and_invalid_ones_stay() {
    assert_eq!(
        text(&unescape(br#"M\u00FCller \ud83d\ude42\u{1F642} a\/b \"\\n\n"#)),
        "Müller 🙂🙂 a/b \"\\n\n"
    );
    for invalid in [r"\ud83d x", r"\ude42", r"\u00f", r"\u{110000}", r"\u{12", r"C:\dir", r"\"] {
        assert_eq!(text(&unescape(invalid.as_bytes())), invalid);
    }
}

#[test]
fn only_the_white_space_outside_of_strings_is_normalized() {
    let json = b"{\n \"a b\" : [1e999 , NaN],\t\"c\": \"\\\", \\u0064\"}";
    assert_eq!(text(&normalize(json, "")), r#"{"a b":[1e999,NaN],"c":"", d"}"#);
    for (fragment, expected) in [
        (r#""status": "pa"#, &[r#""status":"pa"#][..]),
        (r#"tus": tr"#, &[r#"tus":tr"#]),
        ("5,   \"a b", &["5,\"a b"]),
        ("Doe, Jane", &[]),
        ("1 2, 3", &[]),
    ] {
        assert_eq!(
            Vec::from_iter(normalize_fragment(fragment.as_bytes()).iter().map(|it| text(it))),
            expected
        );
    }
}

#[test]
fn a_path_selects_fields_and_items() {
    let json =
        br#"{"id": 18446744073709551617, "skip": {"id": "}"}, "st\u00e4dte": [], "e": {}, "a.B": {"n": null},
        "items": [{"sku": "a"}, 7, {"sku": "b", "tags": ["x", "y"]}], "ids": 1 }"#;
    let values = |path: &str, json: &[u8]| {
        let mut values = Vec::new();
        FieldPath::new(path).any(json, &mut |value| {
            values.push(text(value));
            false
        });
        values.join(" | ")
    };
    for (path, expected) in [
        ("id", "18446744073709551617"),
        ("ids", "1"),
        ("skip", r#"{"id": "}"}"#),
        ("städte", "[]"),
        ("a.B.n", "null"),
        ("items.sku", r#""a" | "b""#),
        ("$.items[*].sku", r#""a" | "b""#),
        ("items[2].sku", r#""b""#),
        ("items.tags", r#""x" | "y" | ["x", "y"]"#),
        ("items.1", "7"),
        ("sku", ""),
        ("id.x", ""),
        ("e.x", ""),
    ] {
        assert_eq!(values(path, json), expected, "{path}");
        (0..json.len()).for_each(|length| drop(values(path, &json[..length])));
    }
    assert_eq!(values("a", "[".repeat(1_000_000).as_bytes()), "");
}
