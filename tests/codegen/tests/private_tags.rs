//! Checks the tags of `model::private_tags` against each other, and against Kafka's own in the schemas.

use std::collections::BTreeMap;
use std::fs;

use kastle_codegen::schema::{self, Field};
use kastle_codegen::{api, root};
use model::private_tags::{ALL, PrivateTag, TAG_MIN};

/// The fields of each struct, by the name that [`PrivateTag::structs`] uses.
type Structs = BTreeMap<String, Vec<Field>>;

fn kafka_structs() -> Structs {
    // The principal of a forwarded request has no schema here, and no tags in Kafka.
    let mut structs = Structs::from([("DefaultPrincipalData".to_owned(), Vec::new())]);
    for name in ["metadata", "control", "offsets", "shares", "transactions", "kafka/shared"] {
        let text = fs::read_to_string(root().join(format!("proto/{name}.schema"))).expect("a schema");
        for (name, fields) in parse(&text) {
            structs.entry(name).or_default().extend(fields);
        }
    }
    for message in api::load().apis.into_iter().flat_map(|api| [api.request, api.response]) {
        let outer = message.root().name.clone();
        for item in message.items {
            let name = if item.name == outer { item.name } else { format!("{outer}.{}", item.name) };
            structs.insert(name, item.fields);
        }
    }
    structs
}

fn parse(text: &str) -> Structs {
    schema::parse(text).expect("a valid schema").items.into_iter().map(|it| (it.name, it.fields)).collect()
}

fn problems(listed: &[PrivateTag], structs: &Structs) -> Vec<String> {
    let (mut problems, mut owners) = (Vec::new(), BTreeMap::new());
    for PrivateTag { name, tag, structs: users } in listed {
        if *tag < TAG_MIN {
            problems.push(format!("{name} is in Kafka's range"));
        }
        for user in *users {
            if !structs.contains_key(*user) {
                problems.push(format!("{name} names the unknown struct {user}"));
            }
            if let Some(other) = owners.insert((user, tag), name) {
                problems.push(format!("{name} collides with {other} in {user}"));
            }
        }
    }
    for (name, fields) in structs {
        for field in fields {
            let is_listed = field.private_tag.is_some_and(|it| it.structs.contains(&name.as_str()));
            if !is_listed && field.tags().any(|(tag, _)| tag >= TAG_MIN) {
                problems.push(format!("{name}.{} has a private tag that is not listed for it", field.name));
            }
        }
    }
    problems
}

#[test]
fn private_tags_are_listed_and_do_not_collide() {
    assert_eq!(problems(ALL, &kafka_structs()), [""; 0]);
}

#[test]
fn collisions_and_unlisted_tags_are_found() {
    let listed = [
        PrivateTag { name: "LOW", tag: 0, structs: &["A"] },
        PrivateTag { name: "ONE", tag: 9100, structs: &["A", "B"] },
        PrivateTag { name: "TWO", tag: 9100, structs: &["A"] },
    ];
    let structs = parse("struct A\n  a int8 tag 0\n  b int8 tag 9100\n  c int8 tag CAUSE\n");
    let expected = [
        "LOW is in Kafka's range",
        "ONE names the unknown struct B",
        "TWO collides with ONE in A",
        "A.b has a private tag that is not listed for it",
        "A.c has a private tag that is not listed for it",
    ];
    assert_eq!(problems(&listed, &structs), expected);
}
