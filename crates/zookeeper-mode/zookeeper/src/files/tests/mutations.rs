//! Mutation tests of a snapshot and a transaction log that ZooKeeper 3.8.4 wrote.

use needs::mutation::check;

use super::{describe, header, read};
use crate::files::log::TxnLogReader;
use crate::files::replay::TxnReplay;
use crate::files::snapshot;
use crate::jute::{JuteReader, JuteWriter};
use crate::scope::ChrootScope;

const SNAPSHOT: &[u8] = include_bytes!("../../../tests/fixtures/zookeeper-3.8.4/snapshot.4");
const LOG: &[u8] = include_bytes!("../../../tests/fixtures/zookeeper-3.8.4/log.1");

#[test]
fn the_files_of_a_real_server_are_read() {
    let files = [("snapshot.4", &JuteWriter(SNAPSHOT.to_vec())), ("log.1", &JuteWriter(LOG.to_vec()))];
    let znodes = describe(&read(&files, "").expect("valid files"));
    assert_eq!(znodes, ["/admin=@0", "/config=@0", "/config/a=3@2"]);
}

#[test]
fn mutated_snapshots_are_read_or_rejected() {
    let end = SNAPSHOT.windows(5).position(|it| it == b"\0\0\0\x01/").expect("the end of the znodes") + 5;
    for chroot in ["", "/config"] {
        check("snapshot.4", &SNAPSHOT[..end], 5_000, move |bytes| {
            let (body, mut replay) =
                (JuteWriter(bytes.to_vec()), TxnReplay::new(ChrootScope::new(chroot), 4));
            let sum = body.sum();
            snapshot::read(body.long(sum).0.as_slice(), |path, znode| replay.put(path, znode)).is_ok()
        });
    }
}

#[test]
fn mutated_transaction_logs_are_read_or_rejected() {
    let mut jute = JuteReader::new(&LOG[16..]);
    let next = || Some((jute.long().ok()?, jute.bytes().ok()?, jute.byte().ok()?).1);
    let transactions: Vec<_> = std::iter::from_fn(next).take_while(|it| !it.is_empty()).collect();
    assert_eq!(transactions.len(), 11);
    check("log.1", &encode(&transactions), 2_000, replays);
    for (index, transaction) in transactions.iter().enumerate() {
        let original = transactions.clone();
        check(&format!("transaction {index}"), transaction, 500, move |bytes| {
            let mut transactions = original.clone();
            transactions[index] = bytes.to_vec();
            replays(&encode(&transactions))
        });
    }
}

/// Encodes a log with valid checksums.
fn encode(transactions: &[Vec<u8>]) -> Vec<u8> {
    let add = |log: JuteWriter, it: &Vec<u8>| log.long(JuteWriter(it.clone()).sum()).bytes(it).byte(b'B');
    transactions.iter().fold(header(b"ZKLG"), add).0
}

fn replays(log: &[u8]) -> bool {
    let Ok(mut log) = TxnLogReader::open(log) else { return false };
    let mut replay = TxnReplay::new(ChrootScope::new(""), 0);
    std::iter::from_fn(|| log.next().transpose()).all(|it| it.is_ok_and(|it| replay.apply(it).is_ok()))
}
