//! Parses partition selections: `TOPIC` or `TOPIC:0,2`.

use std::str::FromStr;

/// A topic with a selection of its partitions. An empty list selects all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicSelection {
    pub topic: String,
    pub partitions: Vec<i32>,
}

impl FromStr for TopicSelection {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (topic, partitions) =
            text.split_once(':').map_or((text, None), |(topic, rest)| (topic, Some(rest)));
        if topic.is_empty() {
            return Err("the topic is missing; use TOPIC or TOPIC:0,2".to_owned());
        }
        let parse = |number: &str| {
            let parsed = number.trim().parse::<i32>().ok().filter(|number| *number >= 0);
            parsed.ok_or_else(|| format!("{number:?} is not a partition number; use TOPIC:0,2"))
        };
        let numbers = partitions.into_iter().flat_map(|text| text.split(','));
        let partitions = numbers.map(parse).collect::<Result<Vec<_>, _>>()?;
        Ok(Self { topic: topic.to_owned(), partitions })
    }
}

#[cfg(test)]
mod tests {
    use super::TopicSelection;

    #[test]
    fn topic_selection_is_parsed() {
        let check = |text: &str, topic: &str, partitions: &[i32]| {
            let scope: TopicSelection = text.parse().expect("a valid selection");
            assert_eq!((scope.topic.as_str(), &scope.partitions[..]), (topic, partitions), "{text}");
        };
        check("t", "t", &[]);
        check("t:0", "t", &[0]);
        check("t:3,1", "t", &[3, 1]);
        for invalid in ["", ":1", "t:", "t:x", "t:-1"] {
            assert!(invalid.parse::<TopicSelection>().is_err(), "{invalid}");
        }
    }
}
