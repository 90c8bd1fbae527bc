//! Restores file ownership after a migration step. Operators often run it as root, while Kafka and Kastle run
//! as another user, who must own all new files in the node's directories.

use std::os::unix::fs::{MetadataExt, chown, lchown};
use std::path::{Path, PathBuf};
use std::{fs, io};

use disk::RealDisk;

use crate::step_error::{StepResult, migration_error};
use crate::{KafkaNode, OfflineMigration};

/// The depth of a log directory: partition directories, including the metadata log's, and their files.
const DEPTH: usize = 2;
const ROOT: u32 = 0;

/// Gives the new files in the migrated nodes' directories to each directory's owner. Each new properties file
/// gets the owner and mode of the old one.
pub fn restore_after_migration(takeover: &OfflineMigration) -> StepResult {
    for node in &takeover.nodes {
        restore_directories(&node.old)?;
        restore_properties_file(&node.old).map_err(migration_error)?;
    }
    Ok(())
}

/// Gives the new files in the directories of the nodes with these properties files to each directory's owner.
pub fn restore(files: &[PathBuf]) -> StepResult {
    for file in files {
        restore_directories(&KafkaNode::read(&RealDisk, file).map_err(migration_error)?)?;
    }
    Ok(())
}

/// Gives a trial's copies of properties files and directories the owner and mode of their originals.
pub fn restore_for_trial(files: &[PathBuf], copies: &[PathBuf]) -> StepResult {
    let dirs = crate::trial_dirs(files).map_err(migration_error)?;
    let originals = dirs.iter().map(|dir| dir.with_extension(""));
    let all = files.iter().cloned().zip(copies).chain(originals.zip(&dirs));
    let mut results = all.map(|(original, copy)| copy_ownership(&original, copy));
    results.try_for_each(|results| results.map_err(migration_error))
}

/// Gives the new properties file the owner and mode of the old one, because it holds the same secrets.
pub fn restore_properties_file(node: &KafkaNode) -> io::Result<()> {
    let new = node.new_file();
    // The file may have been removed if Kastle has already run.
    if new.exists() { copy_ownership(&node.file, &new) } else { Ok(()) }
}

/// Gives `copy` the owner and mode of `original`.
pub fn copy_ownership(original: &Path, copy: &Path) -> io::Result<()> {
    let (original, current) = (fs::metadata(original)?, fs::metadata(copy)?);
    let user = rustix::process::geteuid();
    // Only root can give files away, or change those of others.
    if user.is_root() && current.uid() != original.uid() {
        chown(copy, Some(original.uid()), Some(original.gid()))?;
    }
    if user.is_root() || user.as_raw() == current.uid() {
        fs::set_permissions(copy, original.permissions())?;
    }
    Ok(())
}

fn restore_directories(node: &KafkaNode) -> StepResult {
    node.all_dirs().iter().try_for_each(|dir| restore_directory(dir))
}

/// Gives the new files in a directory to its owner.
pub fn restore_directory(dir: &Path) -> StepResult {
    if !rustix::process::geteuid().is_root() || !dir.exists() {
        return Ok(());
    }
    let result = broker_user(dir).and_then(|(user, group)| {
        let mut foreign = Vec::new();
        if user != ROOT {
            find_foreign_owned(dir, user, DEPTH, &mut foreign)?;
        }
        foreign.iter().try_for_each(|path| lchown(path, Some(user), Some(group)))
    });
    result.map_err(|error| migration_error(format!("{}: {error}", dir.display())))
}

/// Returns the user and group that run the broker: the owner of `dir`, or of its entries if it is a mount point that
/// belongs to root.
fn broker_user(dir: &Path) -> io::Result<(u32, u32)> {
    let own = fs::metadata(dir)?;
    let entries = fs::read_dir(dir)?.filter_map(|entry| entry.ok()?.metadata().ok());
    let owner = std::iter::once(own.clone()).chain(entries).find(|it| it.uid() != ROOT).unwrap_or(own);
    Ok((owner.uid(), owner.gid()))
}

/// Collects the paths under `dir` that do not belong to `owner`.
fn find_foreign_owned(dir: &Path, owner: u32, depth: usize, found: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let metadata = match fs::metadata(&path) {
            Ok(metadata) => metadata,
            // Retention on a running node may delete files at any time.
            Err(error) if error.kind() == io::ErrorKind::NotFound || path.is_symlink() => continue,
            Err(error) => return Err(error),
        };
        let is_foreign = metadata.uid() != owner;
        // The broker's user can create a link to any file, and a trial shares segments with Kafka.
        let is_elsewhere = path.is_symlink() || (metadata.is_file() && metadata.nlink() > 1);
        if is_foreign && (is_elsewhere || path.ends_with("lost+found")) {
            continue;
        }
        if metadata.is_dir() && depth > 1 {
            find_foreign_owned(&path, owner, depth - 1, found)?;
        }
        if is_foreign {
            found.push(path);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::MetadataExt;

    use super::{DEPTH, find_foreign_owned};

    #[test]
    fn foreign_owned_files_are_found_down_to_partition_files() {
        let home = tempfile::tempdir().expect("a directory");
        fs::create_dir_all(home.path().join("t-0")).expect("a directory");
        for name in ["meta.properties", "t-0/partition.metadata"] {
            fs::write(home.path().join(name), "").expect("a file");
        }
        fs::create_dir(home.path().join("lost+found")).expect("a directory");
        for (target, name) in [("t-0", "linked-0"), ("nowhere", "dangling-0")] {
            std::os::unix::fs::symlink(target, home.path().join(name)).expect("a link");
        }
        let own = fs::metadata(home.path()).expect("the directory exists").uid();
        let found = |owner: u32| {
            let mut found = Vec::new();
            find_foreign_owned(home.path(), owner, DEPTH, &mut found).expect("readable");
            found.len()
        };
        assert_eq!((found(own), found(own + 1)), (0, 3));
    }
}
