//! Resolves the type names of a file, and adds its definitions to the symbols.
//!
//! A name that cannot be resolved stays undefined. So does one from a file that is not imported. Imports are only
//! looked up among the files that are already linked.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::ast::{Field, File, Label, Message, SCALARS, Syntax, Target, TypeName, Value, feature};
use super::symbols::{Definition, EnumType, FileSymbols, LinkedField, MessageType, Symbol, Symbols};
use crate::error::Result;
use crate::names::{Qualifier, split};

/// The most files that a type is visible from. A file can be referenced under several paths, and each lookup checks all.
const DEFINING_FILES_MAX: usize = 8;

struct Linker<'a> {
    symbols: &'a mut Symbols,
    qualifier: &'a mut Qualifier,
    path: Arc<str>,
    file: FileSymbols,
    /// The import paths of the files whose types this file can use.
    visible: BTreeSet<String>,
    /// Whether message fields are delimited unless they say otherwise.
    is_delimited: bool,
}

pub fn link(path: &str, file: &mut File, symbols: &mut Symbols, qualifier: &mut Qualifier) -> Result {
    let mut visible = BTreeSet::from([qualifier.count(path.to_owned())?]);
    let mut pending: Vec<&String> = file.imports.iter().map(|(path, _)| path).collect();
    while let Some(import) = pending.pop() {
        if visible.insert(qualifier.count(import.clone())?) {
            pending.extend(symbols.file(import).into_iter().flat_map(|file| &file.public_imports));
        }
    }
    let public_imports = file.imports.iter().filter(|it| it.1 == "public").map(|it| it.0.clone()).collect();
    let linked = FileSymbols { package: file.package.clone(), public_imports, messages: Vec::new() };
    let is_delimited =
        matches!(file.syntax, Syntax::Edition(_)) && is_delimited(&file.body.options) == Some(true);
    let mut linker = Linker { symbols, qualifier, path: path.into(), file: linked, visible, is_delimited };
    linker.declare(&file.body, &file.package)?;
    linker.resolve_body(&mut file.body, &file.package)?;
    for (name, _) in file.services.iter_mut().flat_map(|it| &mut it.methods).flat_map(|it| &mut it.messages) {
        linker.resolve(name, &file.package)?;
    }
    linker.symbols.files.insert(path.to_owned(), linker.file);
    Ok(())
}

/// Returns the first result of `find` for the full names that `name` can have in `scope`, from the innermost scope out.
pub fn search<T>(
    name: &str,
    mut scope: &str,
    qualifier: &mut Qualifier,
    find: impl Fn(String) -> Option<T>,
) -> Result<Option<T>> {
    if let Some(full_name) = name.strip_prefix('.') {
        return Ok(find(qualifier.qualify("", full_name)?));
    }
    loop {
        let found = find(qualifier.qualify(scope, name)?);
        if found.is_some() || scope.is_empty() {
            return Ok(found);
        }
        scope = split(scope).0;
    }
}

impl Linker<'_> {
    /// Adds the types in `body`, without their fields.
    fn declare(&mut self, body: &Message, scope: &str) -> Result {
        for message in &body.messages {
            let name = self.qualifier.qualify(scope, &message.name)?;
            self.file.messages.extend((!message.is_map_entry()).then(|| name.clone()));
            self.define(&name, Definition::Message(MessageType::default()));
            self.declare(message, &name)?;
        }
        for declared in &body.enums {
            let values =
                EnumType::new(declared.values.iter().map(|value| (value.name.clone(), value.number)));
            let name = self.qualifier.qualify(scope, &declared.name)?;
            self.define(&name, Definition::Enum(values));
        }
        Ok(())
    }

    fn resolve_body(&mut self, body: &mut Message, scope: &str) -> Result {
        for field in body.declared_fields_mut() {
            field
                .map_key
                .iter_mut()
                .chain([&mut field.field_type])
                .try_for_each(|name| self.resolve(name, scope))?;
        }
        for extend in &mut body.extends {
            self.resolve(&mut extend.extendee, scope)?;
            let Target::Message(extendee) = &extend.extendee.target else { continue };
            for field in &extend.fields {
                let (name, extendee) =
                    (self.qualifier.qualify(scope, &field.name)?, self.qualifier.count(extendee.clone())?);
                let linked = LinkedField { name: format!("[{name}]"), ..self.field(field, scope, None)? };
                self.symbols.extension_names.insert((extendee.clone(), field.number), name.clone());
                self.symbols.extensions.insert(name, (linked, extendee));
            }
        }
        for message in &mut body.messages {
            let name = self.qualifier.qualify(scope, &message.name)?;
            self.resolve_body(message, &name)?;
            self.define_message(message, &name)?;
        }
        Ok(())
    }

    fn resolve(&mut self, name: &mut TypeName, scope: &str) -> Result {
        if let Some((scalar, _)) = SCALARS.iter().find(|(scalar, _)| *scalar == name.written) {
            name.target = Target::Scalar(scalar);
            return Ok(());
        }
        let found = search(&name.written, scope, self.qualifier, |full_name| {
            let mut symbols = self.symbols.layers().filter_map(|layer| layer.types.get(&full_name));
            let symbol =
                symbols.find(|symbol| symbol.paths.iter().any(|path| self.visible.contains(&**path)))?;
            Some(if symbol.definition.as_message().is_some() {
                Target::Message(full_name)
            } else {
                Target::Enum(full_name)
            })
        });
        name.target = found?.unwrap_or_default();
        Ok(())
    }

    fn define_message(&mut self, message: &Message, name: &str) -> Result {
        let mut linked = MessageType {
            name_in_package: name[self.file.package.len()..].trim_start_matches('.').to_owned(),
            is_map_entry: message.is_map_entry(),
            oneofs: message.oneofs.iter().map(|oneof| oneof.name.clone()).collect(),
            ..MessageType::default()
        };
        let fields = message.all_fields().map(|(field, oneof)| self.field(field, name, oneof));
        linked.set_fields(fields.collect::<Result<Vec<_>>>()?);
        self.define(name, Definition::Message(linked));
        Ok(())
    }

    fn field(&mut self, field: &Field, scope: &str, oneof: Option<usize>) -> Result<LinkedField> {
        let (mut label, mut target) = (field.label, field.field_type.target.clone());
        if feature(&field.options, "field_presence") == Some("LEGACY_REQUIRED") {
            label = Label::Required;
        }
        if let Some(entry) = field.entry() {
            let name = self.qualifier.qualify(scope, &entry.name)?;
            self.define_message(&entry, &name)?;
            (label, target) = (Label::Repeated, Target::Message(name));
        }
        let is_group = field.is_group || is_delimited(&field.options).unwrap_or(self.is_delimited);
        let (name, type_name) = (field.name.clone(), field.field_type.written.clone());
        Ok(LinkedField { name, number: field.number, label, target, type_name, is_group, oneof })
    }

    fn define(&mut self, name: &str, definition: Definition) {
        let mut paths = self.symbols.types.remove(name).map(|symbol| symbol.paths).unwrap_or_default();
        if paths.last() != Some(&self.path) {
            paths.drain(..paths.len().saturating_sub(DEFINING_FILES_MAX - 1));
            paths.push(Arc::clone(&self.path));
        }
        self.symbols.types.insert(name.to_owned(), Symbol { paths, definition });
    }
}

fn is_delimited(options: &[(String, Value)]) -> Option<bool> {
    feature(options, "message_encoding").map(|encoding| encoding == "DELIMITED")
}
