//! Protobuf schemas in proto2, proto3 and editions, as text or as a base64 `FileDescriptorProto`.
//!
//! A descriptor is printed and parsed as text, so both forms of a file take the same path from there: `link` resolves
//! the type names, and `canonical` removes differences in spelling.

pub mod ast;
pub mod built_in;
mod canonical;
mod codec;
mod compare;
mod from_descriptor;
mod link;
mod literals;
mod options;
mod parse;
mod print;
mod symbols;
mod to_descriptor;
mod tokens;
mod validate;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use self::ast::File;
pub use self::parse::parse_lenient;
use self::symbols::Symbols;
use crate::comparison::Checked;
use crate::error::{Result, check_limit, malformed};
use crate::limits::TEXT_BYTES_MAX;
use crate::names::Qualifier;
use crate::{Budget, Incompatibility, Reference};

/// The import path of the schema itself in its [`Symbols`].
const ROOT_PATH: &str = "";

#[derive(Debug)]
pub(crate) struct ProtobufSchema {
    /// In canonical form.
    file: File,
    symbols: Symbols,
}

impl ProtobufSchema {
    pub fn parse(text: &str, references: &[Reference]) -> Result<Self> {
        let (mut symbols, mut qualifier) = (Symbols::over(built_in::symbols()), Qualifier::default());
        for reference in references {
            let mut file = read(reference.text, &symbols).map_err(|error| reference.locate(error))?;
            link::link(reference.name, &mut file, &mut symbols, &mut qualifier)?;
        }
        let mut file = read(text, &symbols)?;
        link::link(ROOT_PATH, &mut file, &mut symbols, &mut qualifier)?;
        // A descriptor's options can only be decoded once they are defined, which the file may do itself.
        if symbols.has_extensions() {
            file = read(text, &symbols)?;
            link::link(ROOT_PATH, &mut file, &mut symbols, &mut qualifier)?;
        }
        canonical::canonicalize(&mut file, &symbols, &mut qualifier)?;
        Ok(Self { file, symbols })
    }

    pub fn validate(&self) -> Result {
        validate::validate(&self.file)
    }

    pub fn canonical_text(&self) -> String {
        print::print(&self.file)
    }

    pub fn normalized_text(&self) -> String {
        let mut file = self.file.clone();
        canonical::normalize(&mut file);
        print::print(&file)
    }

    pub fn serialized(&self) -> String {
        STANDARD.encode(to_descriptor::encode(&self.file, &self.symbols))
    }

    pub fn record_names(&self) -> Vec<String> {
        self.symbols.record_file(ROOT_PATH).messages.clone()
    }

    pub fn compare(&self, writer: &Self, budget: &mut Budget) -> Checked<Vec<Incompatibility>> {
        compare::compare(&self.symbols, &writer.symbols, ROOT_PATH, budget)
    }
}

fn read(text: &str, symbols: &Symbols) -> Result<File> {
    // Every statement has a character that base64 lacks.
    let Ok(descriptor) = STANDARD.decode(text.trim_ascii()) else { return parse::parse(text) };
    if descriptor.is_empty() {
        return malformed("the schema is empty");
    }
    let text = print::print(&from_descriptor::decode(&descriptor, symbols)?);
    check_limit(text.len(), TEXT_BYTES_MAX, "bytes in canonical form")?;
    parse::parse(&text).map_err(|error| error.within("the text of the FileDescriptorProto"))
}
