//! The messages, enums and extensions of linked files, by full name.
//!
//! Here a map is a repeated field of its entry message, as in a descriptor.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::ast::{Label, Target};

#[derive(Debug, Default)]
pub struct Symbols {
    pub files: BTreeMap<String, FileSymbols>,
    pub types: BTreeMap<String, Symbol>,
    /// Each extension's field, and the message that it extends.
    pub extensions: BTreeMap<String, (LinkedField, String)>,
    /// The names of the extensions, by extended message and number.
    pub extension_names: BTreeMap<(String, i32), String>,
    /// The symbols that apply where these have none.
    built_in: Option<&'static Symbols>,
}

#[derive(Debug, Default)]
pub struct FileSymbols {
    pub package: String,
    pub public_imports: Vec<String>,
    /// The full names, each before those of its nested messages, without map entries.
    pub messages: Vec<String>,
}

#[derive(Debug)]
pub struct Symbol {
    /// The import paths of the files that define it.
    pub paths: Vec<Arc<str>>,
    pub definition: Definition,
}

#[derive(Debug)]
pub enum Definition {
    Message(MessageType),
    Enum(EnumType),
}

#[derive(Debug, Default)]
pub struct MessageType {
    pub name_in_package: String,
    pub is_map_entry: bool,
    pub fields: BTreeMap<i32, LinkedField>,
    pub numbers: BTreeMap<String, i32>,
    pub oneofs: Vec<String>,
}

#[derive(Debug, Default)]
pub struct EnumType {
    pub numbers: BTreeMap<String, i32>,
    /// The first name of each number.
    pub names: BTreeMap<i32, String>,
}

#[derive(Debug)]
pub struct LinkedField {
    /// An extension's name is its full name in brackets.
    pub name: String,
    pub number: i32,
    pub label: Label,
    pub target: Target,
    /// The type as written.
    pub type_name: String,
    /// Whether the message is delimited by tags instead of a length.
    pub is_group: bool,
    pub oneof: Option<usize>,
}

impl Symbols {
    pub fn over(built_in: &'static Self) -> Self {
        Self { built_in: Some(built_in), ..Self::default() }
    }

    pub fn has_extensions(&self) -> bool {
        !self.extensions.is_empty()
    }

    /// Returns these symbols, and then the built-in ones.
    pub fn layers(&self) -> impl DoubleEndedIterator<Item = &Self> {
        [self].into_iter().chain(self.built_in)
    }

    pub fn file(&self, path: &str) -> Option<&FileSymbols> {
        self.layers().find_map(|layer| layer.files.get(path))
    }

    /// Returns the file whose messages records address. Serializers use the imported file if `path` only re-exports it.
    pub fn record_file(&self, path: &str) -> &FileSymbols {
        let file = self.file(path).expect("the file is linked");
        match (&file.messages[..], &file.public_imports[..]) {
            ([], [import]) => self.file(import).unwrap_or(file),
            _ => file,
        }
    }

    pub fn message(&self, name: &str) -> Option<&MessageType> {
        self.layers().find_map(|layer| layer.types.get(name)?.definition.as_message())
    }
}

impl Definition {
    pub fn as_message(&self) -> Option<&MessageType> {
        if let Self::Message(message) = self { Some(message) } else { None }
    }
}

impl MessageType {
    pub fn set_fields(&mut self, fields: impl IntoIterator<Item = LinkedField>) {
        self.fields = fields.into_iter().map(|field| (field.number, field)).collect();
        self.numbers = self.fields.values().map(|field| (field.name.clone(), field.number)).collect();
    }
}

impl EnumType {
    pub fn new(values: impl IntoIterator<Item = (String, i32)>) -> Self {
        let mut this = Self::default();
        for (name, number) in values {
            this.names.entry(number).or_insert_with(|| name.clone());
            this.numbers.insert(name, number);
        }
        this
    }
}
