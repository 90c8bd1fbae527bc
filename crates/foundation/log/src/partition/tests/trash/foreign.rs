//! Tests that the trash neither lists nor erases data that no log wrote.

use std::path::Path;

use disk::{Disk, MemDisk, write_atomically};
use removal::Proposal;

use super::open_trash;
use crate::dirs::log_dir::{DirName, is_foreign};

const SEGMENT: &str = "00000000000000000000.log";

fn write(disk: &MemDisk, dir: &str, name: &str) {
    disk.create_dir_all(Path::new(dir)).expect("no fault");
    write_atomically(disk, &Path::new(dir).join(name), b"").expect("no fault");
}

#[test]
fn a_purge_erases_only_the_files_of_logs() {
    let disk = MemDisk::new();
    write(&disk, "/data/kafka-1.old-stray/t-0", SEGMENT);
    write(&disk, "/data/t-0.old-stray", SEGMENT);
    write(&disk, "/data/t-0.old-stray", "backup.tar");
    write(&disk, "/data/t-0.old-stray/copy", SEGMENT);
    let trash = open_trash(&disk);
    let permit = Proposal::Eviction { is_held: false, shortage_bytes: 1 }.permit();
    assert_eq!(trash.erase(|_| permit).len(), 1);
    let dirs = disk.list(Path::new("/data")).expect("no fault");
    assert_eq!(
        (dirs[0].name.as_str(), DirName::parse(&dirs[1].name)),
        ("kafka-1.old-stray", DirName::Delete)
    );
    let rest = Path::new("/data").join(&dirs[1].name);
    trash.remove_obsolete(&rest).expect("no fault");
    assert!(!disk.exists(&rest.join(SEGMENT)).expect("no fault"));
    assert_eq!(disk.files().len(), 3);
}

#[test]
fn a_log_may_have_subdirectories_and_other_files() {
    let disk = MemDisk::new();
    write(&disk, "/data/t-0/lost+found", "1");
    write(&disk, "/data/t-0", ".DS_Store");
    assert!(!is_foreign(&disk, Path::new("/data/t-0")));
    write(&disk, "/data/t-0", "meta.properties");
    assert!(is_foreign(&disk, Path::new("/data/t-0")));
    write(&disk, "/data/t-0", SEGMENT);
    assert!(!is_foreign(&disk, Path::new("/data/t-0")));
}
