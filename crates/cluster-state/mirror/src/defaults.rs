//! Combines the retention and compaction defaults of a source's brokers, each of which describes topics by its own file.

use std::collections::{BTreeMap, BTreeSet};

use config::{Layers, uniform};

/// Topic configs by key.
pub type Values = BTreeMap<String, String>;

/// Returns the topic keys that remove existing records.
pub fn keys() -> Vec<String> {
    uniform::topic_values(&Values::new(), &Layers::defaults()).into_keys().collect()
}

/// The defaults of a source's brokers.
#[derive(Debug)]
pub struct SourceDefaults {
    /// The distinct responses.
    pub reported: BTreeSet<Values>,
    /// Whether every broker has responded.
    pub is_complete: bool,
}

impl SourceDefaults {
    /// Changes the values that a topic inherits to those that keep the most. The current configs of its `copy` stand in
    /// for a broker that has not responded.
    pub fn relax(&self, inherited: &mut Values, copy: Option<&Values>) {
        let stand_in = copy.filter(|_| !self.is_complete);
        uniform::relax(inherited, self.reported.iter().chain(stand_in).flatten());
    }

    /// Returns a note for each key in which the brokers differ.
    pub fn notes(&self) -> Vec<String> {
        let note = |key: String| {
            let values: BTreeSet<_> = self.reported.iter().filter_map(|it| it.get(&key)).collect();
            (values.len() > 1).then(|| {
                format!(
                    "the source's brokers have different defaults for {key}, {values:?}; copies keep all that any of \
                     them keeps, so correct their config files"
                )
            })
        };
        keys().into_iter().filter_map(note).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::{SourceDefaults, Values};

    #[test]
    fn one_brokers_file_neither_shortens_retention_nor_enables_compaction() {
        for (key, odd, usual) in [
            ("retention.ms", "7", "365"),
            ("retention.bytes", "7", "-1"),
            ("cleanup.policy", "compact,delete", "delete"),
        ] {
            let values = |value: &str| Values::from([(key.to_owned(), value.to_owned())]);
            for (other, is_complete, copy, expected) in
                [(usual, true, odd, usual), (odd, false, usual, usual), (odd, true, usual, odd)]
            {
                let defaults = SourceDefaults { reported: [values(odd), values(other)].into(), is_complete };
                let mut inherited = values(odd);
                defaults.relax(&mut inherited, Some(&values(copy)));
                assert_eq!(inherited, values(expected));
                assert_eq!(defaults.notes().len(), usize::from(other != odd));
            }
        }
    }
}
