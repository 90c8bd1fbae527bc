//! Compiles Protobuf schemas, and finds the message type of a value.
//!
//! A schema file can have several messages, so the payload starts with the path of one: a count and as many
//! indexes, as zigzag varints. A count of zero stands for the first message.

mod descriptor;
mod encode;
mod file;
mod limit;
mod lossless;
mod mapping;
mod standard;

use std::collections::{BTreeMap, BTreeSet};

use prost::bytes::Bytes;
use prost::encoding::{decode_varint, encode_varint};
use prost_reflect::{DescriptorPool, FileDescriptor, MessageDescriptor, ReflectMessage};

pub use self::encode::write_message;
use self::file::SchemaFile;
use crate::{FormatError, FormatResult, Reference, json};

/// The name under which the schema itself is compiled.
const ROOT: &str = "<schema>";

pub struct ProtobufSchema {
    file: FileDescriptor,
    /// See [`SchemaFile::generated`].
    generated: BTreeSet<String>,
}

/// The nested messages that an index counts. Serializers disagree on the entry types of maps.
#[derive(Clone, Copy)]
enum Counted {
    /// Those that the schema declares, as in Confluent's Java deserializer.
    Declared,
    /// Those of the compiled descriptor, as in the serializers for Python, Go and .NET.
    All,
    /// All but map entries, as in the Java serializer with `normalize.schemas`.
    WithoutMapEntries,
}

impl ProtobufSchema {
    pub fn compile(source: &str, references: &[Reference]) -> FormatResult<Self> {
        let root = read_file(source)?;
        // A file that only re-exports another one has the indexes of that one.
        let indexed = match (&root.proto.message_type[..], &root.public_imports()[..]) {
            ([], [import]) => import.clone(),
            _ => ROOT.to_owned(),
        };
        let (mut files, missing) = with_imports(root, references)?;
        let generated = files.get_mut(&indexed).map(|file| std::mem::take(&mut file.generated));
        let pool = file::link(files).map_err(|error| match missing.first() {
            Some(name) => FormatError::new(format!("{error}; the import {name} was not found")),
            None => error,
        })?;
        let found = pool.get_file_by_name(&indexed).zip(generated);
        let (file, generated) = found.ok_or_else(|| FormatError::new(format!("{indexed} was not found")))?;
        Ok(Self { file, generated })
    }

    /// Uses the first way of counting whose message has all fields of the value, or else the first that finds one.
    /// Returns the JSON and the message's full name. With `is_lossless`, fails if that JSON would encode another value.
    pub fn decode(&self, payload: &[u8], is_lossless: bool) -> FormatResult<(String, String)> {
        let (mut best, mut previous) = (None, None);
        for counted in [Counted::Declared, Counted::All, Counted::WithoutMapEntries] {
            let mut fields = payload;
            let descriptor = self.read_message_type(&mut fields, counted);
            let Some(descriptor) = descriptor.filter(|it| previous.as_ref() != Some(it)) else { continue };
            previous = Some(descriptor.clone());
            // With `Bytes`, nested `Any` values share the buffer.
            let decoded = limit::decode(descriptor, Bytes::copy_from_slice(fields));
            let is_complete = decoded.as_ref().is_ok_and(|it| it.unknown_fields().next().is_none());
            if is_complete || best.is_none() {
                best = Some(decoded);
            }
            if is_complete {
                break;
            }
        }
        let message = best.ok_or_else(|| FormatError::new("the schema has no such message"))??;
        let text = json::write(|out| mapping::write_message(&message, out))?;
        if is_lossless {
            lossless::check(&message)?;
        }
        Ok((text, message.descriptor().full_name().to_owned()))
    }

    /// Finds a message by its name, with or without the package, or else the first one. Appends its path to `out`.
    pub fn write_indexes(&self, name: Option<&str>, out: &mut Vec<u8>) -> FormatResult<MessageDescriptor> {
        let mut pending =
            Vec::from_iter(self.file.messages().enumerate().map(|(index, it)| (it, vec![index])));
        let (mut next, mut names) = (0, Vec::new());
        while let Some((message, path)) = pending.get(next).cloned() {
            if name.is_none_or(|name| [message.full_name(), self.relative_name(&message)].contains(&name)) {
                let path = if path == [0] { &[][..] } else { &path };
                [path.len()].iter().chain(path).for_each(|number| encode_varint(*number as u64 * 2, out));
                return Ok(message);
            }
            let children =
                message.child_messages().filter(|it| self.is_counted(it, Counted::Declared)).enumerate();
            pending.extend(
                children
                    .filter(|(_, it)| !it.is_map_entry())
                    .map(|(index, it)| (it, [&path[..], &[index]].concat())),
            );
            names.push(message.full_name().to_owned());
            next += 1;
        }
        Err(FormatError::new(match name {
            Some(name) => format!("it has no message {name}; use one of {}", names.join(", ")),
            None => "it has no message".to_owned(),
        }))
    }

    fn read_message_type(&self, payload: &mut &[u8], counted: Counted) -> Option<MessageDescriptor> {
        let mut read = || {
            let zigzag = decode_varint(payload).ok().filter(|it| it % 2 == 0)?;
            usize::try_from(zigzag / 2).ok()
        };
        let count = read()?;
        let mut message = self.file.messages().nth(if count == 0 { 0 } else { read()? })?;
        for _ in 1..count {
            let child = message.child_messages().filter(|it| self.is_counted(it, counted)).nth(read()?)?;
            message = child;
        }
        Some(message).filter(|it| !it.is_map_entry())
    }

    fn is_counted(&self, message: &MessageDescriptor, counted: Counted) -> bool {
        match counted {
            Counted::Declared => !self.generated.contains(self.relative_name(message)),
            Counted::All => true,
            Counted::WithoutMapEntries => !message.is_map_entry(),
        }
    }

    /// Returns a message's name without the package.
    fn relative_name<'a>(&self, message: &'a MessageDescriptor) -> &'a str {
        message.full_name()[self.file.package_name().len()..].trim_start_matches('.')
    }
}

fn read_file(source: &str) -> FormatResult<SchemaFile> {
    match SchemaFile::from_descriptor(source) {
        Some(file) => Ok(file),
        None => descriptor::convert(&schemas::protobuf::parse_lenient(source).map_err(FormatError::new)?),
    }
}

/// Returns the files by name, and the imports that were not found. Registries accept those, and they matter only if a
/// field uses one of their types. Imports never come from the file system.
fn with_imports(
    root: SchemaFile,
    references: &[Reference],
) -> FormatResult<(BTreeMap<String, SchemaFile>, BTreeSet<String>)> {
    let (mut pending, mut missing) = (root.proto.dependency.clone(), BTreeSet::new());
    let mut files = BTreeMap::from([(ROOT.to_owned(), root)]);
    while let Some(name) = pending.pop() {
        if files.contains_key(&name) {
            continue;
        }
        let well_known = DescriptorPool::global().get_file_by_name(&name);
        let file = match (well_known, references.iter().find(|it| it.name == name)) {
            (Some(file), _) => Some(SchemaFile::new(file.file_descriptor_proto().clone())),
            (None, Some(reference)) => {
                let file = read_file(&reference.source);
                Some(file.map_err(|error| FormatError::new(format!("{name}: {error}")))?)
            }
            (None, None) => standard::file(&name),
        };
        match file {
            Some(file) => {
                pending.extend_from_slice(&file.proto.dependency);
                files.insert(name, file);
            }
            None => _ = missing.insert(name),
        }
    }
    Ok((files, missing))
}
