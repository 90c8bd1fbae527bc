//! Generates the code of `record-schemas` and `private-rpc`: a struct, its defaults and its codec for each schema item.
//!
//! The encoding of single values is in `record_schemas::codec`. The generated code holds only what differs between records:
//! field order, versions, tags and defaults.

use crate::HEADER;
use crate::schema::{Field, Item, Kind, Scalar, Schema, Shape, Versions};

/// Generates the code for one schema. `family` names an enum over its records, if it needs one. `with_arbitrary`
/// adds the generators of random values that the tests of `record-schemas` use.
pub fn emit(schema: &Schema, family: Option<&str>, with_arbitrary: bool) -> String {
    let mut out = String::from(HEADER);
    for item in &schema.items {
        declaration(&mut out, item);
        default(&mut out, item);
        if let Kind::Record { .. } = item.kind {
            message(&mut out, item);
        }
        wire(&mut out, item);
        let mut fields = schema.items.iter().flat_map(|item| &item.fields);
        if let Some(field) = fields.find(|field| field.is_nullable_struct(&item.name)) {
            line!(out, "\nimpl NullableStruct for {} {{", item.name);
            line!(out, "    const IS_TAGGED: bool = {};\n}}", field.tag.is_some());
        }
        if with_arbitrary {
            arbitrary(&mut out, item);
        }
    }
    if let Some(name) = family {
        enumeration(&mut out, name, schema);
    }
    out
}

fn declaration(out: &mut String, item: &Item) {
    match &item.kind {
        Kind::Record { key: Some(key), versions, .. } => {
            line!(out, "\n/// Record {key}, {versions}.");
        }
        Kind::Record { versions, .. } => line!(out, "\n/// A message, {versions}."),
        Kind::Struct => line!(out, "\n/// A nested struct."),
    }
    let default = if is_zero_by_default(item) { ", Default" } else { "" };
    line!(out, "#[derive(Clone, Debug{default}, PartialEq, Eq)]");
    line!(out, "pub struct {} {{", item.name);
    for field in &item.fields {
        line!(out, "    /// {}.", field_text(field));
        line!(out, "    pub {}: {},", field.name, field_type(field));
    }
    line!(out, "}}");
}

fn default(out: &mut String, item: &Item) {
    if is_zero_by_default(item) {
        return;
    }
    line!(out, "\nimpl Default for {} {{\n    fn default() -> Self {{\n        Self {{", item.name);
    for field in &item.fields {
        line!(out, "            {}: {},", field.name, default_value(field));
    }
    line!(out, "        }}\n    }}\n}}");
}

/// Whether a derived `Default` gives the schema's defaults.
fn is_zero_by_default(item: &Item) -> bool {
    item.fields.iter().all(|field| match field.default.as_deref() {
        None => field.nullable.is_none(),
        default => default == Some("null"),
    })
}

fn message(out: &mut String, item: &Item) {
    let Kind::Record { versions, flexible_from, .. } = &item.kind else { return };
    let last = versions.last.expect("the parser requires a closed range");
    line!(out, "\nimpl Message for {} {{", item.name);
    line!(out, "    const NAME: &'static str = \"{}\";", item.name);
    line!(out, "    const VERSIONS: RangeInclusive<i16> = {}..={last};", versions.first);
    line!(out, "    const FLEXIBLE_FROM: Option<i16> = {flexible_from:?};\n}}");
}

fn wire(out: &mut String, item: &Item) {
    let plain = || item.fields.iter().filter(|field| field.tag.is_none());
    let mut tagged: Vec<&Field> = item.fields.iter().filter(|field| field.tag.is_some()).collect();
    tagged.sort_by_key(|field| field.tag);

    line!(out, "\nimpl Wire for {} {{", item.name);
    let in_every_version = |field: &&Field| field.versions.first == 0 && field.versions.last.is_none();
    let sizes: Vec<String> = plain()
        .filter(in_every_version)
        .map(|field| format!("<{} as Wire>::SIZE_MIN", field_type(field)))
        .collect();
    // An item without fields still has its tag count, or is never an array element.
    let sum = if sizes.is_empty() { "1".to_owned() } else { sizes.join(" + ") };
    line!(out, "    const SIZE_MIN: usize = {sum};\n");

    line!(out, "    fn put(&self, form: Form, out: &mut Vec<u8>) -> Result<(), EncodeError> {{");
    plain().for_each(|field| put_plain(out, item, field));
    if tagged.is_empty() {
        line!(out, "        Tags::default().finish(form, out)\n    }}\n");
    } else {
        line!(out, "        let mut tags = Tags::default();");
        tagged.iter().for_each(|field| put_tagged(out, item, field));
        line!(out, "        tags.finish(form, out)\n    }}\n");
    }

    line!(out, "    fn get(form: Form, reader: &mut Reader<'_>) -> Result<Self, DecodeError> {{");
    let mutable = if tagged.is_empty() { "" } else { "mut " };
    line!(out, "        let {mutable}record = Self {{");
    plain().for_each(|field| get_plain(out, field));
    tagged.iter().for_each(|field| line!(out, "            {}: {},", field.name, default_value(field)));
    line!(out, "        }};");
    get_tagged(out, &tagged);
    line!(out, "        Ok(record)\n    }}\n}}");
}

fn put_plain(out: &mut String, item: &Item, field: &Field) {
    let name = &field.name;
    let put = match field.nullable.map(|versions| versions.first) {
        Some(from) if from > field.versions.first => {
            format!("put_null_from({from}, &self.{name}, form, out)?")
        }
        _ => format!("self.{name}.put(form, out)?"),
    };
    match guard(&field.versions) {
        None => line!(out, "        {put};"),
        Some(guard) => {
            line!(
                out,
                "        if {guard} {{\n            {put};\n        }}{}",
                missing_field_branch(item, field)
            );
        }
    }
}

/// The `else` branch that rejects a non-default value in a version without the field.
fn missing_field_branch(item: &Item, field: &Field) -> String {
    if field.ignorable {
        return String::new();
    }
    format!(
        " else if {} {{\n            return Err(form.missing_field(\"{}\", \"{}\"));\n        }}",
        differs(field),
        item.name,
        field.name
    )
}

fn put_tagged(out: &mut String, item: &Item, field: &Field) {
    let tag = field.tag.expect("the field is tagged");
    let put = format!("tags.put({tag}, &self.{}, form)?;", field.name);
    let differs = differs(field);
    match guard(&field.versions) {
        None => line!(out, "        if {differs} {{\n            {put}\n        }}"),
        Some(guard) if field.ignorable => {
            line!(out, "        if {guard} && {differs} {{\n            {put}\n        }}");
        }
        Some(guard) => line!(
            out,
            "        if {guard} {{\n            if {differs} {{\n                {put}\n            }}\n        }}{}",
            missing_field_branch(item, field)
        ),
    }
}

fn get_plain(out: &mut String, field: &Field) {
    let get = match field.nullable.map(|versions| versions.first) {
        Some(from) if from > field.versions.first => format!("get_null_from({from}, form, reader)?"),
        _ => "Wire::get(form, reader)?".to_owned(),
    };
    let value = match guard(&field.versions) {
        None => get,
        Some(guard) => format!("if {guard} {{ {get} }} else {{ {} }}", default_value(field)),
    };
    line!(out, "            {}: {value},", field.name);
}

fn get_tagged(out: &mut String, tagged: &[&Field]) {
    if tagged.is_empty() {
        line!(out, "        reader.tags(form, |_, _| Ok(false))?;");
        return;
    }
    line!(out, "        reader.tags(form, |tag, reader| {{\n            match tag {{");
    for field in tagged {
        let tag = field.tag.expect("the field is tagged");
        let guard = guard(&field.versions).map(|guard| format!(" if {guard}")).unwrap_or_default();
        line!(out, "                {tag}{guard} => record.{} = Wire::get(form, reader)?,", field.name);
    }
    line!(out, "                _ => return Ok(false),\n            }}\n            Ok(true)\n        }})?;");
}

/// Emits a generator of random values that the version can represent, for tests.
fn arbitrary(out: &mut String, item: &Item) {
    line!(out, "\n#[cfg(test)]\nimpl Arbitrary for {} {{", item.name);
    line!(out, "    #[allow(unused_variables)]");
    line!(out, "    fn arbitrary(form: Form, random: &mut Random) -> Self {{\n        Self {{");
    for field in &item.fields {
        let value = match guard(&field.versions) {
            None => "Arbitrary::arbitrary(form, random)".to_owned(),
            Some(guard) => {
                format!(
                    "if {guard} {{ Arbitrary::arbitrary(form, random) }} else {{ {} }}",
                    default_value(field)
                )
            }
        };
        line!(out, "            {}: {value},", field.name);
    }
    line!(out, "        }}\n    }}\n}}");
}

/// Emits the enum over a family's records, with methods that dispatch on the variant.
fn enumeration(out: &mut String, name: &str, schema: &Schema) {
    let records: Vec<(&str, &str, i16)> = schema
        .items
        .iter()
        .filter_map(|item| match item.kind {
            Kind::Record { key: Some(key), .. } => Some((variant(&item.name), item.name.as_str(), key)),
            _ => None,
        })
        .collect();
    line!(out, "\n/// Any record of this family.");
    line!(out, "#[derive(Clone, Debug, PartialEq, Eq)]\npub enum {name} {{");
    for (variant, record, key) in &records {
        line!(out, "    /// Record {key}.\n    {variant}({record}),");
    }
    line!(out, "}}\n\nimpl {name} {{");
    line!(out, "    /// The key, name and versions of each record type.");
    line!(out, "    pub const TYPES: &'static [(i16, &'static str, RangeInclusive<i16>)] = &[");
    for (_, record, key) in &records {
        line!(out, "        ({key}, {record}::NAME, {record}::VERSIONS),");
    }
    line!(out, "    ];\n");
    by_variant(out, "/// The record type number.", "key(&self) -> i16", &records, |_, key| {
        format!("(_) => {key}")
    });
    by_variant(
        out,
        "/// The name of the record type.",
        "name(&self) -> &'static str",
        &records,
        |record, _| format!("(_) => {record}::NAME"),
    );
    let encode = "encode(&self, version: i16, out: &mut Vec<u8>) -> Result<(), EncodeError>";
    by_variant(out, "/// Appends the body in `version`.", encode, &records, |_, _| {
        "(record) => record.encode(version, out)".to_owned()
    });
    line!(out, "    /// Decodes a complete body of type `key` in `version`.");
    line!(out, "    pub fn decode(key: i16, version: i16, bytes: &[u8]) -> Result<Self, DecodeError> {{");
    line!(out, "        match key {{");
    for (variant, record, key) in &records {
        line!(out, "            {key} => Ok(Self::{variant}({record}::decode(version, bytes)?)),");
    }
    line!(out, "            key => Err(DecodeError::Type {{ key }}),\n        }}\n    }}\n}}");
    for (variant, record, _) in &records {
        line!(out, "\nimpl From<{record}> for {name} {{\n    fn from(record: {record}) -> Self {{");
        line!(out, "        Self::{variant}(record)\n    }}\n}}");
    }
}

fn by_variant(
    out: &mut String,
    doc: &str,
    signature: &str,
    records: &[(&str, &str, i16)],
    arm: impl Fn(&str, i16) -> String,
) {
    line!(out, "    {doc}\n    pub fn {signature} {{\n        match self {{");
    for (variant, record, key) in records {
        line!(out, "            Self::{variant}{},", arm(record, *key));
    }
    line!(out, "        }}\n    }}\n");
}

fn variant(record: &str) -> &str {
    record.strip_suffix("Record").unwrap_or(record)
}

/// The condition that the version has the field, or `None` if every version has it.
fn guard(versions: &Versions) -> Option<String> {
    versions.condition("form.version")
}

/// The condition that the field differs from its default.
fn differs(field: &Field) -> String {
    let name = &field.name;
    match (&field.shape, field.default.as_deref()) {
        (_, Some("null")) => format!("self.{name}.is_some()"),
        (Shape::Scalar(Scalar::Bool), Some("true")) => format!("!self.{name}"),
        (Shape::Scalar(Scalar::Bool), _) => format!("self.{name}"),
        (Shape::Array(_) | Shape::Scalar(Scalar::String | Scalar::Bytes), None)
            if field.nullable.is_none() =>
        {
            format!("!self.{name}.is_empty()")
        }
        _ => format!("self.{name} != {}", default_value(field)),
    }
}

fn default_value(field: &Field) -> String {
    if field.default.as_deref() == Some("null") {
        return "None".to_owned();
    }
    let plain = match (&field.shape, field.default.as_deref()) {
        (Shape::Array(_) | Shape::Scalar(Scalar::Bytes), _) => "Vec::new()".to_owned(),
        (Shape::Struct(name), _) => format!("{name}::default()"),
        (Shape::Scalar(Scalar::Uuid), _) => "Uuid::ZERO".to_owned(),
        (Shape::Scalar(Scalar::Float64), text) => format!("Float64::new({}_f64)", text.unwrap_or("0")),
        (Shape::Scalar(Scalar::String), None) => "String::new()".to_owned(),
        (Shape::Scalar(Scalar::String), Some(text)) => format!("{text:?}.to_owned()"),
        (Shape::Scalar(Scalar::Bool), text) => text.unwrap_or("false").to_owned(),
        (Shape::Scalar(_), text) => text.unwrap_or("0").to_owned(),
    };
    if field.nullable.is_some() { format!("Some({plain})") } else { plain }
}

fn field_type(field: &Field) -> String {
    let plain = shape_type(&field.shape);
    if field.nullable.is_some() { format!("Option<{plain}>") } else { plain }
}

fn shape_type(shape: &Shape) -> String {
    match shape {
        Shape::Scalar(Scalar::Bool) => "bool".to_owned(),
        Shape::Scalar(Scalar::Int8) => "i8".to_owned(),
        Shape::Scalar(Scalar::Int16) => "i16".to_owned(),
        Shape::Scalar(Scalar::Uint16) => "u16".to_owned(),
        Shape::Scalar(Scalar::Int32) => "i32".to_owned(),
        Shape::Scalar(Scalar::Int64) => "i64".to_owned(),
        Shape::Scalar(Scalar::Float64) => "Float64".to_owned(),
        Shape::Scalar(Scalar::Uuid) => "Uuid".to_owned(),
        Shape::Scalar(Scalar::String) => "String".to_owned(),
        Shape::Scalar(Scalar::Bytes) => "Vec<u8>".to_owned(),
        Shape::Struct(name) => name.clone(),
        Shape::Array(element) => format!("Vec<{}>", shape_type(element)),
    }
}

fn field_text(field: &Field) -> String {
    let presence = if guard(&field.versions).is_none() {
        "In every version".to_owned()
    } else {
        format!("In {}", field.versions)
    };
    let tag = field.tag.map(|tag| format!(", tag {tag}")).unwrap_or_default();
    let default = field.default.as_ref().map(|text| format!(", default {text}")).unwrap_or_default();
    format!("{presence}{tag}{default}")
}
