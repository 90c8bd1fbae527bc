//! The rules of Avro's schema resolution, with the verdicts and rule names of Java's `SchemaCompatibility`.
//!
//! As there, logical types have no effect, and names match without their namespaces.

use indexmap::{IndexMap, IndexSet};

use super::model::{AvroSchema, Body, Definition, Field, Type};
use crate::comparison::{self, ByAddress, Checked, Requirements};
use crate::names::split;
use crate::{Budget, Incompatibility};

/// The reader's part and the writer's.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Pair<'a> {
    Types(ByAddress<'a, Type>, ByAddress<'a, Type>),
    /// Of the same kind, and with matching names.
    Bodies(ByAddress<'a, Body>, ByAddress<'a, Body>),
}

type Out<'o, 'a> = Requirements<'o, Pair<'a>>;

pub fn compare(
    reader: &AvroSchema,
    writer: &AvroSchema,
    budget: &mut Budget,
) -> Checked<Vec<Incompatibility>> {
    let root_path = split(reader.root.name()).1;
    comparison::compare(types(&reader.root, &writer.root), root_path, budget, |pair, out| match pair {
        Pair::Types(reader_type, writer_type) => {
            compare_types((reader, reader_type.0), (writer, writer_type.0), out)
        }
        Pair::Bodies(reader, writer) => compare_bodies(reader.0, writer.0, out),
    })
}

fn compare_types<'a>(
    (reader_schema, reader): (&'a AvroSchema, &'a Type),
    (writer_schema, writer): (&'a AvroSchema, &'a Type),
    out: &mut Out<'_, 'a>,
) -> Checked {
    let readers: Vec<_> = reader.branches().iter().map(|it| (it, definition(reader_schema, it))).collect();
    let name_bytes: usize = readers.iter().map(|(it, _)| it.name().len()).sum();
    out.spend(readers.len() + name_bytes / 64)?;
    for branch in writer.branches() {
        out.spend(1 + readers.len() * (1 + branch.name().len() / 64) + name_bytes / 64)?;
        let written = (branch, definition(writer_schema, branch));
        let (mut candidates, mut is_readable) = (Vec::new(), false);
        for &(read, read_definition) in &readers {
            match (read, branch, read_definition.zip(written.1)) {
                (Type::Primitive(read, _), Type::Primitive(written, _), _) => {
                    is_readable |= promotes(written, read)
                }
                (Type::Array(read, _), Type::Array(written, _), _)
                | (Type::Map(read, _), Type::Map(written, _), _) => candidates.push(types(read, written)),
                (.., Some((reader, writer))) if reader.body.kind() == writer.body.kind() => {
                    let (read, written) = (read.name(), branch.name());
                    if split(read).1 == split(written).1 || reader.aliases.contains(written) {
                        let at = if read == written { 0 } else { candidates.len() };
                        candidates.insert(at, Pair::Bodies(ByAddress(&reader.body), ByAddress(&writer.body)));
                    }
                }
                _ => {}
            }
        }
        match branch {
            _ if is_readable => {}
            _ if candidates.is_empty() => {
                reject_type((reader, definition(reader_schema, reader)), written, out)?
            }
            Type::Array(..) => out.require_any("[]", candidates)?,
            Type::Map(..) => out.require_any("{}", candidates)?,
            Type::Named(name)
                if writer.branches().iter().filter(|it| it.name() != "null").nth(1).is_some() =>
            {
                out.require_any(format_args!("<{}>", split(name).1), candidates)?;
            }
            _ => out.require_any("", candidates)?,
        }
    }
    Ok(())
}

fn reject_type(
    (reader, reader_definition): (&Type, Option<&Definition>),
    (writer, writer_definition): (&Type, Option<&Definition>),
    out: &mut Out,
) -> Checked {
    let kind = |definition: Option<&Definition>| definition.map_or("type", |it| it.body.kind());
    let (read_kind, written_kind) = (kind(reader_definition), kind(writer_definition));
    let (read, written) = (reader.name(), writer.name());
    if matches!(reader, Type::Union(_)) {
        let message = format_args!(
            "the reader's union has no branch for the writer's {written_kind} {written}; add one"
        );
        out.reject("", "MISSING_UNION_BRANCH", message)
    } else if reader_definition.is_some() && read_kind == written_kind {
        let message = format_args!(
            "the reader's {read_kind} is named {read} and the writer's {written}; \
             keep the name, or add \"{written}\" to the reader's aliases"
        );
        out.reject("", "NAME_MISMATCH", message)
    } else {
        let message = format_args!(
            "the reader's {read_kind} {read} cannot read the writer's {written_kind} {written}; \
             keep the type, or use a union of both"
        );
        out.reject("", "TYPE_MISMATCH", message)
    }
}

fn compare_bodies<'a>(reader: &'a Body, writer: &'a Body, out: &mut Out<'_, 'a>) -> Checked {
    match (reader, writer) {
        (Body::Record { fields: reader, .. }, Body::Record { fields: writer, .. }) => {
            reader.iter().try_for_each(|(name, field)| compare_field(name, field, writer, out))
        }
        (Body::Enum { symbols: reader, default: None }, Body::Enum { symbols: writer, .. }) => {
            compare_symbols(reader, writer, out)
        }
        (Body::Fixed { size: reader }, Body::Fixed { size: writer }) if reader != writer => {
            let message =
                format_args!("the reader's size is {reader} and the writer's is {writer}; keep the size");
            out.reject("", "FIXED_SIZE_MISMATCH", message)
        }
        _ => Ok(()),
    }
}

fn compare_field<'a>(
    name: &'a String,
    reader: &'a Field,
    writer_fields: &'a IndexMap<String, Field>,
    out: &mut Out<'_, 'a>,
) -> Checked {
    let names = || [name].into_iter().chain(reader.aliases.iter().filter(|alias| *alias != name));
    out.spend(names().map(|name| 1 + name.len() / 64).sum())?;
    let mut matches = names().filter_map(|name| writer_fields.get_key_value(name));
    let segment = format_args!(".{name}");
    match (matches.next(), matches.next()) {
        (None, _) if reader.default.is_some() => Ok(()),
        (None, _) => {
            let message =
                "the reader's field has no default, and the writer lacks the field; give it a default";
            out.reject(segment, "READER_FIELD_MISSING_DEFAULT_VALUE", message)
        }
        (Some((_, writer)), None) => out.require(segment, types(&reader.field_type, &writer.field_type)),
        (Some((first, _)), Some((second, _))) => {
            let message = format_args!(
                "the reader's field matches the writer's fields {first} and {second}; remove an alias"
            );
            out.reject(segment, "AMBIGUOUS_FIELD_ALIAS", message)
        }
    }
}

fn compare_symbols(reader: &IndexSet<String>, writer: &IndexSet<String>, out: &mut Out) -> Checked {
    out.spend(writer.iter().map(|symbol| 1 + symbol.len() / 64).sum())?;
    let missing: Vec<&str> = writer.difference(reader).map(String::as_str).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let missing = missing.join(", ");
    let message = format_args!(
        "the reader's enum has no default, and lacks symbols of the writer; add a default or {missing}"
    );
    out.reject("", "MISSING_ENUM_SYMBOLS", message)
}

fn promotes(written: &str, read: &str) -> bool {
    written == read
        || matches!(
            (written, read),
            ("int", "long" | "float" | "double")
                | ("long", "float" | "double")
                | ("float", "double")
                | ("string", "bytes")
                | ("bytes", "string")
        )
}

fn definition<'a>(schema: &'a AvroSchema, of: &Type) -> Option<&'a Definition> {
    if let Type::Named(name) = of { Some(&schema.definitions[name]) } else { None }
}

fn types<'a>(reader: &'a Type, writer: &'a Type) -> Pair<'a> {
    Pair::Types(ByAddress(reader), ByAddress(writer))
}
