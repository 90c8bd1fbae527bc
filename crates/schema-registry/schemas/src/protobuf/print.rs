//! Prints a `.proto` file in the layout that Confluent's registry returns.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{Display, Write};
use std::ops::RangeInclusive;

use super::ast::{
    Enum, FIELD_NUMBER_MAX, Field, File, Label, Members, Message, Reserved, Service, Syntax, Value,
};
use super::literals::escape;
use crate::limits::QUALIFIED_BYTES_MAX;
use crate::names::split;

/// The length at which printing stops. Indentation can make a text far longer than its input, and the caller rejects
/// such a text anyway. The normalized text of an accepted schema is shorter.
const PRINTED_BYTES_MAX: usize = 2 * QUALIFIED_BYTES_MAX;

/// The bodies of a message's groups that are not printed yet, by name.
type Groups<'a> = BTreeMap<&'a str, &'a Message>;

struct Printer<'a> {
    text: String,
    indent: usize,
    syntax: &'a Syntax,
    /// Whether the next line starts a section, which a blank line separates from the one before it.
    starts_section: bool,
}

pub fn print(file: &File) -> String {
    let mut out = Printer { text: String::new(), indent: 0, syntax: &file.syntax, starts_section: false };
    match file.syntax {
        Syntax::Proto2 => out.line("syntax = \"proto2\";"),
        Syntax::Proto3 => out.line("syntax = \"proto3\";"),
        Syntax::Edition(year) => out.line(format_args!("edition = \"{year}\";")),
    }
    if !file.package.is_empty() {
        out.line(format_args!("package {};", file.package));
    }
    out.section(&file.imports, |out, (path, modifier)| {
        let space = if modifier.is_empty() { "" } else { " " };
        out.line(format_args!("import {modifier}{space}\"{}\";", escape(path.as_bytes())));
    });
    out.body(&file.body);
    out.section(&file.services, Printer::service);
    out.text + "\n"
}

impl Printer<'_> {
    fn body(&mut self, message: &Message) {
        let group_fields = message.declared_fields().filter(|field| field.is_group);
        let names: BTreeSet<&str> = group_fields.map(|field| split(&field.field_type.written).1).collect();
        let (bodies, nested): (Vec<_>, Vec<_>) =
            message.messages.iter().partition(|it| names.contains(&*it.name));
        let mut groups: Groups = bodies.into_iter().map(|body| (&*body.name, body)).collect();
        self.reserved(&message.reserved, FIELD_NUMBER_MAX);
        self.options(&message.options);
        self.section(&message.fields, |out, field| out.field(field, &mut groups));
        self.section(&message.oneofs, |out, oneof| {
            out.block(format_args!("oneof {}", oneof.name), |out| {
                out.options(&oneof.options);
                out.section(&oneof.fields, |out, field| out.field(field, &mut groups));
            });
        });
        self.section(&message.extension_ranges, |out, range| {
            out.range("extensions", range, FIELD_NUMBER_MAX)
        });
        self.section(nested, |out, nested| {
            out.block(format_args!("message {}", nested.name), |out| out.body(nested))
        });
        message.enums.iter().for_each(|nested| self.enumeration(nested));
        self.section(&message.extends, |out, extend| {
            out.block(format_args!("extend {}", extend.extendee.written), |out| {
                extend.fields.iter().for_each(|field| out.field(field, &mut groups));
            });
        });
    }

    fn field(&mut self, field: &Field, groups: &mut Groups) {
        let Field { field_type, name, number, .. } = field;
        let group = field.is_group.then(|| groups.remove(split(&field_type.written).1)).flatten();
        self.line(format_args!(
            "{}{}",
            field.label.keyword(),
            if field.label == Label::None { "" } else { " " }
        ));
        match (group, &field.map_key) {
            (Some(group), _) => self.append(format_args!("group {} = {number}", group.name)),
            (_, Some(key)) => {
                self.append(format_args!("map<{}, {}> {name} = {number}", key.written, field_type.written))
            }
            _ => self.append(format_args!("{} {name} = {number}", field_type.written)),
        }
        self.bracketed_options(&field.options);
        match group {
            Some(group) => self.enclosed(" {", "}", |out| out.body(group)),
            None => self.append(";"),
        }
    }

    fn enumeration(&mut self, printed: &Enum) {
        self.block(format_args!("enum {}", printed.name), |out| {
            out.reserved(&printed.reserved, i32::MAX);
            out.options(&printed.options);
            out.section(&printed.values, |out, value| {
                out.line(format_args!("{} = {}", value.name, value.number));
                out.bracketed_options(&value.options);
                out.append(";");
            });
        });
    }

    fn service(&mut self, service: &Service) {
        self.block(format_args!("service {}", service.name), |out| {
            out.options(&service.options);
            out.section(&service.methods, |out, method| {
                let [request, response] = method.messages.each_ref().map(|(name, is_stream)| {
                    format!("{}{}", if *is_stream { "stream " } else { "" }, name.written)
                });
                out.line(format_args!("rpc {} ({request}) returns ({response})", method.name));
                match method.options.is_empty() {
                    true => out.append(";"),
                    false => out.enclosed(" {", "}", |out| out.options(&method.options)),
                }
            });
        });
    }

    fn reserved(&mut self, reserved: &Reserved, number_max: i32) {
        self.section(&reserved.ranges, |out, range| out.range("reserved", range, number_max));
        for name in &reserved.names {
            let is_identifier = name.starts_with(|first: char| !first.is_ascii_digit())
                && name.chars().all(|it| it.is_ascii_alphanumeric() || it == '_');
            let quote = if matches!(self.syntax, Syntax::Edition(_)) && is_identifier { "" } else { "\"" };
            self.line(format_args!("reserved {quote}{}{quote};", escape(name.as_bytes())));
        }
    }

    fn range(&mut self, keyword: &str, range: &RangeInclusive<i32>, number_max: i32) {
        match (*range.start(), *range.end()) {
            (start, end) if start == end => self.line(format_args!("{keyword} {start};")),
            (start, end) if end == number_max => self.line(format_args!("{keyword} {start} to max;")),
            (start, end) => self.line(format_args!("{keyword} {start} to {end};")),
        }
    }

    fn options(&mut self, options: &Members) {
        self.section(options, |out, (name, value)| {
            out.line(format_args!("option {name} = "));
            out.value(value);
            out.append(";");
        });
    }

    fn bracketed_options(&mut self, options: &Members) {
        match &options[..] {
            [] => {}
            [(name, value)] => {
                self.append(format_args!(" [{name} = "));
                self.value(value);
                self.append("]");
            }
            _ => self.list(" [", "]", options.iter().map(|(name, value)| (format!("{name} = "), value))),
        }
    }

    fn value(&mut self, value: &Value) {
        match value {
            Value::Word(word) => self.append(word),
            Value::Bytes(bytes) => self.append(format_args!("\"{}\"", escape(bytes))),
            Value::Message(members) => {
                self.list("{", "}", members.iter().map(|(name, it)| (format!("{name}: "), it)))
            }
            Value::List(items) => self.list("[", "]", items.iter().map(|item| (String::new(), item))),
        }
    }

    /// Prints each value on a line of its own, after its prefix.
    fn list<'v>(&mut self, open: &str, close: &str, items: impl Iterator<Item = (String, &'v Value)>) {
        self.enclosed(open, close, |out| {
            for (index, (prefix, value)) in items.enumerate() {
                out.append(if index == 0 { "" } else { "," });
                out.line(prefix);
                out.value(value);
            }
        });
    }

    fn section<I: IntoIterator>(&mut self, items: I, mut print: impl FnMut(&mut Self, I::Item)) {
        self.starts_section = true;
        items.into_iter().for_each(|item| print(self, item));
    }

    fn block(&mut self, header: impl Display, content: impl FnOnce(&mut Self)) {
        self.line(header);
        self.enclosed(" {", "}", content);
    }

    fn enclosed(&mut self, open: &str, close: &str, content: impl FnOnce(&mut Self)) {
        self.append(open);
        let length = self.text.len();
        self.indent += 2;
        content(self);
        (self.indent, self.starts_section) = (self.indent - 2, false);
        if self.text.len() == length { self.append(close) } else { self.line(close) }
    }

    fn line(&mut self, start: impl Display) {
        let is_blank = std::mem::take(&mut self.starts_section) && !self.text.ends_with('{');
        let breaks = if self.text.is_empty() {
            ""
        } else if is_blank {
            "\n\n"
        } else {
            "\n"
        };
        let indent = self.indent;
        self.append(format_args!("{breaks}{:indent$}{start}", ""));
    }

    fn append(&mut self, text: impl Display) {
        if self.text.len() < PRINTED_BYTES_MAX {
            write!(self.text, "{text}").expect("writing to a string succeeds");
        }
    }
}
