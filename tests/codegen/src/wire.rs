//! Generates the files in `crates/foundation/wire/src/generated` from the API schemas.
//!
//! Every API gets its key, its decoding bounds, its error response and accessors for its error codes and throttle
//! time. Only the APIs that kafka-protocol does not cover get message types.

mod errors;
mod shapes;
mod types;

use crate::HEADER;
use crate::api::{Message, Protocol};
use crate::schema::{Field, Item};

/// The name and content of each generated file.
pub fn files(protocol: &Protocol) -> Vec<(&'static str, String)> {
    let files = [
        ("apis.rs", apis(protocol)),
        ("types.rs", types::emit(protocol)),
        ("shapes.rs", shapes::emit(protocol)),
        ("error_responses.rs", errors::responses(protocol)),
        ("error_codes.rs", errors::codes(protocol)),
        ("throttle.rs", throttle(protocol)),
    ];
    files.map(|(name, content)| (name, format!("{HEADER}{content}"))).into()
}

/// The invocation of the `apis!` macro, which defines `ApiKey`, `RequestKind` and `ResponseKind`.
fn apis(protocol: &Protocol) -> String {
    let mut out = String::from("\napis! {\n");
    for api in &protocol.apis {
        let (name, versions, flexible) = (&api.name, &api.versions, api.flexible_from);
        line!(out, "    {} {name}({name}Request, {name}Response) {versions:?}, {flexible:?};", api.key);
    }
    out + "}\n"
}

fn throttle(protocol: &Protocol) -> String {
    let mut out = String::from("\n/// The `throttle_time_ms` field of a response, if its API has one.\n");
    line!(out, "pub fn field(response: &mut ResponseKind) -> Option<&mut i32> {{\n    match response {{");
    for api in &protocol.apis {
        match api.response.root().fields.iter().any(|field| field.name == "throttle_time_ms") {
            true => {
                line!(out, "        ResponseKind::{}(body) => Some(&mut body.throttle_time_ms),", api.name)
            }
            false => line!(out, "        ResponseKind::{}(_) => None,", api.name),
        }
    }
    out + "    }\n}\n"
}

/// The path of a struct's Rust type, relative to `wire::messages`.
fn type_path(message: &Message, item: &Item) -> String {
    format!("{}::{}", snake_case(&message.root().name), item.name)
}

/// The message and the structs in it, directly or indirectly. Follows only the fields that pass `filter`.
fn structs(message: &Message, filter: impl Fn(&Field) -> bool) -> Vec<&Item> {
    let mut found = Vec::new();
    let mut stack = vec![message.root()];
    while let Some(item) = stack.pop() {
        if !found.contains(&item) {
            found.push(item);
            let fields = item.fields.iter().rev().filter(|field| filter(field));
            stack.extend(fields.filter_map(|field| message.struct_of(field)));
        }
    }
    found
}

fn snake_case(name: &str) -> String {
    let mut out = String::new();
    for character in name.chars() {
        if character.is_ascii_uppercase() && !out.is_empty() {
            out.push('_');
        }
        out.push(character.to_ascii_lowercase());
    }
    out
}
