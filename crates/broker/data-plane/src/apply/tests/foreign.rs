//! Tests of directories that only have the name of a log.

use std::path::Path;

use disk::{Disk, write_atomically};

use crate::tests::{Harness, TOPIC, disk, partition, run, topic};

#[test]
fn other_data_in_a_log_directory_is_neither_renamed_nor_erased() {
    run(async {
        let disk = disk();
        let files = [
            "/a/t-0.do-not-delete/00000000000000000000.log",
            "/a/kafka-1/meta.properties",
            "/a/t-1/folder/object",
            "/b/t-1/folder/object",
        ];
        for file in files.map(Path::new) {
            disk.create_dir_all(file.parent().expect("a directory")).expect("no fault");
            write_atomically(&disk, file, b"data").expect("no fault");
        }
        let mut harness = Harness::open(&disk, true).await;
        harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1], 1)]).await;
        harness.apply_records(vec![partition(TOPIC, 1, &[1], 1)]).await;
        assert_eq!(harness.roles(), ["t-0 leads 0", "t-1 waits without a log"]);
        for file in files {
            assert!(disk.exists(Path::new(file)).expect("no fault"), "{file}");
        }
    });
}
