//! The compatibility rules of Protobuf, which match fields by number.
//!
//! Messages are matched by their name without the package, so a type can move to an imported file or another package.

use std::collections::{BTreeMap, BTreeSet};

use super::ast::{Label, Target};
use super::symbols::{LinkedField, MessageType, Symbols};
use crate::comparison::{self, ByAddress, Checked, Requirements};
use crate::{Budget, Incompatibility};

/// The sets of types that have the same encoding.
const INTERCHANGEABLE: [&[&str]; 5] = [
    &["int32", "int64", "uint32", "uint64", "bool", "enum"],
    &["sint32", "sint64"],
    &["string", "bytes"],
    &["fixed32", "sfixed32"],
    &["fixed64", "sfixed64"],
];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Pair<'a> {
    Files,
    /// The reader's and the writer's.
    Messages(ByAddress<'a, MessageType>, ByAddress<'a, MessageType>),
}

type Out<'o, 'a> = Requirements<'o, Pair<'a>>;

#[derive(Clone, Copy)]
struct Schemas<'a> {
    reader: &'a Symbols,
    writer: &'a Symbols,
}

/// Compares the files that have the import path `path`.
pub fn compare(
    reader: &Symbols,
    writer: &Symbols,
    path: &str,
    budget: &mut Budget,
) -> Checked<Vec<Incompatibility>> {
    let schemas = Schemas { reader, writer };
    comparison::compare(Pair::Files, "", budget, |pair, out| match pair {
        Pair::Files => schemas.compare_files(path, out),
        Pair::Messages(reader, writer) => schemas.compare_messages(reader.0, writer.0, out),
    })
}

impl<'a> Schemas<'a> {
    fn compare_files(self, path: &str, out: &mut Out<'_, 'a>) -> Checked {
        let (reader, writer) = (self.reader.record_file(path), self.writer.record_file(path));
        if reader.package != writer.package {
            let (read, written) = (&reader.package, &writer.package);
            let message = format_args!(
                "the reader's package is '{read}' and the writer's is '{written}'; keep the package"
            );
            out.reject("package", "PACKAGE_CHANGED", message)?;
        }
        out.spend(reader.messages.iter().chain(&writer.messages).map(|name| 1 + name.len() / 64).sum())?;
        let readers = reader.messages.iter().filter_map(|name| self.reader.message(name));
        let readers: BTreeMap<&str, &MessageType> = readers.map(|it| (&*it.name_in_package, it)).collect();
        for written in writer.messages.iter().filter_map(|name| self.writer.message(name)) {
            let name = &*written.name_in_package;
            match readers.get(name) {
                Some(read) => out.require(name, Pair::Messages(ByAddress(read), ByAddress(written)))?,
                None => out.reject(
                    name,
                    "MESSAGE_REMOVED",
                    "the reader lacks this message of the writer; keep the message",
                )?,
            }
        }
        Ok(())
    }

    fn compare_messages(
        self,
        reader: &'a MessageType,
        writer: &'a MessageType,
        out: &mut Out<'_, 'a>,
    ) -> Checked {
        let oneof_steps =
            reader.oneofs.iter().chain(&writer.oneofs).map(|name| 1 + name.len() / 64).sum::<usize>();
        out.spend(reader.fields.len() + writer.fields.len() + oneof_steps)?;
        for (number, read) in &reader.fields {
            let written = writer.fields.get(number);
            if read.label == Label::Required && written.is_none_or(|it| it.label != Label::Required) {
                let message = format_args!(
                    "the reader requires field {number}, and the writer does not; make it optional"
                );
                out.reject(format_args!(".{}", read.name), "REQUIRED_FIELD_ADDED", message)?;
            }
            written.map_or(Ok(()), |written| self.compare_fields(read, written, out))?;
        }
        for (number, written) in &writer.fields {
            if written.label == Label::Required && !reader.fields.contains_key(number) {
                let message =
                    format_args!("the reader lacks the writer's required field {number}; keep the field");
                out.reject(format_args!(".{}", written.name), "REQUIRED_FIELD_REMOVED", message)?;
            }
        }
        compare_oneofs(reader, writer, out)
    }

    fn compare_fields(
        self,
        reader: &'a LinkedField,
        writer: &'a LinkedField,
        out: &mut Out<'_, 'a>,
    ) -> Checked {
        let (number, segment) = (reader.number, format_args!(".{}", reader.name));
        let ((read_kind, read_name), (written_kind, written_name)) = (type_of(reader), type_of(writer));
        out.spend((read_name.len() + written_name.len()) / 64)?;
        let rule = match (&reader.target, &writer.target) {
            (Target::Message(read), Target::Message(written)) => {
                match self.reader.message(read).zip(self.writer.message(written)) {
                    Some((read, written)) if is_same_message((reader, read), (writer, written)) => {
                        return out.require(segment, Pair::Messages(ByAddress(read), ByAddress(written)));
                    }
                    _ => "FIELD_NAMED_TYPE_CHANGED",
                }
            }
            (Target::Undefined, Target::Undefined) if read_name == written_name => return Ok(()),
            (Target::Message(_) | Target::Undefined, _) | (_, Target::Message(_) | Target::Undefined) => {
                "FIELD_KIND_CHANGED"
            }
            _ if read_kind == written_kind
                || INTERCHANGEABLE.iter().any(|it| it.contains(&read_kind) && it.contains(&written_kind)) =>
            {
                return compare_labels(reader, writer, out);
            }
            _ => "FIELD_SCALAR_KIND_CHANGED",
        };
        let message = format_args!(
            "field {number} has the type {read_name} in the reader and {written_name} in the writer, which are not \
             interchangeable; keep the type, or use a new field number"
        );
        out.reject(segment, rule, message)
    }
}

/// Returns a field's entry in [`INTERCHANGEABLE`], and the name of its type.
fn type_of(field: &LinkedField) -> (&str, &str) {
    match &field.target {
        Target::Scalar(name) => (name, name),
        Target::Enum(name) => ("enum", name),
        Target::Message(name) => ("message", name),
        Target::Undefined => ("undefined", &field.type_name),
    }
}

fn is_same_message(
    (reader, read): (&LinkedField, &MessageType),
    (writer, written): (&LinkedField, &MessageType),
) -> bool {
    // A map's entry is named after its field, which may be renamed.
    read.is_map_entry
        || written.is_map_entry
        || (read.name_in_package == written.name_in_package && reader.is_group == writer.is_group)
}

/// Repeated numbers may be packed, which a single field cannot read. As in Confluent's registry, only explicit
/// labels count.
fn compare_labels(reader: &LinkedField, writer: &LinkedField, out: &mut Out) -> Checked {
    let is_numeric = !matches!(reader.target, Target::Scalar("string" | "bytes"));
    if !is_numeric
        || reader.label == writer.label
        || matches!(reader.label, Label::None | Label::Required)
        || writer.label == Label::None
    {
        return Ok(());
    }
    let (number, read, written) = (reader.number, reader.label.keyword(), writer.label.keyword());
    let message = format_args!(
        "field {number} is {read} in the reader and {written} in the writer; keep the label, or use a new field number"
    );
    out.reject(format_args!(".{}", reader.name), "FIELD_NUMERIC_LABEL_CHANGED", message)
}

fn compare_oneofs(reader: &MessageType, writer: &MessageType, out: &mut Out) -> Checked {
    // The first field of each of the reader's oneofs that the writer has too, and the writer's oneofs that remain.
    let mut firsts: BTreeMap<usize, &LinkedField> = BTreeMap::new();
    let names: BTreeSet<&String> = reader.oneofs.iter().collect();
    let mut remaining: BTreeSet<usize> =
        (0..writer.oneofs.len()).filter(|&index| names.contains(&writer.oneofs[index])).collect();
    for read in reader.fields.values() {
        let Some((oneof, written)) = read.oneof.zip(writer.fields.get(&read.number)) else { continue };
        remaining.extend(written.oneof);
        let first = *firsts.entry(oneof).or_insert(written);
        if first.number != written.number && (first.oneof.is_none() || first.oneof != written.oneof) {
            let is_existing = first.oneof.or(written.oneof).is_some();
            let rule =
                if is_existing { "FIELD_MOVED_TO_EXISTING_ONEOF" } else { "MULTIPLE_FIELDS_MOVED_TO_ONEOF" };
            let (oneof, first) = (&reader.oneofs[oneof], &first.name);
            let message = format_args!(
                "the reader's oneof {oneof} has this field and {first}, which the writer can both set; move \
                 one out of the oneof"
            );
            out.reject(format_args!(".{}", read.name), rule, message)?;
        }
    }
    for written in writer.fields.values().filter(|written| !reader.fields.contains_key(&written.number)) {
        if let Some(oneof) = written.oneof.filter(|oneof| remaining.contains(oneof)) {
            let (number, oneof) = (written.number, &writer.oneofs[oneof]);
            let message =
                format_args!("the reader lacks field {number} of the writer's oneof {oneof}; keep the field");
            out.reject(format_args!(".{}", written.name), "ONEOF_FIELD_REMOVED", message)?;
        }
    }
    Ok(())
}
