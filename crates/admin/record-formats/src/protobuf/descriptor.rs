//! Turns the syntax tree of a `.proto` file into the unlinked descriptor that decoding and encoding need.
//!
//! Invariant: nested messages are in the order that `protoc` gives them, because a record names its message by index.

use std::collections::BTreeSet;

use prost_reflect::prost_types::descriptor_proto::ExtensionRange;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, EnumValueDescriptorProto, FieldDescriptorProto,
    FileDescriptorProto, OneofDescriptorProto,
};
use schemas::protobuf::ast;

use super::file::{Features, SchemaFile, map_entry_options};
use crate::{FormatResult, check_name};

pub fn convert(file: &ast::File) -> FormatResult<SchemaFile> {
    let mut generated = BTreeSet::new();
    let body = message(&file.body, "", &mut generated)?;
    let public = (0..).zip(&file.imports).filter(|(_, (_, modifier))| *modifier == "public");
    let proto = FileDescriptorProto {
        syntax: (file.syntax == ast::Syntax::Proto3).then(|| "proto3".to_owned()),
        package: (!file.package.is_empty()).then(|| file.package.clone()),
        dependency: file.imports.iter().map(|(path, _)| path.clone()).collect(),
        public_dependency: public.map(|(index, _)| index).collect(),
        message_type: body.nested_type,
        enum_type: body.enum_type,
        extension: body.extension,
        ..FileDescriptorProto::default()
    };
    Ok(SchemaFile { proto, features: features(&file.body.options), generated })
}

/// Converts a message, or the top level of a file. `path` is its name without the package.
fn message(
    parsed: &ast::Message,
    path: &str,
    generated: &mut BTreeSet<String>,
) -> FormatResult<DescriptorProto> {
    let fields = parsed.all_fields().map(|(it, oneof)| FieldDescriptorProto {
        oneof_index: oneof.map(|index| index as i32),
        ..field(it)
    });
    let extensions = parsed.extends.iter().flat_map(|extend| {
        let extendee = &extend.extendee.written;
        extend.fields.iter().map(|it| FieldDescriptorProto { extendee: Some(extendee.clone()), ..field(it) })
    });
    let ranges = parsed.extension_ranges.iter().map(|range| ExtensionRange {
        start: Some(*range.start()),
        end: Some(range.end().saturating_add(1)),
        options: None,
    });
    Ok(DescriptorProto {
        name: Some(parsed.name.clone()),
        field: fields.collect(),
        extension: extensions.collect(),
        nested_type: nested_messages(parsed, path, generated)?,
        enum_type: parsed.enums.iter().map(enumeration).collect(),
        extension_range: ranges.collect(),
        oneof_decl: vec![OneofDescriptorProto::default(); parsed.oneofs.len()],
        // A registry writes maps like this if the client has registered a descriptor.
        options: parsed.is_map_entry().then(map_entry_options),
        ..DescriptorProto::default()
    })
}

/// Returns the messages in `parent`, including those of its maps and groups, whose names are added to `generated`.
fn nested_messages(
    parent: &ast::Message,
    path: &str,
    generated: &mut BTreeSet<String>,
) -> FormatResult<Vec<DescriptorProto>> {
    let path_of = |name: &str| {
        let path = if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") };
        check_name(&path).map(|()| path)
    };
    let mut nested = Vec::new();
    for field in parent.declared_fields() {
        if let Some(entry) = field.entry() {
            let entry = ast::Message { name: entry_name(field), ..entry };
            let path = path_of(&entry.name)?;
            nested.push((field.messages_before, message(&entry, &path, generated)?));
            generated.insert(path);
        } else if field.is_group {
            generated.insert(path_of(&field.field_type.written)?);
        }
    }
    for (position, declared) in parent.messages.iter().enumerate() {
        nested.push((position, message(declared, &path_of(&declared.name)?, generated)?));
    }
    // The sort is stable, so an entry stays before the message that follows its field.
    nested.sort_by_key(|(position, _)| *position);
    Ok(nested.into_iter().map(|(_, message)| message).collect())
}

fn field(parsed: &ast::Field) -> FieldDescriptorProto {
    let is_map = parsed.map_key.is_some();
    let type_name = if is_map { entry_name(parsed) } else { parsed.field_type.written.clone() };
    let (kind, type_name) = match ast::SCALARS.iter().find(|(name, _)| *name == type_name) {
        _ if parsed.is_group => (Some(Type::Group.into()), Some(type_name)),
        Some((_, number)) => (Some(*number), None),
        None => (None, Some(type_name)),
    };
    let label =
        if is_map || parsed.label == ast::Label::Repeated { Label::Repeated } else { Label::Optional };
    let mut field = FieldDescriptorProto {
        name: Some(parsed.name.clone()),
        number: Some(parsed.number),
        label: Some(label.into()),
        r#type: kind,
        type_name,
        proto3_optional: matches!(parsed.label, ast::Label::Optional | ast::Label::Required).then_some(true),
        ..FieldDescriptorProto::default()
    };
    features(&parsed.options).apply(&mut field);
    field
}

/// Returns a name for the entry of a map that no declared type can have.
fn entry_name(map: &ast::Field) -> String {
    format!("{}#entry", map.name)
}

fn enumeration(parsed: &ast::Enum) -> EnumDescriptorProto {
    let values = parsed.values.iter().map(|value| EnumValueDescriptorProto {
        name: Some(value.name.clone()),
        number: Some(value.number),
        options: None,
    });
    EnumDescriptorProto {
        name: Some(parsed.name.clone()),
        value: values.collect(),
        ..EnumDescriptorProto::default()
    }
}

fn features(options: &ast::Members) -> Features {
    let mut features = Features::default();
    for name in ["field_presence", "message_encoding"] {
        features.set(name, ast::feature(options, name).unwrap_or_default());
    }
    features
}
