//! Rewrites a linked file into its canonical and its normalized form.
//!
//! The canonical form does not depend on how options and defaults are spelled or ordered, because a descriptor does not
//! record that. So a descriptor matches the text that another registry printed for it.
//!
//! Invariant: the canonical form keeps the index of each message that is not a map entry, since records contain it.

use std::collections::BTreeMap;

use super::ast::{Extend, Field, File, Label, Members, Message, Reserved, Target, TypeName, Value};
use super::codec::Codec;
use super::literals::{float_text, parse_float, parse_integer};
use super::options;
use super::symbols::Symbols;
use crate::error::Result;
use crate::names::{Qualifier, join};

struct Canonicalizer<'a> {
    codec: Codec<'a>,
    qualifier: &'a mut Qualifier,
}

pub fn canonicalize(file: &mut File, symbols: &Symbols, qualifier: &mut Qualifier) -> Result {
    let mut this = Canonicalizer { codec: Codec::new(symbols), qualifier };
    this.body(&mut file.body, "File", &file.package)?;
    for service in &mut file.services {
        this.options(&mut service.options, "Service", &file.package)?;
        service
            .methods
            .iter_mut()
            .try_for_each(|method| this.options(&mut method.options, "Method", &file.package))?;
    }
    Ok(())
}

/// Also qualifies type names, sorts all but messages, enums and services, and writes each map as `map<K, V>`.
pub fn normalize(file: &mut File) {
    file.imports.sort_unstable();
    file.imports.dedup();
    normalize_body(&mut file.body);
    let methods = file.services.iter_mut().flat_map(|service| &mut service.methods);
    methods.flat_map(|method| &mut method.messages).for_each(|(name, _)| qualify(name));
}

impl Canonicalizer<'_> {
    fn body(&mut self, body: &mut Message, element: &str, scope: &str) -> Result {
        self.options(&mut body.options, element, scope)?;
        for field in body.declared_fields_mut() {
            canonicalize_field(field);
            self.options(&mut field.options, "Field", scope)?;
        }
        body.oneofs.iter_mut().try_for_each(|oneof| self.options(&mut oneof.options, "Oneof", scope))?;
        for declared in &mut body.enums {
            self.options(&mut declared.options, "Enum", scope)?;
            declared
                .values
                .iter_mut()
                .try_for_each(|value| self.options(&mut value.options, "EnumValue", scope))?;
        }
        for nested in &mut body.messages {
            let scope = join(scope, &nested.name);
            self.body(nested, "Message", &scope)?;
        }
        merge_extends(&mut body.extends);
        collapse_map_entries(body, scope);
        Ok(())
    }

    fn options(&mut self, options: &mut Members, element: &str, scope: &str) -> Result {
        options::canonicalize(options, element, scope, &mut self.codec, self.qualifier)
    }
}

fn canonicalize_field(field: &mut Field) {
    // Some clients send every JSON name, and others only those that were set.
    if !field.options.is_empty() {
        let default_json_name = ("json_name".to_owned(), Value::text(&field.default_json_name()));
        field.options.retain(|option| *option != default_json_name);
    }
    for (_, default) in field.options.iter_mut().filter(|(name, _)| name == "default") {
        let number = default.as_word().and_then(|word| match field.field_type.target {
            Target::Scalar("float") => parse_float(word).map(|number| float_text(number as f32)),
            Target::Scalar("double") => parse_float(word).map(float_text),
            _ => parse_integer::<i128>(word).map(|number| number.to_string()),
        });
        if let Some(number) = number {
            *default = Value::Word(number);
        }
    }
}

/// Joins adjacent blocks that extend the same message.
fn merge_extends(extends: &mut Vec<Extend>) {
    extends.retain(|extend| !extend.fields.is_empty());
    extends.dedup_by(|next, previous| {
        let is_same = next.extendee.written == previous.extendee.written;
        if is_same {
            previous.fields.append(&mut next.fields);
        }
        is_same
    });
}

/// Replaces the entry messages of a descriptor with `map<K, V>`. An entry stays if another message follows it,
/// because the serializers that send descriptors count it in that message's index.
fn collapse_map_entries(body: &mut Message, scope: &str) {
    let repeated =
        body.fields.iter_mut().filter(|field| field.label == Label::Repeated && field.map_key.is_none());
    let mut fields: BTreeMap<String, &mut Field> =
        repeated.map(|field| (field.entry_name(), field)).collect();
    let mut kept = Vec::new();
    while let Some(nested) = body.messages.pop() {
        let is_entry = nested.is_map_entry() && nested.options.len() == 1 && kept.is_empty();
        let field = is_entry.then(|| fields.remove(&nested.name)).flatten();
        let field =
            field.filter(|field| field.field_type.target == Target::Message(join(scope, &nested.name)));
        match (field, key_and_value(&nested)) {
            (Some(field), Some([key, value])) => {
                (field.label, field.map_key, field.field_type) = (Label::None, Some(key), value)
            }
            _ => kept.push(nested),
        }
    }
    body.messages.extend(kept.into_iter().rev());
}

fn key_and_value(entry: &Message) -> Option<[TypeName; 2]> {
    let [key, value] = &entry.fields[..] else { return None };
    let is_plain = |field: &Field, name, number| {
        (&*field.name, field.number) == (name, number)
            && matches!(field.label, Label::None | Label::Optional)
            && field.options.is_empty()
            && field.map_key.is_none()
    };
    let has_more = entry.oneofs.len() + entry.messages.len() + entry.enums.len() + entry.extends.len() > 0;
    (is_plain(key, "key", 1) && is_plain(value, "value", 2) && !has_more)
        .then(|| [key, value].map(|it| it.field_type.clone()))
}

fn normalize_body(body: &mut Message) {
    body.declared_fields_mut().for_each(|field| qualify(&mut field.field_type));
    body.extends.iter_mut().for_each(|extend| qualify(&mut extend.extendee));
    body.extends.sort_by(|a, b| a.extendee.written.cmp(&b.extendee.written));
    merge_extends(&mut body.extends);
    body.oneofs.sort_by(|a, b| a.name.cmp(&b.name));
    let blocks = body
        .oneofs
        .iter_mut()
        .map(|it| &mut it.fields)
        .chain(body.extends.iter_mut().map(|it| &mut it.fields));
    blocks.chain([&mut body.fields]).for_each(|fields| fields.sort_by_key(|field| field.number));
    body.extension_ranges.sort_by_key(|range| *range.start());
    sort_reserved(&mut body.reserved);
    for declared in &mut body.enums {
        // The first value is the default, and the first name of a number is the one in JSON.
        declared.values.get_mut(1..).unwrap_or_default().sort_by_key(|value| value.number);
        sort_reserved(&mut declared.reserved);
    }
    for nested in &mut body.messages {
        normalize_body(nested);
    }
}

fn qualify(name: &mut TypeName) {
    name.written = name.qualified();
}

fn sort_reserved(reserved: &mut Reserved) {
    reserved.ranges.sort_by_key(|range| *range.start());
    reserved.names.sort_unstable();
}
