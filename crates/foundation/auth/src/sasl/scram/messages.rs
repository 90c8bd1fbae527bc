//! Parsing and encoding of SCRAM messages.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// The client-first message.
pub(super) struct ClientFirst<'a> {
    /// The GS2 header, up to the second comma: the channel binding flag and the authorization id.
    pub(super) header: &'a str,
    /// The authorization id.
    pub(super) authorization: String,
    /// The rest of the message after the header, which both sides sign.
    pub(super) bare: &'a str,
    pub(super) user: String,
    pub(super) nonce: &'a str,
    /// Whether the user name is a delegation token's id.
    pub(super) by_token: bool,
}

impl<'a> ClientFirst<'a> {
    pub(super) fn read(message: &'a [u8]) -> Option<Self> {
        let text = std::str::from_utf8(message).ok()?;
        let (binding, rest) = text.split_once(',')?;
        let (authorization, bare) = rest.split_once(',')?;
        // `p=` requests TLS channel binding, which no supported mechanism offers.
        if !matches!(binding, "n" | "y") {
            return None;
        }
        let authorization = match authorization {
            "" => String::new(),
            named => name(named.strip_prefix("a=")?)?,
        };
        let mut fields = bare.split(',');
        let user = name(fields.next()?.strip_prefix("n=")?)?;
        let nonce = fields.next()?.strip_prefix("r=").filter(|nonce| is_nonce(nonce))?;
        let by_token = fields.any(|field| field.eq_ignore_ascii_case("tokenauth=true"));
        let header = &text[..text.len() - bare.len()];
        Some(Self { header, authorization, bare, user, nonce, by_token })
    }
}

/// The client-final message.
pub(super) struct ClientFinal<'a> {
    /// The GS2 header, repeated from the client-first message.
    pub(super) binding: Vec<u8>,
    pub(super) nonce: &'a str,
    pub(super) proof: Vec<u8>,
    /// The message up to the proof, which both sides sign.
    pub(super) without_proof: &'a str,
}

impl<'a> ClientFinal<'a> {
    pub(super) fn read(message: &'a [u8]) -> Option<Self> {
        let text = std::str::from_utf8(message).ok()?;
        let (without_proof, proof) = text.rsplit_once(",p=")?;
        let mut fields = without_proof.split(',');
        let binding = STANDARD.decode(fields.next()?.strip_prefix("c=")?).ok()?;
        let nonce = fields.next()?.strip_prefix("r=")?;
        Some(Self { binding, nonce, proof: STANDARD.decode(proof).ok()?, without_proof })
    }
}

/// The server-first message.
pub(super) struct ServerFirst<'a> {
    pub(super) nonce: &'a str,
    pub(super) salt: Vec<u8>,
    pub(super) iterations: i32,
}

impl<'a> ServerFirst<'a> {
    pub(super) fn read(text: &'a str) -> Option<Self> {
        let mut fields = text.split(',');
        let nonce = fields.next()?.strip_prefix("r=")?;
        let salt = STANDARD.decode(fields.next()?.strip_prefix("s=")?).ok()?;
        let iterations = fields.next()?.strip_prefix("i=")?.parse().ok()?;
        Some(Self { nonce, salt, iterations })
    }
}

fn is_nonce(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic())
}

/// Decodes the `=2C` and `=3D` escapes of a name.
fn name(text: &str) -> Option<String> {
    let mut name = String::with_capacity(text.len());
    let mut parts = text.split('=');
    name.push_str(parts.next()?);
    for part in parts {
        let (decoded, rest) = match part.get(..2)? {
            "2C" => (',', &part[2..]),
            "3D" => ('=', &part[2..]),
            _ => return None,
        };
        name.push(decoded);
        name.push_str(rest);
    }
    Some(name).filter(|name| !name.is_empty())
}

/// Escapes `=` and `,` in a name.
pub(super) fn escaped(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

pub(super) fn encoded(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}
