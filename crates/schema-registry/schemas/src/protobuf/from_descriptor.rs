//! Turns a binary `FileDescriptorProto` into a syntax tree. Options that no known file defines are dropped.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use super::ast::{
    Enum, EnumValue, Extend, Field, File, Label, Members, Message, Method, Oneof, Reserved, SCALARS, Service,
    Syntax, TypeName, Value, member,
};
use super::codec::Codec;
use super::literals::unescape;
use super::options;
use super::symbols::Symbols;
use crate::error::{Result, malformed};

/// A decoded message of `descriptor.proto`. An absent field has its default.
#[derive(Clone, Copy)]
struct Descriptor<'a>(&'a Members);

pub fn decode(bytes: &[u8], symbols: &Symbols) -> Result<File> {
    let members = Codec::new(symbols).decode("google.protobuf.FileDescriptorProto", bytes, 0)?;
    let file = Descriptor(&members);
    let syntax = match (&*file.text("syntax"), file.word("edition")) {
        ("" | "proto2", _) => Syntax::Proto2,
        ("proto3", _) => Syntax::Proto3,
        ("editions", "EDITION_2023") => Syntax::Edition(2023),
        ("editions", "EDITION_2024" | "1001") => Syntax::Edition(2024),
        (syntax, edition) => {
            return malformed(format_args!(
                "the FileDescriptorProto has the unknown syntax '{syntax}' {edition}"
            ));
        }
    };
    let indexes = |name| {
        file.values(name).iter().filter_map(|it| it.as_word()?.parse().ok()).collect::<BTreeSet<usize>>()
    };
    let modifiers = [("public", indexes("public_dependency")), ("weak", indexes("weak_dependency"))];
    let modifier =
        |index| modifiers.iter().find(|(_, indexes)| indexes.contains(&index)).map_or("", |it| it.0);
    let imports =
        file.values("dependency").iter().enumerate().map(|(index, path)| (text(path), modifier(index)));
    Ok(File {
        package: file.text("package"),
        imports: imports.collect(),
        body: message(file, "message_type", &syntax),
        services: file.children("service").map(service).collect(),
        syntax,
    })
}

/// Converts a message, or the top level of a file. `nested` is the field that has its messages.
fn message(descriptor: Descriptor, nested: &str, syntax: &Syntax) -> Message {
    let (mut fields, mut members) = (Vec::new(), BTreeMap::<usize, Vec<Field>>::new());
    for child in descriptor.children("field") {
        // An optional field of proto3 has a oneof of its own, which the text does not show.
        match child.word("oneof_index").parse().ok().filter(|_| child.word("proto3_optional") != "true") {
            Some(index) => {
                members.entry(index).or_default().push(Field { label: Label::None, ..field(child, syntax) })
            }
            None => fields.push(field(child, syntax)),
        }
    }
    let oneofs = descriptor.children("oneof_decl").enumerate().filter_map(|(index, oneof)| {
        Some(Oneof { fields: members.remove(&index)?, name: oneof.text("name"), options: oneof.options() })
    });
    let oneofs = oneofs.collect();
    fields.extend(members.into_values().flatten());
    let extend = |child: Descriptor| Extend {
        extendee: TypeName::new(child.text("extendee")),
        fields: vec![field(child, syntax)],
    };
    Message {
        name: descriptor.text("name"),
        options: descriptor.options(),
        fields,
        oneofs,
        messages: descriptor.children(nested).map(|child| message(child, "nested_type", syntax)).collect(),
        enums: descriptor.children("enum_type").map(enumeration).collect(),
        extends: descriptor.children("extension").map(extend).collect(),
        extension_ranges: descriptor.ranges("extension_range", 1),
        reserved: descriptor.reserved(1),
    }
}

fn field(descriptor: Descriptor, syntax: &Syntax) -> Field {
    let kind = descriptor.word("type").trim_start_matches("TYPE_").to_ascii_lowercase();
    let label = match descriptor.word("label") {
        "LABEL_REPEATED" => Label::Repeated,
        "LABEL_REQUIRED" => Label::Required,
        _ if *syntax == Syntax::Proto2 || descriptor.word("proto3_optional") == "true" => Label::Optional,
        _ => Label::None,
    };
    let mut options = descriptor.options();
    options.extend(member(descriptor.0, "json_name").map(|name| ("json_name".to_owned(), name.clone())));
    if let Some(default) = member(descriptor.0, "default_value") {
        let value = match &*kind {
            "string" => default.clone(),
            "bytes" => unescape(&text(default)).map_or_else(|| default.clone(), Value::Bytes),
            _ => Value::Word(text(default)),
        };
        options.push(("default".to_owned(), value));
    }
    let is_scalar = SCALARS.iter().any(|(scalar, _)| *scalar == kind);
    Field {
        label,
        is_group: kind == "group" && *syntax == Syntax::Proto2,
        field_type: TypeName::new(if is_scalar { kind } else { descriptor.text("type_name") }),
        map_key: None,
        name: descriptor.text("name"),
        number: descriptor.number("number"),
        options,
        messages_before: 0,
    }
}

fn enumeration(descriptor: Descriptor) -> Enum {
    let value = |it: Descriptor| EnumValue {
        name: it.text("name"),
        number: it.number("number"),
        options: it.options(),
    };
    let values = descriptor.children("value").map(value).collect();
    Enum {
        name: descriptor.text("name"),
        options: descriptor.options(),
        values,
        reserved: descriptor.reserved(0),
    }
}

fn service(descriptor: Descriptor) -> Service {
    let methods = descriptor.children("method").map(|method| {
        let messages = [("input_type", "client_streaming"), ("output_type", "server_streaming")];
        let messages =
            messages.map(|(name, stream)| (TypeName::new(method.text(name)), method.word(stream) == "true"));
        Method { name: method.text("name"), messages, options: method.options() }
    });
    Service { name: descriptor.text("name"), options: descriptor.options(), methods: methods.collect() }
}

fn text(value: &Value) -> String {
    if let Value::Bytes(bytes) = value { String::from_utf8_lossy(bytes).into_owned() } else { String::new() }
}

impl<'a> Descriptor<'a> {
    fn values(self, name: &str) -> &'a [Value] {
        member(self.0, name).map_or(&[], Value::items)
    }

    fn children(self, name: &str) -> impl Iterator<Item = Self> + use<'a> {
        self.values(name)
            .iter()
            .filter_map(|it| if let Value::Message(members) = it { Some(Self(members)) } else { None })
    }

    fn text(self, name: &str) -> String {
        member(self.0, name).map(text).unwrap_or_default()
    }

    fn word(self, name: &str) -> &'a str {
        member(self.0, name).and_then(Value::as_word).unwrap_or_default()
    }

    fn number(self, name: &str) -> i32 {
        self.word(name).parse().unwrap_or_default()
    }

    fn options(self) -> Members {
        self.children("options").next().map(|fields| options::from_fields(fields.0)).unwrap_or_default()
    }

    /// `end_offset` is 1 for field numbers, whose ranges exclude their end.
    fn ranges(self, name: &str, end_offset: i32) -> Vec<RangeInclusive<i32>> {
        self.children(name)
            .map(|range| range.number("start")..=range.number("end").saturating_sub(end_offset))
            .collect()
    }

    fn reserved(self, end_offset: i32) -> Reserved {
        Reserved {
            ranges: self.ranges("reserved_range", end_offset),
            names: self.values("reserved_name").iter().map(text).collect(),
        }
    }
}
