//! DIGEST-MD5 (RFC 2831), the SASL mechanism for password authentication in ZooKeeper.
//!
//! Only `qop=auth` is supported: as with the Java client, later messages are neither signed nor encrypted.

use std::io;

use md5::{Digest, Md5};

use crate::jute::invalid;

/// The `digest-uri`. ZooKeeper uses a fixed service and host name.
pub(super) const URI: &str = "zookeeper/zk-sasl-md5";

/// The client's response, and the `rspauth` that a server which knows the password must return.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct DigestResponse {
    pub text: String,
    pub expected: String,
}

/// Computes the response to a challenge. `cnonce` is the client's random nonce.
pub(super) fn respond(
    challenge: &[u8],
    uri: &str,
    (user, password): (&str, &str),
    cnonce: &str,
) -> io::Result<DigestResponse> {
    let challenge =
        str::from_utf8(challenge).map_err(|_| invalid("the SASL challenge is not valid UTF-8"))?;
    let directives = directives(challenge);
    let find = |name: &str| {
        directives.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value.as_str())
    };
    let nonce = find("nonce")
        .filter(|nonce| !nonce.is_empty())
        .ok_or_else(|| invalid("the SASL challenge has no nonce"))?;
    if !find("qop").unwrap_or("auth").split(',').any(|qop| qop.trim() == "auth") {
        return Err(invalid(
            "the SASL challenge requires signed or encrypted messages, which is not supported",
        ));
    }
    let realm = find("realm").unwrap_or_default();
    let user_hash = Md5::digest([encode_text(user), encode_text(realm), encode_text(password)].join(&b':'));
    let session = [user_hash.as_slice(), nonce.as_bytes(), cnonce.as_bytes()];
    let secret = hex(&session.join(&b':'));
    let proof = |method: &str| {
        let uri_hash = hex(format!("{method}:{uri}").as_bytes());
        hex(format!("{secret}:{nonce}:00000001:{cnonce}:auth:{uri_hash}").as_bytes())
    };
    let text = format!(
        "charset=utf-8,username=\"{}\",realm=\"{}\",nonce=\"{}\",nc=00000001,cnonce=\"{cnonce}\",\
         digest-uri=\"{uri}\",maxbuf=65536,response={},qop=auth",
        escaped(user),
        escaped(realm),
        escaped(nonce),
        proof("AUTHENTICATE")
    );
    Ok(DigestResponse { text, expected: format!("rspauth={}", proof("")) })
}

/// Parses `NAME=VALUE,NAME="VALUE"`. Inside quotes, a backslash escapes the next character.
fn directives(text: &str) -> Vec<(String, String)> {
    let mut parsed = Vec::new();
    let mut characters = text.chars();
    loop {
        let name: String = characters.by_ref().take_while(|&character| character != '=').collect();
        if name.is_empty() {
            return parsed;
        }
        let (mut value, mut is_quoted) = (String::new(), false);
        while let Some(character) = characters.next() {
            match character {
                '"' => is_quoted = !is_quoted,
                '\\' if is_quoted => value.extend(characters.next()),
                ',' if !is_quoted => break,
                character => value.push(character),
            }
        }
        parsed.push((name.trim().to_owned(), value));
    }
}

fn escaped(text: &str) -> String {
    text.replace('\\', "\\\\").replace('"', "\\\"")
}

/// Encodes text as Latin-1 if possible and otherwise as UTF-8, as the RFC requires.
fn encode_text(text: &str) -> Vec<u8> {
    let latin: Result<Vec<u8>, _> =
        text.chars().map(|character| u8::try_from(u32::from(character))).collect();
    latin.unwrap_or_else(|_| text.as_bytes().to_vec())
}

fn hex(bytes: &[u8]) -> String {
    model::hex(Md5::digest(bytes))
}

#[cfg(test)]
mod tests {
    use super::{encode_text, respond};

    const CHALLENGE: &[u8] = b"realm=\"elwood.innosoft.com\",nonce=\"OA6MG9tEQGm2hh\",qop=\"auth\",algorithm=md5-sess,charset=utf-8";

    /// The example of RFC 2831, section 4.
    #[test]
    fn the_response_matches_the_rfc_example() {
        let response = respond(CHALLENGE, "imap/elwood.innosoft.com", ("chris", "secret"), "OA6MHXh6VqTrRk");
        let response = response.expect("a challenge");
        assert!(response.text.contains("response=d388dad90d4bbd760a152321f2143af7,"), "{}", response.text);
        assert!(response.text.contains("realm=\"elwood.innosoft.com\",nonce=\"OA6MG9tEQGm2hh\""));
        assert_eq!(response.expected, "rspauth=ea40f60335c427b5527b84dbabcdfffd");
    }

    #[test]
    fn quotes_are_escaped_and_latin_1_is_used_where_possible() {
        let response = respond(CHALLENGE, "a/b", ("a\"\\b", "x"), "c").expect("a challenge");
        assert!(response.text.contains(r#"username="a\"\\b","#), "{}", response.text);
        assert_eq!(encode_text("é"), [0xe9]);
        assert_eq!(encode_text("é€"), "é€".as_bytes());
    }

    #[test]
    fn invalid_challenges_are_rejected() {
        for challenge in
            [&b""[..], b"\xff", b"realm=\"x\"", b"nonce=\"x\",qop=\"auth-int,auth-conf\"", b"nonce"]
        {
            assert!(respond(challenge, "a/b", ("a", "b"), "c").is_err(), "{challenge:?}");
        }
    }
}
