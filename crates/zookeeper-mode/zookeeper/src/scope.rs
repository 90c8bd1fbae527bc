//! Decides which of a server's znodes belong to the Kafka cluster.

use crate::tree::ROOTS;

/// A chroot, which classifies the server's paths.
#[derive(Clone, Debug)]
pub(crate) struct ChrootScope {
    /// Empty for the server's root; otherwise starts with a slash and does not end with one.
    chroot: String,
}

/// The relation of a server path to the cluster.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum PathOwner<'a> {
    /// One of Kafka's znodes, with its path relative to the chroot.
    Kafka(&'a str),
    /// Another application's znode directly under the chroot.
    Foreign(&'a str),
    Outside,
}

impl ChrootScope {
    /// Accepts any spelling of a chroot: `/kafka`, `kafka/`, `/` or empty.
    pub fn new(chroot: &str) -> Self {
        let names: Vec<&str> = chroot.split('/').filter(|name| !name.is_empty()).collect();
        Self { chroot: names.iter().map(|name| format!("/{name}")).collect() }
    }

    pub fn classify<'a>(&self, path: &'a str) -> PathOwner<'a> {
        let Some(relative) = path.strip_prefix(self.chroot.as_str()) else { return PathOwner::Outside };
        let mut names = relative.split('/');
        let (Some(""), Some(root)) = (names.next(), names.next()) else { return PathOwner::Outside };
        match names.next() {
            _ if ROOTS.contains(&root) => PathOwner::Kafka(relative),
            // `/zookeeper` belongs to the server itself.
            None if !root.is_empty() && root != "zookeeper" => PathOwner::Foreign(relative),
            _ => PathOwner::Outside,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{ChrootScope, PathOwner};

    #[test]
    fn only_kafkas_znodes_below_the_chroot_belong_to_the_cluster() {
        for chroot in ["/a/b", "a/b/", "//a//b"] {
            let scope = ChrootScope::new(chroot);
            assert_eq!(scope.classify("/a/b/brokers/ids/1"), PathOwner::Kafka("/brokers/ids/1"));
            assert_eq!(scope.classify("/a/b/controller"), PathOwner::Kafka("/controller"));
            assert_eq!(scope.classify("/a/b/other"), PathOwner::Foreign("/other"));
            for outside in ["/a/b/other/x", "/a/b", "/a/b/", "/a/bc/brokers", "/brokers", "/a/b-brokers"] {
                assert_eq!(scope.classify(outside), PathOwner::Outside, "{outside}");
            }
        }
        for root in ["", "/"] {
            assert_eq!(ChrootScope::new(root).classify("/brokers"), PathOwner::Kafka("/brokers"));
            assert_eq!(ChrootScope::new(root).classify("/zookeeper"), PathOwner::Outside);
            assert_eq!(ChrootScope::new(root).classify("/"), PathOwner::Outside);
        }
    }
}
