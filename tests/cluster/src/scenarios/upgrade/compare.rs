//! Compares the JSON output of steps with the reference.
//!
//! Every key of the reference must exist and have an equal value, unless the step says that it varies. New keys are
//! allowed, as in the support policy.

use std::mem::discriminant;

use serde_json::Value;

use super::runner::{StepOutput, StepResult};
use super::script::Step;

#[derive(Clone, Copy, PartialEq)]
enum Strictness {
    Values,
    /// Only keys and types. Some element of an array must have the structure of the reference's first one.
    Structure,
}

/// Returns the failures and the differences in one run of a section.
pub fn section(steps: &[Step], reference: &[StepOutput], results: &[StepResult]) -> Vec<String> {
    let mut found = Vec::new();
    for ((step, expected), result) in steps.iter().zip(reference).zip(results) {
        match result {
            Ok(actual) => found
                .extend(output(step, expected, actual).iter().map(|it| format!("{}: {it}", step.command))),
            Err(failure) => found.push(failure.clone()),
        }
    }
    found
}

fn output(step: &Step, expected: &[Value], actual: &[Value]) -> Vec<String> {
    let strictness = Strictness::Values.below(step, "$");
    match (expected, actual) {
        ([expected], [actual]) => value(step, strictness, "$", expected, actual),
        _ => array(step, strictness, "$", expected, actual),
    }
}

fn value(step: &Step, strictness: Strictness, path: &str, expected: &Value, actual: &Value) -> Vec<String> {
    match (expected, actual) {
        (Value::Object(expected), Value::Object(actual)) => {
            let compare = |(key, expected): (&String, &Value)| match actual.get(key) {
                None => vec![format!("{path}.{key} is missing")],
                Some(_) if step.ignored_keys.contains(key) => Vec::new(),
                Some(actual) => {
                    value(step, strictness.below(step, key), &format!("{path}.{key}"), expected, actual)
                }
            };
            expected.iter().flat_map(compare).collect()
        }
        (Value::Array(expected), Value::Array(actual)) => array(step, strictness, path, expected, actual),
        _ if expected == actual => Vec::new(),
        _ if strictness == Strictness::Structure && discriminant(expected) == discriminant(actual) => {
            Vec::new()
        }
        _ => vec![format!("{path} is {actual} instead of {expected}")],
    }
}

fn array(
    step: &Step,
    strictness: Strictness,
    path: &str,
    expected: &[Value],
    actual: &[Value],
) -> Vec<String> {
    let element = |index: usize, expected| {
        value(step, strictness, &format!("{path}[{index}]"), expected, &actual[index])
    };
    match (strictness, expected.first()) {
        (Strictness::Structure, None) => Vec::new(),
        (Strictness::Structure, Some(first)) => {
            let closest = (0..actual.len()).map(|index| element(index, first)).min_by_key(Vec::len);
            closest.unwrap_or_else(|| vec![format!("{path} is empty")])
        }
        (Strictness::Values, _) if expected.len() == actual.len() => {
            expected.iter().enumerate().flat_map(|(index, expected)| element(index, expected)).collect()
        }
        (Strictness::Values, _) => {
            vec![format!("{path} is {} instead of {}", Value::from(actual), Value::from(expected))]
        }
    }
}

impl Strictness {
    fn below(self, step: &Step, key: &str) -> Self {
        if step.varying_keys.iter().any(|it| it == key) { Self::Structure } else { self }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Deserializer;

    use super::{Step, StepOutput, output};

    /// Compares two outputs in which the key `v` varies and `i` is ignored.
    fn check(reference: &str, actual: &str, expected: &[&str]) {
        let parse = |text: &str| -> StepOutput {
            Deserializer::from_str(&text.replace('\'', "\""))
                .into_iter()
                .map(|it| it.expect("JSON"))
                .collect()
        };
        let step = Step { varying_keys: vec!["v".into()], ignored_keys: vec!["i".into()], ..Step::default() };
        assert_eq!(output(&step, &parse(reference), &parse(actual)), expected);
    }

    #[test]
    fn keys_may_be_added_but_not_removed() {
        check("[{'a':1}]", "[{'a':1,'b':2}]", &[]);
        check("[{'a':1,'b':null}]", "[{'a':1}]", &["$[0].b is missing"]);
        check("{'i':1,'v':1}", "{}", &["$.i is missing", "$.v is missing"]);
    }

    #[test]
    fn values_their_order_and_their_number_must_be_equal() {
        check("{'a':{'b':1}}", "{'a':{'b':2}}", &["$.a.b is 2 instead of 1"]);
        check("[1,2]", "[2,1]", &["$[0] is 2 instead of 1", "$[1] is 1 instead of 2"]);
        check("{'a':[]}", "{'a':[1]}", &["$.a is [1] instead of []"]);
        check("1 2", "1 3", &["$[1] is 3 instead of 2"]);
        check("{}", "", &["$ is [] instead of [{}]"]);
    }

    #[test]
    fn a_varying_value_keeps_its_structure() {
        check("{'v':[{'a':1}]}", "{'v':[{'b':1},{'a':2}]}", &[]);
        check("{'v':[]}", "{'v':[1]}", &[]);
        check("{'v':[{'a':1}]}", "{'v':[{'b':1}]}", &["$.v[0].a is missing"]);
        check("{'v':[1]}", "{'v':[]}", &["$.v is empty"]);
        check("{'v':1}", "{'v':null}", &["$.v is null instead of 1"]);
        check("{'v':1,'w':1}", "{'v':2,'w':2}", &["$.w is 2 instead of 1"]);
    }

    #[test]
    fn an_ignored_value_may_change_its_type() {
        check("{'i':1,'v':{'i':[1]}}", "{'i':null,'v':{'i':[]}}", &[]);
    }
}
