//! The syntax tree of a `.proto` file, without its comments.

use std::ops::RangeInclusive;

pub const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;
/// The scalar types, each with its number in `FieldDescriptorProto.Type`.
pub const SCALARS: [(&str, i32); 15] = [
    ("double", 1),
    ("float", 2),
    ("int64", 3),
    ("uint64", 4),
    ("int32", 5),
    ("fixed64", 6),
    ("fixed32", 7),
    ("bool", 8),
    ("string", 9),
    ("bytes", 12),
    ("uint32", 13),
    ("sfixed32", 15),
    ("sfixed64", 16),
    ("sint32", 17),
    ("sint64", 18),
];

/// Named values: options, or the fields of a message value. An extension's name is `(a.b)` in options, and
/// `[a.b]` in a value.
pub type Members = Vec<(String, Value)>;

#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// A number or an identifier.
    Word(String),
    Bytes(Vec<u8>),
    Message(Members),
    List(Vec<Value>),
}

#[derive(Clone, Debug, Default)]
pub struct File {
    pub syntax: Syntax,
    pub package: String,
    /// Each path, with `public`, `weak` or nothing.
    pub imports: Vec<(String, &'static str)>,
    /// The options and definitions at the top level.
    pub body: Message,
    pub services: Vec<Service>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Syntax {
    #[default]
    Proto2,
    Proto3,
    /// With its year.
    Edition(i32),
}

#[derive(Clone, Debug, Default)]
pub struct Message {
    pub name: String,
    pub options: Members,
    /// Those outside of oneofs.
    pub fields: Vec<Field>,
    pub oneofs: Vec<Oneof>,
    /// Includes the bodies of groups.
    pub messages: Vec<Message>,
    pub enums: Vec<Enum>,
    pub extends: Vec<Extend>,
    pub extension_ranges: Vec<RangeInclusive<i32>>,
    pub reserved: Reserved,
}

#[derive(Clone, Debug, Default)]
pub struct Field {
    pub label: Label,
    /// In a map, the type of the values.
    pub field_type: TypeName,
    pub map_key: Option<TypeName>,
    pub is_group: bool,
    pub name: String,
    pub number: i32,
    /// Includes `default` and `json_name`.
    pub options: Members,
    /// The number of nested messages that precede it in the parsed text. `protoc` puts the entry of a map after those.
    pub messages_before: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Label {
    #[default]
    None,
    Optional,
    Required,
    Repeated,
}

#[derive(Clone, Debug, Default)]
pub struct TypeName {
    pub written: String,
    /// Set by `link`.
    pub target: Target,
}

/// The meaning of a type name. Messages and enums have their full name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Target {
    #[default]
    Undefined,
    Scalar(&'static str),
    Message(String),
    Enum(String),
}

#[derive(Clone, Debug, Default)]
pub struct Oneof {
    pub name: String,
    pub options: Members,
    pub fields: Vec<Field>,
}

#[derive(Clone, Debug)]
pub struct Extend {
    pub extendee: TypeName,
    pub fields: Vec<Field>,
}

#[derive(Clone, Debug, Default)]
pub struct Reserved {
    pub ranges: Vec<RangeInclusive<i32>>,
    pub names: Vec<String>,
}

#[derive(Clone, Debug, Default)]
pub struct Enum {
    pub name: String,
    pub options: Members,
    pub values: Vec<EnumValue>,
    pub reserved: Reserved,
}

#[derive(Clone, Debug)]
pub struct EnumValue {
    pub name: String,
    pub number: i32,
    pub options: Members,
}

#[derive(Clone, Debug, Default)]
pub struct Service {
    pub name: String,
    pub options: Members,
    pub methods: Vec<Method>,
}

#[derive(Clone, Debug)]
pub struct Method {
    pub name: String,
    /// The request and the response, each with whether it is a stream.
    pub messages: [(TypeName, bool); 2],
    pub options: Members,
}

impl Message {
    /// Returns the fields, each with the index of its oneof.
    pub fn all_fields(&self) -> impl Iterator<Item = (&Field, Option<usize>)> {
        let oneofs = self.oneofs.iter().enumerate();
        let in_oneofs =
            oneofs.flat_map(|(index, oneof)| oneof.fields.iter().map(move |field| (field, Some(index))));
        self.fields.iter().map(|field| (field, None)).chain(in_oneofs)
    }

    /// Returns the fields that this message declares, including those that extend other messages.
    pub fn declared_fields(&self) -> impl Iterator<Item = &Field> {
        self.all_fields().map(|(field, _)| field).chain(self.extends.iter().flat_map(|extend| &extend.fields))
    }

    pub fn declared_fields_mut(&mut self) -> impl Iterator<Item = &mut Field> {
        let in_oneofs = self.oneofs.iter_mut().flat_map(|oneof| &mut oneof.fields);
        self.fields
            .iter_mut()
            .chain(in_oneofs)
            .chain(self.extends.iter_mut().flat_map(|extend| &mut extend.fields))
    }

    pub fn is_map_entry(&self) -> bool {
        member(&self.options, "map_entry").and_then(Value::as_word) == Some("true")
    }
}

impl Field {
    /// Returns the name in the JSON mapping, unless the option `json_name` sets another.
    pub fn default_json_name(&self) -> String {
        camel_case(&self.name)
    }

    /// Returns the name of the message that holds a key and a value, if this field is a map.
    pub fn entry_name(&self) -> String {
        camel_case(&format!("_{}", self.name)) + "Entry"
    }

    /// Returns the message that a map stands for.
    pub fn entry(&self) -> Option<Message> {
        let field = |name: &str, number, field_type: &TypeName| {
            let (name, field_type) = (name.to_owned(), field_type.clone());
            Self { label: Label::None, field_type, name, number, ..Self::default() }
        };
        let fields = vec![field("key", 1, self.map_key.as_ref()?), field("value", 2, &self.field_type)];
        let options = vec![("map_entry".to_owned(), Value::word(true))];
        Some(Message { name: self.entry_name(), options, fields, ..Message::default() })
    }
}

impl Label {
    pub fn keyword(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Optional => "optional",
            Self::Required => "required",
            Self::Repeated => "repeated",
        }
    }
}

impl TypeName {
    pub fn new(written: String) -> Self {
        Self { written, target: Target::Undefined }
    }

    /// Returns the name that has the same meaning in every scope.
    pub fn qualified(&self) -> String {
        match &self.target {
            Target::Message(name) | Target::Enum(name) => format!(".{name}"),
            Target::Scalar(_) | Target::Undefined => self.written.clone(),
        }
    }
}

impl Value {
    pub fn word(word: impl ToString) -> Self {
        Self::Word(word.to_string())
    }

    pub fn text(text: &str) -> Self {
        Self::Bytes(text.as_bytes().to_vec())
    }

    pub fn as_word(&self) -> Option<&str> {
        if let Self::Word(word) = self { Some(word) } else { None }
    }

    /// Returns the items of a list, or any other value itself.
    pub fn items(&self) -> &[Self] {
        if let Self::List(items) = self { items } else { std::slice::from_ref(self) }
    }
}

pub fn member<'a>(members: &'a [(String, Value)], name: &str) -> Option<&'a Value> {
    members.iter().find(|(key, _)| key == name).map(|(_, value)| value)
}

/// Returns the value of a feature of editions, which can be written in two ways.
pub fn feature<'a>(options: &'a [(String, Value)], name: &str) -> Option<&'a str> {
    options.iter().find_map(|(key, value)| match value {
        Value::Message(features) if key == "features" => member(features, name)?.as_word(),
        _ => value.as_word().filter(|_| key.strip_prefix("features.") == Some(name)),
    })
}

fn camel_case(name: &str) -> String {
    let mut parts = name.split('_');
    let mut camel = parts.next().unwrap_or_default().to_owned();
    for mut letters in parts.map(str::chars) {
        camel.extend(letters.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(letters));
    }
    camel
}
