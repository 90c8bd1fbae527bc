//! The declaration of tagged fields (KIP-482) that Kastle adds to Kafka's requests, responses and stored records.

/// Declares private tags as constants, beside the code that encodes their fields.
///
/// ```text
/// model::private_tags! {
///     /// Marks a log as non-empty.
///     HAS_RECORDS: i32 = 0x4b49 in ["AssignReplicasToDirsRequest.PartitionData"];
/// }
/// ```
///
/// The list names the structs that have the field: `Record`, `Message` or `Message.NestedStruct`. A test of
/// `kastle-codegen` reads the declarations from the source, and enforces the rules in `proto/README.md`.
#[macro_export]
macro_rules! private_tags {
    ($($(#[$doc:meta])* $vis:vis $name:ident: $type:ty = $tag:literal in [$($owner:literal),+ $(,)?];)+) => {
        $($(#[$doc])* $vis const $name: $type = $tag;)+
    };
}
