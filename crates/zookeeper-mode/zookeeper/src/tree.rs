//! An in-memory copy of one Kafka cluster's znodes.

use std::collections::BTreeMap;

/// Kafka's znodes directly under the chroot.
pub(crate) const ROOTS: &[&str] = &[
    "admin",
    "brokers",
    "cluster",
    "config",
    "consumers",
    "controller",
    "controller_epoch",
    "delegation_token",
    "feature",
    "isr_change_notification",
    "kafka-acl",
    "kafka-acl-changes",
    "kafka-acl-extended",
    "kafka-acl-extended-changes",
    "latest_producer_id_block",
    "log_dir_event_notification",
    "migration",
];

/// One znode. Null data is represented as empty data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Znode {
    pub data: Vec<u8>,
    /// The number of changes to the data.
    pub version: i32,
    /// The zxid of the transaction that created the znode.
    pub czxid: i64,
    /// The time of the last data change, in milliseconds since 1970.
    pub mtime: i64,
    /// The owning session of an ephemeral znode; zero for a persistent one.
    pub ephemeral_owner: i64,
}

/// Kafka's znodes, by their path relative to the chroot.
///
/// Other znodes directly under the chroot are included by name only, without data or children.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ZnodeTree {
    znodes: BTreeMap<String, Znode>,
}

impl ZnodeTree {
    /// Inserts or replaces a znode. Its parents need not exist.
    pub fn insert(&mut self, path: impl Into<String>, znode: Znode) {
        self.znodes.insert(path.into(), znode);
    }

    pub(crate) fn get_mut(&mut self, path: &str) -> Option<&mut Znode> {
        self.znodes.get_mut(path)
    }

    pub(crate) fn remove(&mut self, path: &str) -> Option<Znode> {
        self.znodes.remove(path)
    }

    pub fn get(&self, path: &str) -> Option<&Znode> {
        self.znodes.get(path)
    }

    pub fn len(&self) -> usize {
        self.znodes.len()
    }

    pub fn is_empty(&self) -> bool {
        self.znodes.is_empty()
    }

    /// Iterates over all znodes in path order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Znode)> {
        self.znodes.iter().map(|(path, znode)| (path.as_str(), znode))
    }

    /// Iterates over the descendants of `path` in path order, with paths relative to it.
    pub(crate) fn descendants<'a>(
        &'a self,
        path: &str,
    ) -> impl Iterator<Item = (&'a str, &'a Znode)> + use<'a> {
        let root = format!("{path}/");
        let length = root.len();
        let from = self.znodes.range(root.clone()..);
        from.take_while(move |(path, _)| path.starts_with(&root))
            .map(move |(path, znode)| (&path[length..], znode))
    }

    /// Iterates over the direct children of `path`, with their names. Scans all descendants.
    pub(crate) fn children<'a>(&'a self, path: &str) -> impl Iterator<Item = (&'a str, &'a Znode)> + use<'a> {
        self.descendants(path).filter(|(name, _)| !name.contains('/'))
    }
}

impl FromIterator<(String, Znode)> for ZnodeTree {
    fn from_iter<I: IntoIterator<Item = (String, Znode)>>(znodes: I) -> Self {
        Self { znodes: znodes.into_iter().collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::{Znode, ZnodeTree};

    #[test]
    fn children_exclude_deeper_descendants_and_siblings() {
        let paths = ["/a", "/a/b", "/a/b-c", "/a/b/d", "/a/b0", "/a-b", "/a0/x"];
        let tree: ZnodeTree = paths.into_iter().map(|path| (path.to_owned(), Znode::default())).collect();
        let children: Vec<&str> = tree.children("/a").map(|(name, _)| name).collect();
        assert_eq!(children, ["b", "b-c", "b0"]);
        let below: Vec<&str> = tree.descendants("/a").map(|(name, _)| name).collect();
        assert_eq!(below, ["b", "b-c", "b/d", "b0"]);
    }
}
