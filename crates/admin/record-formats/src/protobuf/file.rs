//! Reads the files of a Protobuf schema, and links them into a descriptor pool.
//!
//! The pool knows no editions, and enforces rules of `protoc` that registries do not. So every file is reduced to what
//! decoding needs, in proto2 syntax. In the pool, `proto3_optional` marks the fields with explicit presence, a delimited
//! message is a group, and the name of an enum value starts with that of its enum.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, MessageOptions,
};
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, ReflectMessage, Value};

use crate::{FormatError, FormatResult, check_name};

/// One file, before it is linked.
pub struct SchemaFile {
    pub proto: FileDescriptorProto,
    /// The defaults for its fields.
    pub features: Features,
    /// The messages that its text does not declare, which are map entries and groups, by name without the package.
    pub generated: BTreeSet<String>,
}

/// The features of editions that affect decoding.
#[derive(Clone, Copy, Default)]
pub struct Features {
    has_presence: Option<bool>,
    is_delimited: Option<bool>,
}

impl SchemaFile {
    pub fn new(proto: FileDescriptorProto) -> Self {
        Self { proto, features: Features::default(), generated: BTreeSet::new() }
    }

    /// Some clients register a file descriptor in base64, and some registries return it unchanged.
    pub fn from_descriptor(source: &str) -> Option<Self> {
        let bytes = STANDARD.decode(source).ok()?;
        let mut file = Self::new(FileDescriptorProto::decode(&bytes[..]).ok()?);
        // The generated type lacks the fields of editions.
        let dynamic = DynamicMessage::decode(file.proto.descriptor(), &bytes[..]).ok()?;
        file.features = Features::of(&dynamic);
        copy_features(&dynamic, "message_type", &mut file.proto.message_type);
        Some(file)
    }

    pub fn public_imports(&self) -> Vec<String> {
        let name = |index: &i32| self.proto.dependency.get(usize::try_from(*index).ok()?).cloned();
        self.proto.public_dependency.iter().filter_map(name).collect()
    }
}

impl Features {
    /// Ignores other features.
    pub fn set(&mut self, name: &str, value: &str) {
        match (name, value) {
            ("field_presence", "IMPLICIT") => self.has_presence = Some(false),
            ("field_presence", "EXPLICIT" | "LEGACY_REQUIRED") => self.has_presence = Some(true),
            ("message_encoding", "DELIMITED") => self.is_delimited = Some(true),
            ("message_encoding", "LENGTH_PREFIXED") => self.is_delimited = Some(false),
            _ => {}
        }
    }

    /// Sets what the field leaves open.
    pub fn apply(self, field: &mut FieldDescriptorProto) {
        field.proto3_optional = field.proto3_optional.or(self.has_presence);
        let encoding = self.is_delimited.map(|it| if it { Type::Group } else { Type::Message });
        field.r#type = field.r#type.or(encoding.map(i32::from));
    }

    /// Reads the features in the options of a file or field descriptor.
    fn of(descriptor: &DynamicMessage) -> Self {
        let child = |parent: &DynamicMessage, name| parent.get_field_by_name(name)?.as_message().cloned();
        let (set, mut features) =
            (child(descriptor, "options").and_then(|it| child(&it, "features")), Self::default());
        for (field, value) in set.iter().flat_map(DynamicMessage::fields) {
            if let (Kind::Enum(values), Value::EnumNumber(number)) = (field.kind(), value) {
                values.get_value(*number).inspect(|value| features.set(field.name(), value.name()));
            }
        }
        features
    }
}

/// Applies the features of each field to `messages`, which are the `list` of `parent`.
fn copy_features(parent: &DynamicMessage, list: &str, messages: &mut [DescriptorProto]) {
    fn children<'a>(parent: &'a DynamicMessage, name: &str) -> impl Iterator<Item = &'a DynamicMessage> {
        let list = parent.fields().find(|(field, _)| field.name() == name).and_then(|(_, it)| it.as_list());
        list.into_iter().flatten().filter_map(Value::as_message)
    }
    for (dynamic, message) in children(parent, list).zip(messages) {
        for (dynamic, field) in children(dynamic, "field").zip(&mut message.field) {
            // In editions, a descriptor has this type also for a delimited message.
            field.r#type.take_if(|kind| *kind == i32::from(Type::Message));
            Features::of(dynamic).apply(field);
        }
        copy_features(dynamic, "nested_type", &mut message.nested_type);
    }
}

/// Resolves the type names of the files. Imports of other files are ignored.
pub fn link(files: BTreeMap<String, SchemaFile>) -> FormatResult<DescriptorPool> {
    let public: BTreeMap<_, _> =
        files.iter().map(|(name, file)| (name.clone(), file.public_imports())).collect();
    let mut protos = Vec::new();
    for (name, SchemaFile { mut proto, mut features, .. }) in files {
        // The pool does not follow a chain of public imports.
        let mut visible = BTreeSet::new();
        while let Some(import) = proto.dependency.pop() {
            if let Some(exported) = public.get(&import).filter(|_| visible.insert(import)) {
                proto.dependency.extend_from_slice(exported);
            }
        }
        features.has_presence.get_or_insert(proto.syntax() != "proto3");
        let package = proto.package().to_owned();
        check_name(&package)?;
        proto.message_type.iter_mut().try_for_each(|it| reduce_message(it, &package, features))?;
        proto.enum_type.iter_mut().try_for_each(reduce_enum)?;
        reduce_extensions(&mut proto.extension, features);
        protos.push(FileDescriptorProto {
            name: Some(name),
            package: proto.package,
            dependency: visible.into_iter().collect(),
            message_type: proto.message_type,
            enum_type: proto.enum_type,
            extension: proto.extension,
            ..FileDescriptorProto::default()
        });
    }
    let mut pool = DescriptorPool::new();
    pool.add_file_descriptor_protos(protos).map_err(FormatError::new)?;
    Ok(pool)
}

fn reduce_message(message: &mut DescriptorProto, scope: &str, features: Features) -> FormatResult {
    let name = format!("{scope}.{}", message.name());
    check_name(&name)?;
    let is_entry = is_map_entry(message);
    message.options = is_entry.then(map_entry_options);
    (message.reserved_range, message.reserved_name) = (Vec::new(), Vec::new());
    message.extension_range.iter_mut().for_each(|range| range.options = None);
    for (index, oneof) in message.oneof_decl.iter_mut().enumerate() {
        (oneof.name, oneof.options) = (Some(index.to_string()), None);
    }
    let entries: BTreeSet<_> =
        message.nested_type.iter().filter(|it| is_map_entry(it)).map(|it| it.name()).collect();
    for field in &mut message.field {
        // Maps are never delimited.
        let is_map = is_entry || field.type_name().rsplit('.').next().is_some_and(|it| entries.contains(it));
        reduce_field(field, Features { is_delimited: features.is_delimited.filter(|_| !is_map), ..features });
    }
    reduce_extensions(&mut message.extension, features);
    message.enum_type.iter_mut().try_for_each(reduce_enum)?;
    message.nested_type.iter_mut().try_for_each(|nested| reduce_message(nested, &name, features))
}

pub fn map_entry_options() -> MessageOptions {
    MessageOptions { map_entry: Some(true), ..MessageOptions::default() }
}

/// The decoder would panic on a map entry of another shape.
fn is_map_entry(message: &DescriptorProto) -> bool {
    let [key, value] = &message.field[..] else { return false };
    message.options.as_ref().is_some_and(MessageOptions::map_entry)
        && (key.number(), value.number()) == (1, 2)
        && key.type_name().is_empty()
        && !matches!(key.r#type(), Type::Double | Type::Float | Type::Bytes)
        && key.label() != Label::Repeated
        && value.label() != Label::Repeated
}

/// Drops the definitions of custom options.
fn reduce_extensions(extensions: &mut Vec<FieldDescriptorProto>, features: Features) {
    extensions.retain(|it| !it.extendee().trim_start_matches('.').starts_with("google.protobuf."));
    extensions.iter_mut().for_each(|field| reduce_field(field, features));
}

fn reduce_field(field: &mut FieldDescriptorProto, features: Features) {
    features.apply(field);
    // Columns such as `deleted` and `__deleted` would have the same JSON name, which is not shown.
    (field.json_name, field.default_value, field.options) = (Some(field.number().to_string()), None, None);
}

fn reduce_enum(definition: &mut EnumDescriptorProto) -> FormatResult {
    check_name(definition.name())?;
    let (name, mut numbers) = (definition.name().to_owned(), BTreeSet::new());
    (definition.options, definition.reserved_range, definition.reserved_name) =
        (None, Vec::new(), Vec::new());
    // The first of several aliases is the one that is shown.
    definition.value.retain(|value| numbers.insert(value.number()));
    for value in &mut definition.value {
        (value.name, value.options) = (Some(format!("{name}.{}", value.name())), None);
    }
    Ok(())
}
