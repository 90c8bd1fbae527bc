//! Random writes under compaction: an acknowledged ID never changes its meaning and is never reused.
//!
//! The meaning of an ID is its definition with the texts of all its references. Each seed starts from the log of another
//! registry, and its leader often fails over to a replica that loads the compacted log.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;
use kastle_registry::{
    Context, ContextId, Image, Response, SchemaDefinition, SchemaId, Subject, takeover_records,
};
use serde_json::json;

use crate::support::{ALLOW_ALL, LogRecord, load, replay, replay_into};

const SEEDS: u64 = 60;
const STEPS: usize = 250;
const SUBJECTS: [&str; 5] = ["a", "b", "c", ":.team:a", ":.team:b"];

/// Has Redpanda's keys, an ID conflict, a forgotten version and a deleted highest ID.
const OLD_LOG: &str = r#"
    RECORD {"keytype":"SCHEMA","subject":"b","version":1,"magic":1,"seq":0,"node":0} {"id":1,"schema":$SPACED}
    RECORD {"keytype":"CONFIG","subject":null,"magic":0,"seq":1,"node":0} {"compatibilityLevel":"NONE"}
    RECORD {"keytype":"SCHEMA","subject":"a","version":1,"magic":1} {"id":1,"schema":$B}
    RECORD {"keytype":"SCHEMA","subject":"c","version":9,"magic":1} {"id":30,"schema":$INT}
    RECORD {"keytype":"DELETE_SUBJECT","subject":"c","magic":0} {"subject":"c","version":9}
    RECORD {"keytype":"CLEAR_SUBJECT","subject":"c","magic":0} {"subject":"c"}
    RECORD {"keytype":"CONFIG","subject":":.team:","magic":0} {"compatibilityLevel":"NONE"}
"#;

type Meaning = (SchemaDefinition, Vec<String>);

#[test]
fn compaction_changes_no_image_and_no_id() {
    let mut counts = BTreeMap::new();
    (0..SEEDS).for_each(|seed| run(seed, &mut counts));
    for event in ["import", "import of a deleted ID", "rejected reuse", "reference", "missed tombstone"] {
        assert!(
            counts.get(event).is_some_and(|&count| count >= 10),
            "too few cases of '{event}': {counts:?}"
        );
    }
}

fn run(seed: u64, counts: &mut BTreeMap<&str, usize>) {
    let mut rng = Rng::with_seed(seed);
    let mut leader = load(OLD_LOG);
    leader.append(takeover_records(&leader.image));
    let mut compacted = leader.log.clone();
    let mut meanings: BTreeMap<ContextId, Meaning> = BTreeMap::new();
    // A broker that follows the compacted log from time to time, and so misses tombstones.
    let (mut follower, mut followed) = (Image::default(), 0);
    for step in 0..STEPS {
        let request = random_request(&mut rng);
        let place = format!("seed {seed}, step {step}: {request}");
        let (before, end) = (leader.image.clone(), leader.log.len());
        let result = leader.call(&request, ALLOW_ALL);
        let mut count = |event, happened: bool| *counts.entry(event).or_default() += usize::from(happened);
        count("rejected reuse", result.as_ref().is_err_and(|error| error.message.contains("had this ID")));
        if let Ok(Response::Registered(body)) = result {
            let id = Subject::parse(&body.subject.expect("it has a subject"))
                .context
                .id(body.id.expect("it has an ID"));
            let (is_import, is_new) = (request.contains("\"id\""), before.schema(&id).is_none());
            count("import", is_import);
            count("import of a deleted ID", is_new && meanings.contains_key(&id));
            count("reference", !body.references.is_empty());
            assert!(is_import || !is_new || !meanings.contains_key(&id), "{id} was reused; {place}");
            assert_eq!(
                body.schema.as_ref(),
                leader.image.schema(&id).map(|it| &it.definition.text),
                "{place}"
            );
        }
        check_meanings(&leader.image, &mut meanings, &place);
        compacted.extend_from_slice(&leader.log[end..]);
        if rng.u8(..8) == 0 {
            compact(&mut compacted, &mut rng);
            let loaded = replay(&compacted);
            assert!(is_equivalent(&loaded, &leader.image), "compaction changed the image; {place}");
            leader.image = loaded;
        }
        if rng.u8(..30) == 0 {
            replay_into(&mut follower, compacted.iter().filter(|record| record.offset >= followed));
            followed = leader.log.len() as i64;
            count("missed tombstone", follower.version_count() > leader.image.version_count());
            assert_eq!(ids(&follower), ids(&leader.image), "{place}");
            check_meanings(&follower, &mut meanings, &place);
        }
    }
    assert!(
        is_equivalent(&replay(&leader.log), &leader.image),
        "the full log has another image; seed {seed}"
    );
}

/// Removes any records that a later one replaces, and then any tombstones that have no earlier record of their key.
///
/// That includes each state of the cleaner, which works on a prefix of the log and replaces its segments one at a time.
fn compact(log: &mut Vec<LogRecord>, rng: &mut Rng) {
    let percent = *rng.choice(&[30, 70, 100]).expect("there are three");
    let last: BTreeMap<_, _> = log.iter().map(|it| (it.record.key.clone(), it.offset)).collect();
    log.retain(|it| last[&it.record.key] == it.offset || rng.u8(..100) >= percent);
    let mut seen = BTreeSet::new();
    log.retain(|it| {
        !(seen.insert(it.record.key.clone()) && it.record.value.is_none() && rng.u8(..100) < percent)
    });
}

/// Compares images. The order of conflicting schemas may differ, which has no effect once their ID is pinned.
fn is_equivalent(one: &Image, other: &Image) -> bool {
    let conflict = Context::default().id(SchemaId(1));
    let has_conflict =
        one.all_versions().any(|it| it.context_id() == conflict && Some(&it.schema) != one.schema(&conflict));
    let settings = |image: &Image| {
        SUBJECTS
            .map(Subject::parse)
            .map(|it| (image.effective_config(&it), image.effective_mode(&it), image.highest_id(&it.context)))
    };
    one == other
        || has_conflict
            && one.all_versions().eq(other.all_versions())
            && one.schema(&conflict) == other.schema(&conflict)
            && settings(one) == settings(other)
}

fn ids(image: &Image) -> BTreeSet<ContextId> {
    image.all_versions().map(|version| version.context_id()).collect()
}

fn check_meanings(image: &Image, meanings: &mut BTreeMap<ContextId, Meaning>, place: &str) {
    for id in ids(image) {
        let definition = &image.schema(&id).expect("the ID of a version resolves").definition;
        let references = image.resolve_references(&id.context, definition).expect(place);
        let meaning = (definition.clone(), references.iter().map(|it| it.text.to_owned()).collect());
        assert_eq!(
            *meanings.entry(id.clone()).or_insert_with(|| meaning.clone()),
            meaning,
            "{id} changed; {place}"
        );
    }
    assert!(
        meanings.keys().all(|id| image.highest_id(&id.context) >= Some(id.id)),
        "a highest ID decreased; {place}"
    );
}

fn random_request(rng: &mut Rng) -> String {
    let subject = SUBJECTS[rng.usize(..SUBJECTS.len())];
    let version = ["1", "2", "3", "latest"][rng.usize(..4)];
    let mut body = json!({ "schema": (["$A", "$AB", "$INT", "$OUTER"][rng.usize(..4)]) });
    if body["schema"] == "$OUTER" {
        let (target, version) = (SUBJECTS[rng.usize(..SUBJECTS.len())], [-1, 1, 2][rng.usize(..3)]);
        body["references"] = json!([{ "name": "R", "subject": target, "version": version }]);
    }
    let register = |body: &serde_json::Value| {
        let name = body["schema"].as_str().expect("it is a string");
        format!(
            "POST /subjects/{subject}/versions {}",
            body.to_string().replace(&format!("\"{name}\""), name)
        )
    };
    match rng.u8(..22) {
        0..5 => register(&body),
        5..9 => {
            body["id"] = json!(if subject.starts_with(':') {
                rng.u8(1..6)
            } else {
                [1, 2, 31, 32, 33][rng.usize(..5)]
            });
            body["version"] = json!(rng.u8(..4));
            register(&body)
        }
        9..11 => format!("DELETE /subjects/{subject}"),
        11..13 => format!("DELETE /subjects/{subject}?permanent=true"),
        13..15 => format!("DELETE /subjects/{subject}/versions/{version}"),
        15..17 => format!("DELETE /subjects/{subject}/versions/{version}?permanent=true"),
        17..19 => format!(r#"PUT /mode/{subject}?force={} {{"mode":"IMPORT"}}"#, rng.bool()),
        19 => format!("DELETE /mode/{subject}"),
        20 => {
            format!(r#"PUT /config/{} {{"normalize":{}}}"#, if rng.bool() { subject } else { "" }, rng.bool())
        }
        _ => "DELETE /contexts/.team".to_owned(),
    }
}
