//! Parses the text of a `.proto` file: proto2, proto3 and editions.
//!
//! `protox` knows no editions, and rejects text that registries accept, such as a package with a hyphen or an option
//! that nothing defines. This parser skips what decoding does not need: services, reserved fields and most options.

use prost_reflect::prost_types::descriptor_proto::ExtensionRange;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, EnumValueDescriptorProto, FieldDescriptorProto,
    FileDescriptorProto, OneofDescriptorProto,
};

use super::file::{Features, SchemaFile, map_entry_options};
use crate::{FormatError, FormatResult, check_name};

/// The deepest nesting of messages, which the parser recurses into.
const DEPTH_MAX: usize = 100;
const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;

pub fn parse(source: &str) -> FormatResult<SchemaFile> {
    let tokens = tokenize(source);
    let mut parser =
        Parser { tokens: &tokens, scope: Vec::new(), file: SchemaFile::new(FileDescriptorProto::default()) };
    let mut top = DescriptorProto::default();
    while !parser.tokens.is_empty() {
        parser.file_statement(&mut top)?;
    }
    let DescriptorProto { nested_type: message_type, enum_type, extension, .. } = top;
    parser.file.proto = FileDescriptorProto { message_type, enum_type, extension, ..parser.file.proto };
    Ok(parser.file)
}

struct Parser<'a> {
    /// The tokens that have not been read yet.
    tokens: &'a [&'a str],
    /// The names of the enclosing messages.
    scope: Vec<String>,
    file: SchemaFile,
}

impl<'a> Parser<'a> {
    fn file_statement(&mut self, top: &mut DescriptorProto) -> FormatResult {
        if self.definition(top)? {
            return Ok(());
        }
        let statement = self.skip_until(";")?;
        let (proto, unquoted) =
            (&mut self.file.proto, |text: &str| text.trim_matches(['"', '\'']).to_owned());
        match statement {
            ["syntax" | "edition", "=", name] => proto.syntax = Some(unquoted(name)),
            ["package", name] => proto.package = Some((*name).to_owned()),
            ["import", "public", path] => {
                proto.public_dependency.push(proto.dependency.len() as i32);
                proto.dependency.push(unquoted(path));
            }
            ["import", .., path] => proto.dependency.push(unquoted(path)),
            ["option", option @ ..] => read_features(option, &mut self.file.features),
            [] => {}
            [other, ..] => return Err(unexpected(other, "a definition")),
        }
        Ok(())
    }

    /// Reads a message, enum, extension or service, if one follows.
    fn definition(&mut self, parent: &mut DescriptorProto) -> FormatResult<bool> {
        let (["export" | "local", keyword @ ("message" | "enum"), name, "{", rest @ ..]
        | [keyword @ ("message" | "enum" | "extend" | "service"), name, "{", rest @ ..]) = self.tokens
        else {
            return Ok(false);
        };
        self.tokens = rest;
        match *keyword {
            "message" => parent.nested_type.push(self.message(name)?),
            "enum" => parent.enum_type.push(self.enumeration(name)?),
            "extend" => {
                for field in self.fields(parent)? {
                    parent
                        .extension
                        .push(FieldDescriptorProto { extendee: Some((*name).to_owned()), ..field });
                }
            }
            _ => _ = self.skip_until("}")?,
        }
        Ok(true)
    }

    /// Reads the body of a message.
    fn message(&mut self, name: &str) -> FormatResult<DescriptorProto> {
        self.scope.push(name.to_owned());
        if self.scope.len() > DEPTH_MAX {
            return Err(FormatError::new(format!("it is nested more than {DEPTH_MAX} levels deep")));
        }
        let mut message = DescriptorProto { name: Some(name.to_owned()), ..DescriptorProto::default() };
        while !self.accept("}") {
            match self.tokens {
                ["oneof", _, "{", rest @ ..] => {
                    self.tokens = rest;
                    let oneof_index = Some(message.oneof_decl.len() as i32);
                    message.oneof_decl.push(OneofDescriptorProto::default());
                    let fields = self.fields(&mut message)?.into_iter();
                    message.field.extend(fields.map(|field| FieldDescriptorProto { oneof_index, ..field }));
                }
                ["option" | "reserved" | "extensions" | ";", ..] => match self.skip_until(";")? {
                    // A registry writes maps like this if the client has registered a descriptor.
                    ["option", "map_entry", "=", "true"] => message.options = Some(map_entry_options()),
                    ["extensions", ranges @ ..] => message.extension_range.extend(extension_ranges(ranges)?),
                    _ => {}
                },
                _ => {
                    if !self.definition(&mut message)? {
                        let field = self.field(&mut message)?;
                        message.field.push(field);
                    }
                }
            }
        }
        self.scope.pop();
        Ok(message)
    }

    /// Reads the body of a `oneof` or an `extend`.
    fn fields(&mut self, parent: &mut DescriptorProto) -> FormatResult<Vec<FieldDescriptorProto>> {
        let mut fields = Vec::new();
        while !self.accept("}") {
            match self.tokens {
                ["option" | ";", ..] => _ = self.skip_until(";")?,
                _ => fields.push(self.field(parent)?),
            }
        }
        Ok(fields)
    }

    /// Reads a field. The type of a map or group is added to `parent`.
    fn field(&mut self, parent: &mut DescriptorProto) -> FormatResult<FieldDescriptorProto> {
        let mut is_repeated = self.accept("repeated");
        let has_presence = self.accept("optional") || self.accept("required");
        let (kind, name, number, rest) = match self.tokens {
            ["map", "<", key, ",", value, ">", name, "=", number, rest @ ..] => {
                // No declared type can have this name.
                let kind = format!("{name}#entry");
                let field = vec![new_field(key, "key", 1), new_field(value, "value", 2)];
                let (entry_name, options) = (Some(kind.clone()), Some(map_entry_options()));
                self.add_generated(
                    parent,
                    DescriptorProto { name: entry_name, field, options, ..DescriptorProto::default() },
                )?;
                is_repeated = true;
                (kind, name, number, rest)
            }
            [kind, name, "=", number, rest @ ..] => ((*kind).to_owned(), name, number, rest),
            other => return Err(unexpected(other.first().unwrap_or(&""), "a field")),
        };
        self.tokens = rest;
        let mut field = new_field(&kind, name, integer(number)?);
        field.set_label(if is_repeated { Label::Repeated } else { Label::Optional });
        field.proto3_optional = has_presence.then_some(true);
        let mut features = Features::default();
        if self.accept("[") {
            read_features(self.skip_until("]")?, &mut features);
        }
        if kind == "group" && self.accept("{") {
            let group = self.message(name)?;
            self.add_generated(parent, group)?;
            (field.name, field.type_name) = (Some(name.to_lowercase()), Some((*name).to_owned()));
            field.set_type(Type::Group);
        }
        features.apply(&mut field);
        Ok(field)
    }

    fn add_generated(&mut self, parent: &mut DescriptorProto, message: DescriptorProto) -> FormatResult {
        let name = format!("{}.{}", self.scope.join("."), message.name());
        check_name(&name)?;
        self.file.generated.insert(name);
        parent.nested_type.push(message);
        Ok(())
    }

    /// Reads the body of an enum.
    fn enumeration(&mut self, name: &str) -> FormatResult<EnumDescriptorProto> {
        let mut value = Vec::new();
        while !self.accept("}") {
            match self.skip_until(";")? {
                [name, "=", number, ..] => value.push(EnumValueDescriptorProto {
                    name: Some((*name).to_owned()),
                    number: Some(integer(number)?),
                    options: None,
                }),
                ["option" | "reserved", ..] | [] => {}
                [other, ..] => return Err(unexpected(other, "an enum value")),
            }
        }
        Ok(EnumDescriptorProto { name: Some(name.to_owned()), value, ..EnumDescriptorProto::default() })
    }

    fn accept(&mut self, token: &'a str) -> bool {
        self.tokens.strip_prefix(&[token]).map(|rest| self.tokens = rest).is_some()
    }

    /// Returns the tokens before the next `end` that is outside of brackets, and continues after it.
    fn skip_until(&mut self, end: &str) -> FormatResult<&'a [&'a str]> {
        let mut depth = 0_usize;
        for (at, token) in self.tokens.iter().enumerate() {
            match *token {
                token if token == end && depth == 0 => {
                    let skipped = &self.tokens[..at];
                    self.tokens = &self.tokens[at + 1..];
                    return Ok(skipped);
                }
                "{" | "[" => depth += 1,
                "}" | "]" => depth = depth.checked_sub(1).ok_or_else(|| unexpected(token, end))?,
                _ => {}
            }
        }
        Err(unexpected("", end))
    }
}

fn new_field(kind: &str, name: &str, number: i32) -> FieldDescriptorProto {
    let is_lowercase = !kind.contains(char::is_uppercase);
    let scalar = Type::from_str_name(&format!("TYPE_{}", kind.to_ascii_uppercase()))
        .filter(|scalar| is_lowercase && !matches!(scalar, Type::Group | Type::Message | Type::Enum));
    FieldDescriptorProto {
        name: Some(name.to_owned()),
        number: Some(number),
        r#type: scalar.map(i32::from),
        type_name: scalar.is_none().then(|| kind.to_owned()),
        ..FieldDescriptorProto::default()
    }
}

/// Reads both `features.NAME = VALUE` and `features = { NAME: VALUE }`.
fn read_features(options: &[&str], features: &mut Features) {
    for [name, _, value] in options.array_windows() {
        features.set(name.trim_start_matches("features."), value);
    }
}

fn extension_ranges(tokens: &[&str]) -> FormatResult<Vec<ExtensionRange>> {
    let without_options = tokens.split(|token| *token == "[").next().unwrap_or_default();
    let range = |range: &[&str]| {
        let (start, last) = match range {
            [start, "to", "max"] => (integer(start)?, FIELD_NUMBER_MAX),
            [start, "to", last] => (integer(start)?, integer(last)?),
            _ => integer(&range.concat()).map(|number| (number, number))?,
        };
        Ok(ExtensionRange { start: Some(start), end: Some(last.saturating_add(1)), options: None })
    };
    without_options.split(|token| *token == ",").map(range).collect()
}

fn integer(token: &str) -> FormatResult<i32> {
    let lowercase = token.to_ascii_lowercase();
    let radix = match lowercase.trim_start_matches('-').as_bytes() {
        [b'0', b'x', ..] => 16,
        [b'0', ..] => 8,
        _ => 10,
    };
    i32::from_str_radix(&lowercase.replacen("0x", "", 1), radix).map_err(|_| unexpected(token, "a number"))
}

fn unexpected(token: &str, expected: &str) -> FormatError {
    FormatError::new(format!(
        "expected {expected}, but found {}",
        if token.is_empty() { "the end" } else { token }
    ))
}

/// Splits the text into words, strings with their quotes, and single symbols. Comments are dropped.
fn tokenize(source: &str) -> Vec<&str> {
    let is_word = |it: char| it.is_alphanumeric() || matches!(it, '_' | '.' | '-');
    let (mut rest, mut tokens) = (source.trim_start_matches('\u{feff}').trim_start(), Vec::new());
    while let Some(first) = rest.chars().next() {
        let after =
            |start: usize, end: &str| rest[start..].find(end).map_or(rest.len(), |at| start + at + end.len());
        let (length, is_comment) = match first {
            '/' if rest.starts_with("//") => (after(2, "\n"), true),
            '/' if rest.starts_with("/*") => (after(2, "*/"), true),
            '"' | '\'' => (crate::json_text::string_length(rest.as_bytes()), false),
            _ if is_word(first) => (rest.find(|it| !is_word(it)).unwrap_or(rest.len()), false),
            _ => (first.len_utf8(), false),
        };
        if !is_comment {
            tokens.push(&rest[..length]);
        }
        rest = rest[length..].trim_start();
    }
    tokens
}
