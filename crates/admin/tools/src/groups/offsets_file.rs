//! Reads the CSV file of `reset-offsets --from-file`, as Kafka's tool, a spreadsheet or an editor saves it.
//!
//! The columns are `TOPIC,PARTITION,OFFSET`, `GROUP,TOPIC,PARTITION,OFFSET`, or those that a header row names.
//!
//! Invariant: a line with an offset is applied, is reported as that of another group, or fails the whole file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use client::offsets::NamedPartition;
use client::offsets::Offsets;
use model::TopicName;

use crate::failure::{CommandResult, Failure, print_note};

/// The field separators. If several fit equally well, the last one wins: commas also appear inside numbers.
const SEPARATORS: [u8; 4] = *b",|;\t";

/// An error, with the number of its line.
type LineError = (usize, String);

/// The positions of the fields in a line.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Columns {
    group: Option<usize>,
    topic: usize,
    partition: usize,
    offset: usize,
    count: usize,
}

/// Returns the offsets of `group`.
pub fn read(path: &Path, group: &str) -> CommandResult<Offsets> {
    let name = path.display();
    let bytes = std::fs::read(path)
        .map_err(|error| Failure::usage(format!("cannot read {name}: {error}; check the path")))?;
    let mut groups = parse(&bytes, group).map_err(|(line, cause)| {
        Failure::usage(format!(
            "cannot read {name}:{line}: {cause}; expected TOPIC,PARTITION,OFFSET, as printed by --export"
        ))
    })?;
    let offsets = groups.remove(group);
    let others = groups.into_keys().collect::<Vec<_>>().join(", ");
    match (offsets, others.is_empty()) {
        (Some(offsets), true) => Ok(offsets),
        (Some(offsets), false) => {
            print_note(format_args!("skipping the lines of other groups in {name}: {others}"));
            Ok(offsets)
        }
        (None, true) => Err(Failure::usage(format!("cannot read {name}: it has no offsets"))),
        (None, false) => Err(Failure::usage(format!(
            "cannot read {name}: it has no offsets of group {group}, only of {others}; check the name"
        ))),
    }
}

/// Returns the offsets by group. Those without a group column belong to `group`.
fn parse(bytes: &[u8], group: &str) -> Result<BTreeMap<String, Offsets>, LineError> {
    let rows = rows(bytes, group);
    // Titles above a header row have too few fields to be offsets.
    let is_title =
        |fields: &[String]| fields.iter().flat_map(|it| it.split(SEPARATORS.map(char::from))).count() < 3;
    let titles =
        rows.iter().position(|(_, fields)| !is_title(fields)).filter(|at| header(&rows[*at].1).is_some());
    let (mut layout, mut first_lines) = (None::<(usize, Columns)>, BTreeMap::new());
    let mut groups: BTreeMap<String, Offsets> = BTreeMap::new();
    for (number, fields) in &rows[titles.unwrap_or(0)..] {
        let at_line = |cause: String| (*number, cause);
        if let Some(named) = header(fields) {
            layout = Some((*number, named.map_err(at_line)?));
            continue;
        }
        let (first, columns) = *layout.get_or_insert((*number, Columns::unnamed(fields.len() == 4)));
        if fields.len() > columns.count
            || fields.len() <= columns.offset.max(columns.topic).max(columns.partition)
        {
            let hint =
                if fields.len() > columns.count { ", as if a number had a thousands separator" } else { "" };
            let expected = if first == *number {
                String::new()
            } else {
                format!(" where line {first} has {}", columns.count)
            };
            return Err(at_line(format!("found {} fields{expected}{hint}", fields.len())));
        }
        let (owner, partition, offset) = columns.entry(fields, group).map_err(at_line)?;
        if let Some(earlier) = first_lines.insert((owner, partition.clone()), *number) {
            return Err(at_line(format!(
                "{partition} is a duplicate of line {earlier}; keep one of the two"
            )));
        }
        groups.entry(owner.to_owned()).or_default().insert(partition, offset);
    }
    Ok(groups)
}

/// Returns the fields of each line with its number, without comments, empty lines and empty columns.
fn rows(bytes: &[u8], group: &str) -> Vec<(usize, Vec<String>)> {
    let text = String::from_utf8_lossy(&config::without_byte_order_mark(bytes)).replace("\r\n", "\n");
    let is_comment =
        |line: &str| line.starts_with("sep=") || (line.starts_with('#') && !group.starts_with('#'));
    let lines: Vec<(usize, &str)> =
        (1..).zip(text.split(['\n', '\r'])).filter(|(_, line)| !is_comment(line)).collect();
    let fitting = |separator: &u8| {
        lines.iter().filter(|(_, line)| line.split(char::from(*separator)).count() >= 3).count()
    };
    let separator = SEPARATORS.into_iter().max_by_key(fitting).unwrap_or(b',');
    let rows = lines.iter().map(|(number, line)| (*number, fields(line, separator)));
    let mut rows: Vec<(usize, Vec<String>)> = rows.filter(|(_, fields)| !fields.is_empty()).collect();
    let used: BTreeSet<usize> =
        rows.iter().flat_map(|(_, fields)| (0..fields.len()).filter(|at| !fields[*at].is_empty())).collect();
    for (_, fields) in &mut rows {
        *fields = used.range(..fields.len()).map(|at| std::mem::take(&mut fields[*at])).collect();
    }
    rows
}

/// Splits a line, without the empty fields at its end.
fn fields(line: &str, separator: u8) -> Vec<String> {
    let mut reader =
        csv::ReaderBuilder::new().has_headers(false).delimiter(separator).from_reader(line.as_bytes());
    let record = reader.records().flatten().next().unwrap_or_default();
    let is_padding = |it: char| it.is_whitespace() || matches!(it, '"' | '\u{feff}' | '\u{200b}');
    let mut fields: Vec<String> =
        record.iter().map(|field| field.trim_matches(is_padding).to_owned()).collect();
    while fields.pop_if(|field| field.is_empty()).is_some() {}
    fields
}

/// Returns the columns that a header row names, or `None` if the line is not one.
fn header(fields: &[String]) -> Option<Result<Columns, String>> {
    let names: Vec<String> =
        fields.iter().map(|it| it.replace(|it: char| !it.is_alphanumeric(), "").to_lowercase()).collect();
    let find = |known: &[&str]| names.iter().position(|name| known.contains(&name.as_str()));
    let (topic, partition) = (find(&["topic", "topicname"])?, find(&["partition", "partitionid"])?);
    let is_offset =
        |at: &usize| names[*at].contains("offset") || ["new", "target"].contains(&names[*at].as_str());
    let offsets: Vec<usize> = (0..names.len()).filter(is_offset).collect();
    let group = names.iter().position(|name| name.contains("group") || name == "consumer");
    Some(match offsets[..] {
        [offset] => Ok(Columns { group, topic, partition, offset, count: fields.len() }),
        _ => Err(format!("the header names {} columns of offsets instead of one", offsets.len())),
    })
}

impl Columns {
    fn unnamed(has_group: bool) -> Self {
        let topic = usize::from(has_group);
        Self {
            group: has_group.then_some(0),
            topic,
            partition: topic + 1,
            offset: topic + 2,
            count: topic + 3,
        }
    }

    /// Returns the group, partition and offset of a line.
    fn entry<'a>(
        self,
        fields: &'a [String],
        group: &'a str,
    ) -> Result<(&'a str, NamedPartition, i64), String> {
        let owner = self.group.map_or(group, |at| fields.get(at).map_or("", String::as_str));
        let topic = &fields[self.topic];
        if owner.is_empty() {
            return Err("the group is missing".to_owned());
        }
        if owner != group && topic.parse::<u32>().is_ok() {
            return Err(format!(
                "it is unclear whether {owner} is a group, or the offset has a thousands separator"
            ));
        }
        TopicName::new(topic).map_err(|error| format!("{topic:?} is not a topic name: {error}"))?;
        let partition = number(&fields[self.partition], "a partition number")?;
        Ok((owner, NamedPartition::new(topic, partition), number(&fields[self.offset], "an offset")?))
    }
}

/// Parses a number from 0. A spreadsheet may add zero decimals, but three of them could be thousands.
fn number<T: TryFrom<u64>>(text: &str, noun: &str) -> Result<T, String> {
    let whole = [".0", ".00", ",0", ",00"].iter().find_map(|zeros| text.strip_suffix(zeros)).unwrap_or(text);
    let parsed = whole.parse::<u64>().ok().and_then(|number| T::try_from(number).ok());
    parsed.ok_or_else(|| {
        format!("{text:?} is not {noun}: write only digits, without a sign, an exponent or separators")
    })
}

#[cfg(test)]
mod tests {
    use super::parse;

    /// Returns the offsets as `GROUP/PARTITION=OFFSET`, or the error as `LINE: CAUSE`.
    fn parsed(bytes: &[u8]) -> String {
        let groups = match parse(bytes, "g") {
            Ok(groups) => groups,
            Err((line, cause)) => return format!("{line}: {cause}"),
        };
        let entries = groups.iter().flat_map(|(group, offsets)| {
            offsets.iter().map(move |(partition, offset)| format!("{group}/{partition}={offset}"))
        });
        entries.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn ordinary_files_have_the_same_offsets() {
        const EXPECTED: &str = "g/t-0=5 g/t-1=1500";
        for text in [
            "t,0,5\nt,1,1500",
            "g,t,0,5\ng,t,1,1500\n",
            "\u{feff}t,0,5\r\n\r\n,,\r\nt,1,1500,\r\n",
            "t;0;5\rt;1;1500,0\r",
            ",t,0,,5\n,t,1,,1500\n",
            "t\t0\t5\nt\t1\t1500\t\n",
            "\"t\",\"0\",\"5\"\n t , \"1\" , 1500.0 \n",
            "# saved today\nsep=;\ntopic;partition;offset\nt;0;5\nt;1;1500\n",
            "Offsets, before the release\n\nGROUP,TOPIC,PARTITION,NEW-OFFSET\ng,t,0,5\ng,t,1,1500\n",
            ",Offset,Partition,Topic,Note\n,5,0,t,\"a, b\"\n,1500,1,t\n",
        ] {
            assert_eq!(parsed(text.as_bytes()), EXPECTED, "{text}");
            let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            assert_eq!(parsed(&utf16), EXPECTED, "{text}");
        }
        assert_eq!(parsed(b"g,t,0,5\n\"a,b\",t,0,9\n"), "a,b/t-0=9 g/t-0=5");
    }

    #[test]
    fn an_ambiguous_line_is_named_with_its_cause() {
        for (text, expected) in [
            ("t,0,5\n\nt,1,1,500", "3: found 4 fields where line 1 has 3, as if a number had a thousands"),
            ("t,1,1,500\nt,0,5", "1: it is unclear whether t is a group"),
            ("g,t,0,5\nt,1,1,500", "2: it is unclear whether t is a group"),
            ("g,t,0,5\nt,1,7", "2: found 3 fields where line 1 has 4"),
            ("t,0,5\nother,t,1,7", "2: found 4 fields"),
            ("t,0,5\nt,1,\"1,500\"", "2: \"1,500\" is not an offset"),
            ("t;0;1.000", "1: \"1.000\" is not an offset"),
            ("t;0;1,500,000", "1: \"1,500,000\" is not an offset"),
            ("t,0,1.5E+10", "1: \"1.5E+10\" is not an offset"),
            ("topic,partition,current-offset,target\nt,0,5,9", "1: the header names 2 columns"),
            ("t;0;5\ntopic,partition,offset\nt,1,7", "1: found 1 fields"),
            ("t,0,-1", "1: \"-1\" is not an offset"),
            ("t,x,5", "1: \"x\" is not a partition number"),
            ("t,0,5\nt,1,", "2: found 2 fields"),
            ("t,0,5\nt,1,6\nt,0,7", "3: t-0 is a duplicate of line 1"),
            ("t,0,5\nt,0,5", "2: t-0 is a duplicate of line 1"),
            ("topic,partition,current-offset,log-end-offset\nt,0,5,9", "1: the header names 2 columns"),
        ] {
            assert!(parsed(text.as_bytes()).starts_with(expected), "{text}: {}", parsed(text.as_bytes()));
        }
    }
}
