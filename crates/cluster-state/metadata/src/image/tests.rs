//! Replay tests written as text (see `text`), and property tests over random records.

mod delta;
mod invalid;
mod random;
mod replay;
mod text;

use model::Offset;
use record_schemas::metadata::MetadataRecord;

use super::*;

/// Builds an image from `before`, replays `script`, and compares the final state of the changed resources
/// with `expected`.
fn check(before: &str, script: &str, expected: &str) {
    let mut image = image_from(before);
    let mut changes = MetadataDelta::default();
    let mut result = Ok(());
    for (line, record) in text::records(script).iter().enumerate() {
        result = image.replay(Offset::new(line as i64), record, &mut changes);
        if result.is_err() {
            break;
        }
    }
    let actual = match result {
        Ok(()) => {
            image.check(&changes);
            check_all_invariants(&image);
            text::render(&image, &changes)
        }
        Err(error) => vec![format!("error: {error}")],
    };
    assert_eq!(actual, text::lines(expected));
}

fn image_from(script: &str) -> Image {
    replay_all(&text::records(script)).0
}

fn replay_all(records: &[MetadataRecord]) -> (Image, MetadataDelta) {
    let (mut image, mut changes) = (Image::default(), MetadataDelta::default());
    for (offset, record) in records.iter().enumerate() {
        let result = image.replay(Offset::new(offset as i64), record, &mut changes);
        result.unwrap_or_else(|error| panic!("{error}: {record:?}"));
    }
    (image, changes)
}

/// Checks the invariants of the whole image, and recomputes the index by broker.
fn check_all_invariants(image: &Image) {
    image.check(&MetadataDelta::between(&Image::default(), image));
    let mut counts: imbl::OrdMap<NodeId, imbl::OrdMap<TopicId, u32>> = imbl::OrdMap::new();
    for topic in image.topics() {
        for (_, partition) in topic.partitions() {
            for node in &partition.replicas {
                *counts.entry(*node).or_default().entry(topic.id).or_default() += 1;
            }
        }
    }
    assert_eq!(image.topics.by_broker, counts, "the index by broker is wrong");
}
