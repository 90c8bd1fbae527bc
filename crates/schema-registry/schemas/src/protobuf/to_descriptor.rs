//! Turns a linked file into a binary `FileDescriptorProto`. Options that no known file defines are omitted.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use super::ast::{
    Enum, Field, File, Label, Members, Message, Reserved, SCALARS, Service, Syntax, Target, Value, member,
};
use super::codec::Codec;
use super::literals::escape;
use super::options;
use super::symbols::Symbols;
use crate::names::join;

/// The file name that Confluent's registry and deserializers use for the schema itself.
const FILE_NAME: &str = "default";

struct Converter<'a> {
    codec: Codec<'a>,
    syntax: &'a Syntax,
}

/// A message of `descriptor.proto`, with the fields added so far.
#[derive(Default)]
struct Descriptor(Vec<(&'static str, Value)>);

pub fn encode(file: &File, symbols: &Symbols) -> Vec<u8> {
    let this = Converter { codec: Codec::new(symbols), syntax: &file.syntax };
    let imports = |modifier| {
        file.imports.iter().enumerate().filter(move |it| it.1.1 == modifier).map(|it| Value::word(it.0))
    };
    let (syntax, edition) = match file.syntax {
        Syntax::Proto2 => (None, None),
        Syntax::Proto3 => (Some("proto3"), None),
        // `EDITION_2023` has the number 1000.
        Syntax::Edition(year) => (Some("editions"), Some(1000 + year - 2023)),
    };
    let descriptor = Descriptor::named(FILE_NAME)
        .with("package", (!file.package.is_empty()).then(|| Value::text(&file.package)))
        .with("dependency", file.imports.iter().map(|(path, _)| Value::text(path)))
        .with("message_type", file.body.messages.iter().map(|it| this.message(it, &file.package)))
        .with("enum_type", file.body.enums.iter().map(|it| this.enumeration(it)))
        .with("service", file.services.iter().map(|it| this.service(it)))
        .with("extension", this.extensions(&file.body, &file.package))
        .with("options", this.options(&file.body.options, "File"))
        .with("public_dependency", imports("public"))
        .with("weak_dependency", imports("weak"))
        .with("syntax", syntax.map(Value::text))
        .with("edition", edition.map(Value::word));
    let mut bytes = Vec::new();
    for (name, value) in &descriptor.0 {
        let encoded = this.codec.encode("google.protobuf.FileDescriptorProto", name, value, &mut bytes);
        encoded.expect("the values have the types of descriptor.proto");
    }
    bytes
}

impl Converter<'_> {
    fn message(&self, message: &Message, scope: &str) -> Value {
        let scope = join(scope, &message.name);
        let oneofs = message
            .oneofs
            .iter()
            .map(|it| Descriptor::named(&it.name).with("options", self.options(&it.options, "Oneof")));
        let mut oneofs: Vec<Value> = oneofs.map(Descriptor::into_value).collect();
        let names = message
            .all_fields()
            .map(|(field, _)| &field.name)
            .chain(message.oneofs.iter().map(|oneof| &oneof.name));
        let mut names: BTreeSet<String> = names.cloned().collect();
        let mut fields = Vec::new();
        for (field, mut oneof) in message.all_fields() {
            if oneof.is_none() && self.is_proto3_optional(field) {
                oneof = Some(oneofs.len());
                oneofs.push(Descriptor::named(&synthetic_oneof_name(&field.name, &mut names)).into_value());
            }
            fields.push(self.field(field, &scope).with("oneof_index", oneof.map(Value::word)).into_value());
        }
        // The entries of maps come last, so that the other messages have the same index as in the text.
        let entries: Vec<Message> = message.declared_fields().filter_map(Field::entry).collect();
        Descriptor::named(&message.name)
            .with("field", fields)
            .with("nested_type", message.messages.iter().chain(&entries).map(|it| self.message(it, &scope)))
            .with("enum_type", message.enums.iter().map(|it| self.enumeration(it)))
            .with("extension_range", message.extension_ranges.iter().map(|it| range(it, 1)))
            .with("extension", self.extensions(message, &scope))
            .with("options", self.options(&message.options, "Message"))
            .with("oneof_decl", oneofs)
            .with_reserved(&message.reserved, 1)
            .into_value()
    }

    fn extensions(&self, body: &Message, scope: &str) -> Vec<Value> {
        let fields =
            body.extends.iter().flat_map(|extend| extend.fields.iter().map(move |field| (extend, field)));
        let fields = fields.map(|(extend, field)| {
            self.field(field, scope).with("extendee", [Value::text(&extend.extendee.qualified())])
        });
        fields.map(Descriptor::into_value).collect()
    }

    fn field(&self, field: &Field, scope: &str) -> Descriptor {
        let label = match field.label {
            _ if field.map_key.is_some() => "LABEL_REPEATED",
            Label::Repeated => "LABEL_REPEATED",
            Label::Required => "LABEL_REQUIRED",
            Label::Optional | Label::None => "LABEL_OPTIONAL",
        };
        let name = Some(field.field_type.qualified());
        let (kind, type_name) = match field.field_type.target {
            _ if field.map_key.is_some() => {
                (Some(Value::word("TYPE_MESSAGE")), Some(format!(".{}", join(scope, &field.entry_name()))))
            }
            Target::Scalar(scalar) => {
                (SCALARS.iter().find(|it| it.0 == scalar).map(|it| Value::word(it.1)), None)
            }
            Target::Message(_) => {
                (Some(Value::word(if field.is_group { "TYPE_GROUP" } else { "TYPE_MESSAGE" })), name)
            }
            Target::Enum(_) => (Some(Value::word("TYPE_ENUM")), name),
            Target::Undefined => (None, name),
        };
        let default =
            member(&field.options, "default").and_then(|default| match (default, &field.field_type.target) {
                (Value::Bytes(bytes), Target::Scalar("bytes")) => Some(Value::text(&escape(bytes))),
                (Value::Bytes(_), _) => Some(default.clone()),
                _ => default.as_word().map(Value::text),
            });
        Descriptor::named(&field.name)
            .with("number", [Value::word(field.number)])
            .with("label", [Value::word(label)])
            .with("type", kind)
            .with("type_name", type_name.as_deref().map(Value::text))
            .with("default_value", default)
            .with("options", self.options(&field.options, "Field"))
            .with(
                "json_name",
                member(&field.options, "json_name").filter(|it| matches!(it, Value::Bytes(_))).cloned(),
            )
            .with("proto3_optional", self.is_proto3_optional(field).then(|| Value::word(true)))
    }

    fn enumeration(&self, declared: &Enum) -> Value {
        let values = declared.values.iter().map(|value| {
            let descriptor = Descriptor::named(&value.name).with("number", [Value::word(value.number)]);
            descriptor.with("options", self.options(&value.options, "EnumValue")).into_value()
        });
        let descriptor = Descriptor::named(&declared.name).with("value", values);
        descriptor
            .with("options", self.options(&declared.options, "Enum"))
            .with_reserved(&declared.reserved, 0)
            .into_value()
    }

    fn service(&self, service: &Service) -> Value {
        let methods = service.methods.iter().map(|method| {
            let [(request, is_request_stream), (response, is_response_stream)] = &method.messages;
            Descriptor::named(&method.name)
                .with("input_type", [Value::text(&request.qualified())])
                .with("output_type", [Value::text(&response.qualified())])
                .with("options", self.options(&method.options, "Method"))
                .with("client_streaming", is_request_stream.then(|| Value::word(true)))
                .with("server_streaming", is_response_stream.then(|| Value::word(true)))
                .into_value()
        });
        let descriptor = Descriptor::named(&service.name).with("method", methods);
        descriptor.with("options", self.options(&service.options, "Service")).into_value()
    }

    fn options(&self, options: &Members, element: &str) -> Option<Value> {
        let mut fields: Members =
            options.iter().map(|(name, value)| options::to_field(name, value)).collect();
        fields.retain(|(name, value)| {
            self.codec.encode(&options::message_name(element), name, value, &mut Vec::new()).is_some()
        });
        (!fields.is_empty()).then_some(Value::Message(fields))
    }

    fn is_proto3_optional(&self, field: &Field) -> bool {
        *self.syntax == Syntax::Proto3 && field.label == Label::Optional
    }
}

/// Returns the name that `protoc` gives the oneof of an optional field, or one with a number if that is in use.
fn synthetic_oneof_name(field: &str, names: &mut BTreeSet<String>) -> String {
    let usual = format!("{}{field}", if field.starts_with('_') { "X" } else { "_" });
    let numbered = (names.len()..).map(|number| format!("{usual}_{number}"));
    let name = [usual.clone()]
        .into_iter()
        .chain(numbered)
        .find(|name| !names.contains(name))
        .expect("the numbers never end");
    names.insert(name.clone());
    name
}

/// `end_offset` is 1 for field numbers, whose ranges exclude their end.
fn range(range: &RangeInclusive<i32>, end_offset: i32) -> Value {
    let end = range.end().saturating_add(end_offset);
    Descriptor::default()
        .with("start", [Value::word(range.start())])
        .with("end", [Value::word(end)])
        .into_value()
}

impl Descriptor {
    fn named(name: &str) -> Self {
        Self::default().with("name", [Value::text(name)])
    }

    fn with(mut self, field: &'static str, values: impl IntoIterator<Item = Value>) -> Self {
        self.0.extend(values.into_iter().map(|value| (field, value)));
        self
    }

    fn with_reserved(self, reserved: &Reserved, end_offset: i32) -> Self {
        self.with("reserved_range", reserved.ranges.iter().map(|it| range(it, end_offset)))
            .with("reserved_name", reserved.names.iter().map(|name| Value::text(name)))
    }

    fn into_value(self) -> Value {
        Value::Message(self.0.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
    }
}
