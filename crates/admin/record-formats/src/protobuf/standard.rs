//! The files that registries provide themselves, so that schemas import them without a reference.
//!
//! `google/protobuf` comes with `prost-reflect`, and the others with `schemas`.

use std::sync::LazyLock;

use prost_reflect::{DescriptorPool, MessageDescriptor};
use schemas::protobuf::built_in;

use super::descriptor;
use super::file::{self, SchemaFile};

/// A file that defines only options, which records do not need.
const OPTIONS_FILE: &str = "confluent/meta.proto";

/// Returns the file with this import path, unless it is one of `google/protobuf`.
pub fn file(name: &str) -> Option<SchemaFile> {
    let (_, parsed) = built_in::files().iter().find(|(path, _)| path == name && path != OPTIONS_FILE)?;
    Some(descriptor::convert(parsed).expect("the standard files are valid"))
}

/// Returns a message of any standard file. An `Any` can hold one that its schema does not import.
pub fn message(full_name: &str) -> Option<MessageDescriptor> {
    static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
        let well_known = DescriptorPool::global();
        let well_known =
            well_known.file_descriptor_protos().map(|it| (it.name().to_owned(), SchemaFile::new(it.clone())));
        let others = built_in::files().iter().filter_map(|(path, _)| Some((path.clone(), file(path)?)));
        file::link(well_known.chain(others).collect()).expect("the standard files are valid")
    });
    POOL.get_message_by_name(full_name)
}
