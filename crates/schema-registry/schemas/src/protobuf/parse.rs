//! Parses the statements of a `.proto` file. The rules beyond the grammar are left to `validate`.

use std::ops::RangeInclusive;

use super::ast::{
    Enum, EnumValue, Extend, FIELD_NUMBER_MAX, Field, File, Label, Members, Message, Method, Oneof, Reserved,
    Service, Syntax, TypeName,
};
use super::tokens::Tokens;
use crate::error::{Result, check_limit, malformed};
use crate::limits::{LENIENT_PROTOBUF_DEPTH_MAX, PROTOBUF_DEPTH_MAX};

/// The editions whose grammar this parser knows. Only lenient parsing accepts `export`, `local` and `import option`.
const EDITIONS: RangeInclusive<i32> = 2023..=2024;

pub fn parse(text: &str) -> Result<File> {
    file(&mut Tokens::new(text, false))
}

/// Parses a file for decoding or encoding records, and leaves its type names unresolved.
///
/// Accepts any edition and letters outside ASCII. Skips services, reserved fields, and all options but `features` and `map_entry`.
pub fn parse_lenient(text: &str) -> Result<File> {
    file(&mut Tokens::new(text, true))
}

fn file(tokens: &mut Tokens) -> Result<File> {
    let mut file = File::default();
    while !tokens.peek().is_empty() {
        if let "syntax" | "edition" = tokens.peek() {
            file.syntax = syntax(tokens)?;
        } else if (file.package.is_empty() || tokens.is_lenient) && tokens.accept("package") {
            file.package = tokens.dotted_name()?;
            tokens.expect(";")?;
        } else if tokens.accept("import") {
            if tokens.is_lenient {
                tokens.accept("option");
            }
            let modifier = ["public", "weak"].into_iter().find(|modifier| tokens.accept(modifier));
            file.imports.push((tokens.text()?, modifier.unwrap_or_default()));
            tokens.expect(";")?;
        } else if !tokens.is_lenient && tokens.accept("service") {
            file.services.push(service(tokens)?);
        } else if !option(tokens, &mut file.body.options, 0)? && !definition(tokens, &mut file.body, 0)? {
            return tokens.expected("a statement such as 'syntax', 'import' or 'message'");
        }
    }
    Ok(file)
}

fn syntax(tokens: &mut Tokens) -> Result<Syntax> {
    let keyword = tokens.name()?;
    tokens.expect("=")?;
    let value = tokens.text()?;
    tokens.expect(";")?;
    match (&*keyword, &*value, value.parse()) {
        ("syntax", "proto2", _) => Ok(Syntax::Proto2),
        ("syntax", "proto3", _) => Ok(Syntax::Proto3),
        ("edition", _, Ok(year)) if EDITIONS.contains(&year) => Ok(Syntax::Edition(year)),
        // The defaults of editions are those of proto2.
        _ if tokens.is_lenient => Ok(Syntax::Proto2),
        _ => malformed(format_args!(
            "unknown {keyword} '{value}'; use proto2, proto3, or the edition 2023 or 2024"
        )),
    }
}

/// Reads an option or an empty statement, if one is next.
fn option(tokens: &mut Tokens, options: &mut Members, depth: usize) -> Result<bool> {
    let is_enum_value = tokens.is_lenient && tokens.peek_after(1) == "=";
    if is_enum_value || !tokens.accept("option") {
        return Ok(tokens.accept(";"));
    }
    options.extend(tokens.option(depth, &[";"])?);
    tokens.expect(";").map(|()| true)
}

/// Reads a block in braces. `statement` reads each statement that is not an option.
fn block(
    tokens: &mut Tokens,
    depth: usize,
    mut statement: impl FnMut(&mut Tokens) -> Result,
) -> Result<Members> {
    let mut options = Members::new();
    tokens.expect("{")?;
    while !tokens.accept("}") {
        if !option(tokens, &mut options, depth)? {
            statement(tokens)?;
        }
    }
    Ok(options)
}

/// Reads a message, an enum or an `extend`, if one is next.
fn definition(tokens: &mut Tokens, parent: &mut Message, depth: usize) -> Result<bool> {
    if tokens.is_lenient && matches!(tokens.peek(), "export" | "local") && tokens.peek_after(3) == "{" {
        tokens.name()?;
    }
    if accept_block_keyword(tokens, "message") {
        let name = tokens.name()?;
        parent.messages.push(message(tokens, name, depth + 1)?);
    } else if accept_block_keyword(tokens, "enum") {
        parent.enums.push(enumeration(tokens, depth)?);
    } else if accept_block_keyword(tokens, "extend") {
        let extendee = TypeName::new(tokens.dotted_name()?);
        let (fields, _) = field_block(tokens, &mut parent.messages, depth)?;
        parent.extends.push(Extend { extendee, fields });
    } else if tokens.is_lenient && accept_block_keyword(tokens, "service") {
        tokens.name()?;
        tokens.expect("{")?;
        tokens.skip_to(&["}"])?;
        tokens.expect("}")?;
    } else {
        return Ok(false);
    }
    Ok(true)
}

/// Reads the keyword that starts a named block. In lenient parsing, the word can also be the type of a field.
fn accept_block_keyword(tokens: &mut Tokens, keyword: &str) -> bool {
    tokens.peek() == keyword && !(tokens.is_lenient && tokens.peek_after(2) == "=") && tokens.accept(keyword)
}

/// Reads the semicolon after a field or an enum value. In lenient parsing, it is left as an empty statement.
fn end_member(tokens: &mut Tokens) -> Result {
    if tokens.is_lenient { Ok(()) } else { tokens.expect(";") }
}

fn message(tokens: &mut Tokens, name: String, depth: usize) -> Result<Message> {
    let depth_max = if tokens.is_lenient { LENIENT_PROTOBUF_DEPTH_MAX } else { PROTOBUF_DEPTH_MAX };
    check_limit(depth, depth_max, "levels of nesting")?;
    let mut message = Message { name, ..Message::default() };
    message.options = block(tokens, depth, |tokens| {
        if accept_block_keyword(tokens, "oneof") {
            let name = tokens.name()?;
            let (fields, options) = field_block(tokens, &mut message.messages, depth)?;
            message.oneofs.push(Oneof { name, options, fields });
        } else if tokens.accept("reserved") {
            reserved(tokens, &mut message.reserved, FIELD_NUMBER_MAX)?;
        } else if tokens.accept("extensions") {
            message.extension_ranges.push(range(tokens, FIELD_NUMBER_MAX)?);
            while tokens.accept(",") {
                message.extension_ranges.push(range(tokens, FIELD_NUMBER_MAX)?);
            }
            // These options are only for the compiler, which omits them from generated code too.
            tokens.bracketed_options(depth)?;
            tokens.expect(";")?;
        } else if !definition(tokens, &mut message, depth)? {
            message.fields.push(field(tokens, &mut message.messages, depth)?);
        }
        Ok(())
    })?;
    Ok(message)
}

fn field_block(
    tokens: &mut Tokens,
    groups: &mut Vec<Message>,
    depth: usize,
) -> Result<(Vec<Field>, Members)> {
    let mut fields = Vec::new();
    let options =
        block(tokens, depth, |tokens| field(tokens, groups, depth).map(|field| fields.push(field)))?;
    Ok((fields, options))
}

/// Reads a field. The body of a group is added to `groups`.
fn field(tokens: &mut Tokens, groups: &mut Vec<Message>, depth: usize) -> Result<Field> {
    let label = [Label::Optional, Label::Required, Label::Repeated]
        .into_iter()
        .find(|it| tokens.accept(it.keyword()));
    let mut field =
        Field { label: label.unwrap_or_default(), messages_before: groups.len(), ..Field::default() };
    if tokens.peek() == "map" && tokens.peek_after(1) == "<" {
        tokens.expect("map").and_then(|()| tokens.expect("<"))?;
        field.map_key = Some(TypeName::new(tokens.dotted_name()?));
        tokens.expect(",")?;
    }
    field.field_type = TypeName::new(tokens.dotted_name()?);
    if field.map_key.is_some() {
        tokens.expect(">")?;
    }
    field.name = tokens.name()?;
    tokens.expect("=")?;
    field.number = tokens.integer()?;
    field.options = tokens.bracketed_options(depth)?;
    if field.field_type.written == "group" && field.map_key.is_none() && tokens.peek() == "{" {
        groups.push(message(tokens, field.name.clone(), depth + 1)?);
        let name = field.name.to_lowercase();
        return Ok(Field { field_type: TypeName::new(field.name), is_group: true, name, ..field });
    }
    end_member(tokens).map(|()| field)
}

fn enumeration(tokens: &mut Tokens, depth: usize) -> Result<Enum> {
    let mut parsed = Enum { name: tokens.name()?, ..Enum::default() };
    parsed.options = block(tokens, depth, |tokens| {
        if tokens.peek_after(1) != "=" && tokens.accept("reserved") {
            return reserved(tokens, &mut parsed.reserved, i32::MAX);
        }
        let name = tokens.name()?;
        tokens.expect("=")?;
        parsed.values.push(EnumValue {
            name,
            number: tokens.integer()?,
            options: tokens.bracketed_options(depth)?,
        });
        end_member(tokens)
    })?;
    Ok(parsed)
}

fn reserved(tokens: &mut Tokens, reserved: &mut Reserved, number_max: i32) -> Result {
    if tokens.is_lenient {
        return tokens.skip_to(&[";"]);
    }
    let items = tokens.list(";", |tokens| {
        if tokens.is_at_string() {
            reserved.names.push(tokens.text()?);
        } else if tokens.peek().starts_with(|first: char| first.is_ascii_digit() || first == '-') {
            reserved.ranges.push(range(tokens, number_max)?);
        } else {
            reserved.names.push(tokens.name()?);
        }
        Ok(())
    });
    items.map(drop)
}

fn range(tokens: &mut Tokens, number_max: i32) -> Result<RangeInclusive<i32>> {
    let start = tokens.integer()?;
    if !tokens.accept("to") {
        return Ok(start..=start);
    }
    Ok(start..=if tokens.accept("max") { number_max } else { tokens.integer()? })
}

fn service(tokens: &mut Tokens) -> Result<Service> {
    let mut service = Service { name: tokens.name()?, ..Service::default() };
    service.options = block(tokens, 0, |tokens| {
        tokens.expect("rpc")?;
        let (name, request) = (tokens.name()?, method_message(tokens)?);
        tokens.expect("returns")?;
        let messages = [request, method_message(tokens)?];
        let options =
            if tokens.accept(";") { Members::new() } else { block(tokens, 0, |it| it.expected("'option'"))? };
        service.methods.push(Method { name, messages, options });
        Ok(())
    })?;
    Ok(service)
}

fn method_message(tokens: &mut Tokens) -> Result<(TypeName, bool)> {
    tokens.expect("(")?;
    let is_stream = tokens.peek_after(1) != ")" && tokens.accept("stream");
    let name = TypeName::new(tokens.dotted_name()?);
    tokens.expect(")").map(|()| (name, is_stream))
}
