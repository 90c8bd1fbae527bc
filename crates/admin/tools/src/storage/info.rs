//! `kastle storage info`: reports on a node's log directories. Exits with 1 if there is a problem.

use std::path::{Path, PathBuf};

use clap::Args;
use disk::{Disk, RealDisk};
use log::dirs::identity::MetaProperties;
use node_setup::config_file;

use crate::failure::{CommandResult, Failure, print_lines};

#[derive(Args)]
pub struct Arguments {
    /// Path of the node's server.properties.
    #[arg(short, long, value_name = "FILE")]
    config: PathBuf,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    let config = config_file::load(&arguments.config, &[], "inspect the directories")?;
    let report = StorageReport::collect(&RealDisk, &config.all_dirs());
    print_lines(&report.text())?;
    if report.problems.is_empty() { Ok(()) } else { Err(Failure::rejected("")) }
}

/// The directories, metadata and problems that were found.
#[derive(Default)]
struct StorageReport {
    dirs: Vec<String>,
    metadata: Option<MetaProperties>,
    problems: Vec<String>,
}

impl StorageReport {
    fn collect(disk: &dyn Disk, dirs: &[PathBuf]) -> Self {
        let mut report = Self::default();
        let mut sorted = dirs.to_vec();
        sorted.sort();
        for dir in &sorted {
            report.inspect(disk, dir);
        }
        report
    }

    fn inspect(&mut self, disk: &dyn Disk, dir: &Path) {
        let display_path = dir.display();
        match disk.exists(dir) {
            Ok(true) => {}
            Ok(false) => return self.problems.push(format!("{display_path} does not exist")),
            Err(error) => return self.problems.push(format!("{display_path}: {error}")),
        }
        // Listing fails if the path is a file.
        if let Err(error) = disk.list(dir) {
            return self.problems.push(format!("{display_path} is not a readable directory: {error}"));
        }
        self.dirs.push(display_path.to_string());
        match (MetaProperties::read(disk, dir), &self.metadata) {
            (Err(error), _) => self.problems.push(error.to_string()),
            (Ok(None), _) => self.problems.push(format!("{display_path} is not formatted.")),
            (Ok(found), None) => self.metadata = found,
            (Ok(Some(found)), Some(first)) if found.cluster != first.cluster || found.node != first.node => {
                let MetaProperties { cluster, node, .. } = found;
                self.problems.push(format!(
                    "{display_path} belongs to node {node} of cluster {cluster}, unlike the other directories"
                ));
            }
            _ => {}
        }
    }

    fn text(&self) -> String {
        let mut parts = Vec::new();
        let list = |noun: &str, plural: &str, lines: &[String]| {
            let title = if lines.len() == 1 { noun } else { plural };
            format!("{title}:\n{}", lines.iter().map(|line| format!("  {line}\n")).collect::<String>())
        };
        if !self.dirs.is_empty() {
            parts.push(list("Found log directory", "Found log directories", &self.dirs));
        }
        if let Some(MetaProperties { cluster, node, directory }) = &self.metadata {
            parts.push(format!(
                "Found metadata: {{cluster.id={cluster}, directory.id={directory}, node.id={node}, version=1}}\n"
            ));
        }
        if !self.problems.is_empty() {
            parts.push(list("Found problem", "Found problems", &self.problems));
        }
        parts.join("\n")
    }
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};

    use disk::Disk;
    use disk::{MemDisk, write_atomically};
    use log::dirs::identity::{META_PROPERTIES, MetaProperties};
    use model::{NodeId, Uuid};

    use super::StorageReport;

    /// Checks the report for the `configured` directories, given those that exist and the cluster id of each
    /// formatted one.
    fn check(existing: &[&str], formatted: &[(&str, u128)], configured: &[&str], expected: &str) {
        let disk = MemDisk::new();
        for dir in existing {
            disk.create_dir_all(Path::new(dir)).expect("no fault");
        }
        for (dir, cluster) in formatted {
            let meta = MetaProperties {
                cluster: Uuid::from_u128(*cluster).into(),
                node: NodeId::new(1),
                directory: Uuid::from_u128(1 << 100),
            };
            write_atomically(&disk, &Path::new(dir).join(META_PROPERTIES), meta.to_text().as_bytes())
                .expect("no fault");
        }
        let configured: Vec<PathBuf> = configured.iter().map(PathBuf::from).collect();
        assert_eq!(StorageReport::collect(&disk, &configured).text(), expected);
    }

    const META: &str = "Found metadata: {cluster.id=AAAAAAAAAAAAAAAAAAAAyA, directory.id=AAAAEAAAAAAAAAAAAAAAAA, \
                        node.id=1, version=1}\n";

    #[test]
    fn report_lists_directories_and_problems() {
        check(
            &["/a", "/b"],
            &[("/a", 200), ("/b", 200)],
            &["/b", "/a"],
            &format!("Found log directories:\n  /a\n  /b\n\n{META}"),
        );
        check(
            &["/a"],
            &[("/a", 200)],
            &["/a", "/b"],
            &format!("Found log directory:\n  /a\n\n{META}\nFound problem:\n  /b does not exist\n"),
        );
        check(
            &["/a"],
            &[],
            &["/a"],
            "Found log directory:\n  /a\n\nFound problem:\n  /a is not formatted.\n",
        );
        check(&[], &[], &["/a", "/b"], "Found problems:\n  /a does not exist\n  /b does not exist\n");
    }
}
