//! Tests that read data directories built byte by byte in ZooKeeper's format.

use std::fs;
use std::path::Path;

use adler2::Adler32;

use super::{DataDirError, read_data_dir};
use crate::jute::JuteWriter;
use crate::tree::{Znode, ZnodeTree};

mod mutations;

impl JuteWriter {
    fn acls(self) -> Self {
        self.int(1).int(31).text("world").text("anyone")
    }

    fn sum(&self) -> i64 {
        let mut sum = Adler32::new();
        sum.write_slice(&self.0);
        i64::from(sum.checksum())
    }
}

fn header(magic: &[u8; 4]) -> JuteWriter {
    JuteWriter(magic.to_vec()).int(2).long(0)
}

/// Encodes a snapshot of znodes, each given as path, data and version.
fn snapshot(znodes: &[(&str, &str, i32)]) -> JuteWriter {
    let mut bytes = header(b"ZKSN").int(1).long(5).int(4000).int(1).long(1).acls();
    for (path, data, version) in [("", "", 0)].iter().chain(znodes) {
        let stat = JuteWriter::default().long(1).long(2).long(3).long(4).int(*version).int(0).int(0);
        bytes = bytes.text(path).text(data).long(1).append(&stat).long(0).long(9);
    }
    bytes = bytes.text("/");
    let sum = bytes.sum();
    bytes.long(sum).text("/").long(0).int(2).long(0)
}

fn create(path: &str, data: &str, is_ephemeral: bool) -> (i32, JuteWriter) {
    (1, JuteWriter::default().text(path).text(data).acls().byte(u8::from(is_ephemeral)).int(1))
}

fn set(path: &str, data: &str, version: i32) -> (i32, JuteWriter) {
    (5, JuteWriter::default().text(path).text(data).int(version))
}

fn delete(path: &str) -> (i32, JuteWriter) {
    (2, JuteWriter::default().text(path))
}

fn multi(parts: Vec<(i32, JuteWriter)>) -> (i32, JuteWriter) {
    let count = JuteWriter::default().int(parts.len() as i32);
    let add = |bytes: JuteWriter, (kind, body): (i32, JuteWriter)| bytes.int(kind).bytes(&body.0);
    (14, parts.into_iter().fold(count, add))
}

/// Encodes a log that starts at `zxid` and ends with zero padding. All transactions belong to session 5.
fn log(zxid: i64, transactions: Vec<(i32, JuteWriter)>) -> JuteWriter {
    let mut bytes = header(b"ZKLG");
    for (zxid, (kind, body)) in (zxid..).zip(transactions) {
        let entry = JuteWriter::default().long(5).int(0).long(zxid).long(1000 + zxid).int(kind).append(&body);
        bytes = bytes.long(entry.sum()).bytes(&entry.0);
        bytes.0.push(b'B');
    }
    bytes.0.extend([0; 64]);
    bytes
}

fn read(files: &[(&str, &JuteWriter)], chroot: &str) -> Result<ZnodeTree, DataDirError> {
    let dir = tempfile::tempdir().expect("a directory");
    let inner = dir.path().join("version-2");
    fs::create_dir(&inner).expect("a directory");
    for (name, bytes) in files {
        fs::write(inner.join(name), &bytes.0).expect("a file");
    }
    read_data_dir(dir.path(), chroot)
}

/// Formats each znode as `PATH=DATA@VERSION`.
fn describe(tree: &ZnodeTree) -> Vec<String> {
    let line = |(path, znode): (&str, &Znode)| {
        format!("{path}={}@{}", String::from_utf8_lossy(&znode.data), znode.version)
    };
    tree.iter().map(line).collect()
}

fn check(files: &[(&str, &JuteWriter)], chroot: &str, expected: &[&str]) {
    assert_eq!(describe(&read(files, chroot).expect("whole")), expected);
}

/// Transactions from zxid 2 on; the tests take a snapshot at zxid 3.
fn changes() -> Vec<(i32, JuteWriter)> {
    vec![
        create("/config", "", false),
        create("/config/a", "1", false),
        (-10, JuteWriter::default().int(4000)),
        set("/config/a", "2", 1),
        create("/config/b", "x", false),
        multi(vec![delete("/config/b"), set("/config/a", "3", 2)]),
        multi(vec![(-1, JuteWriter::default().int(0)), (-1, JuteWriter::default().int(-101))]),
        create("/controller", "me", true),
        create("/other", "", false),
    ]
}

#[test]
fn logs_are_replayed_over_the_newest_snapshot() {
    let log = log(2, changes());
    let snapshot_3 = snapshot(&[("/config", "", 0), ("/config/a", "1", 0)]);
    let expected = ["/config=@0", "/config/a=3@2", "/controller=me@0", "/other=@0"];
    check(&[("log.2", &log), ("snapshot.3", &snapshot_3)], "", &expected);
    // A fuzzy snapshot, which already reflects some later updates and deletes, gives the same result.
    let fuzzy = snapshot(&[("/config", "", 0), ("/config/a", "3", 2), ("/controller", "me", 0)]);
    check(&[("log.2", &log), ("snapshot.3", &fuzzy)], "/", &expected);
}

#[test]
fn ephemeral_znodes_are_deleted_with_their_session() {
    let changes = vec![
        create("/controller", "me", true),
        create("/config", "", false),
        (-11, JuteWriter::default()),
        create("/brokers", "", false),
    ];
    check(&[("log.1", &log(1, changes))], "", &["/brokers=@0", "/config=@0"]);
}

#[test]
fn only_znodes_below_the_chroot_are_read() {
    let changes = vec![
        create("/kafka", "", false),
        create("/kafka/cluster", "", false),
        create("/cluster", "", false),
        create("/kafka/cluster/id", "x", false),
    ];
    check(&[("log.1", &log(1, changes))], "/kafka", &["/cluster=@0", "/cluster/id=x@0"]);
}

#[test]
fn a_snapshot_without_its_logs_is_rejected() {
    let snapshot = snapshot(&[("/config", "", 0)]);
    assert!(matches!(read(&[("snapshot.3", &snapshot)], ""), Err(DataDirError::NoLogs { .. })));
    let later = log(9, changes());
    let gap = read(&[("snapshot.3", &snapshot), ("log.9", &later)], "");
    assert!(matches!(gap, Err(DataDirError::MissingTransactions { after: 3, before: 9, .. })), "{gap:?}");
    assert!(matches!(read(&[], ""), Err(DataDirError::NoData { .. })));
}

#[test]
fn an_incomplete_snapshot_falls_back_to_the_previous_one() {
    let mut truncated = snapshot(&[("/config", "", 0), ("/config/a", "9", 9)]);
    let complete = snapshot(&[("/config", "", 0)]);
    let log =
        log(1, vec![create("/config", "", false), create("/config/a", "1", false), set("/config/a", "2", 1)]);
    truncated.0.truncate(truncated.0.len() / 2);
    check(
        &[("snapshot.1", &complete), ("snapshot.3", &truncated), ("log.1", &log)],
        "",
        &["/config=@0", "/config/a=2@1"],
    );
    let only = read(&[("snapshot.3", &truncated), ("log.1", &log)], "");
    assert!(matches!(only, Err(DataDirError::Corrupt { .. })), "{only:?}");
}

#[test]
fn a_truncated_log_ends_early_and_a_flipped_bit_is_corruption() {
    let complete = log(1, vec![create("/config", "", false), create("/config/a", "1", false)]);
    let end = complete.0.len() - 64;
    for length in 16..end {
        let truncated = JuteWriter(complete.0[..length].to_vec());
        let tree = read(&[("log.1", &truncated)], "").expect("an incomplete last transaction is ignored");
        assert!(tree.len() < 2, "{length}");
        let filled = JuteWriter([&complete.0[..length], &vec![0; complete.0.len() - length]].concat());
        assert!(
            read(&[("log.1", &filled)], "").expect("so is one that ends in the padding").len() < 2,
            "{length}"
        );
    }
    for (at, bit) in (16..end).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
        let mut changed = complete.clone();
        changed.0[at] ^= 1 << bit;
        assert!(matches!(read(&[("log.1", &changed)], ""), Err(DataDirError::Corrupt { .. })), "{at} {bit}");
    }
}

#[test]
fn an_overwritten_entry_is_not_the_end_of_the_log() {
    for byte in [0, 1, 0xff] {
        let mut log = log(1, changes());
        log.0[16..40].fill(byte);
        assert!(matches!(read(&[("log.1", &log)], ""), Err(DataDirError::Corrupt { .. })), "{byte}");
    }
}

/// ZooKeeper 3.8.4 wrote them. The znode spans three snappy blocks.
#[test]
fn compressed_snapshots_are_read_and_unfinished_ones_are_skipped() {
    let (earlier, log) = (snapshot(&[("/admin", "", 0)]), log(4, Vec::new()));
    for name in ["snapshot.2.snappy", "snapshot.2.gz"] {
        let bytes = fs::read(Path::new("tests/fixtures/zookeeper-3.8.4").join(name)).expect("a fixture");
        let whole = format!("/config={}@0", "kastle".repeat(12_000));
        for (length, expected) in
            [(bytes.len(), whole.as_str()), (bytes.len() / 2, "/admin=@0"), (0, "/admin=@0")]
        {
            let file = JuteWriter(bytes[..length].to_vec());
            check(&[("snapshot.1", &earlier), (name, &file), ("log.4", &log)], "", &[expected]);
        }
    }
}

#[test]
fn a_snappy_block_that_declares_gigabytes_is_rejected() {
    let file = JuteWriter(b"\x82SNAPPY\0".to_vec()).int(1).int(1).bytes(&[0xff, 0xff, 0xff, 0xff, 0x0f]);
    let error =
        read(&[("snapshot.1.snappy", &file), ("log.1", &log(1, Vec::new()))], "").expect_err("too large");
    assert!(error.to_string().contains("larger than 1 MiB"), "{error}");
}

#[test]
fn zoo_cfg_locates_both_directories() {
    let dir = tempfile::tempdir().expect("a directory");
    for (subdir, name, bytes) in [
        ("data", "snapshot.1", snapshot(&[("/config", "", 0)])),
        ("logs", "log.1", log(1, vec![create("/config", "", false), set("/config", "2", 1)])),
    ] {
        let inner = dir.path().join(subdir).join("version-2");
        fs::create_dir_all(&inner).expect("a directory");
        fs::write(inner.join(name), bytes.0).expect("a file");
    }
    let config = dir.path().join("zoo.cfg");
    let absolute = dir.path().join("logs");
    fs::write(&config, format!("tickTime=2000\r\ndataDir = data\r\ndataLogDir={}\r\n", absolute.display()))
        .expect("a file");
    assert_eq!(describe(&read_data_dir(&config, "").expect("whole")), ["/config=2@1"]);
    let data = read_data_dir(Path::new(&dir.path().join("data")), "");
    assert!(matches!(data, Err(DataDirError::NoLogs { .. })), "{data:?}");
}
