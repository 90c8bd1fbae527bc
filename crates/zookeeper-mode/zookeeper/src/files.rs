//! Reads the data directory of a stopped ZooKeeper server: the newest complete snapshot, then the transaction
//! logs.
//!
//! A snapshot is fuzzy: it is written while transactions continue, and contains some of them. Replaying the
//! logs from the snapshot's zxid corrects that, because transactions are idempotent. So a snapshot is
//! unusable without its logs, or with a gap in them.

mod checksum;
mod log;
mod replay;
mod snappy;
mod snapshot;

use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

use config_types::Properties;
use flate2::read::GzDecoder;

use self::log::TxnLogReader;
use self::replay::{TxnReplay, ZxidGap};
use self::snappy::SnappyReader;
use crate::jute::{JuteReader, invalid};
use crate::scope::ChrootScope;
use crate::tree::ZnodeTree;

/// An error in reading a data directory.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    #[error("cannot read {}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error(
        "{} contains no ZooKeeper data; pass zoo.cfg or its `dataDir`",
        path.display()
    )]
    NoData { path: PathBuf },
    #[error(
        "{} has a snapshot but no transaction logs, and a snapshot alone is incomplete; if zoo.cfg sets \
         `dataLogDir`, pass zoo.cfg instead of the directory",
        path.display()
    )]
    NoLogs { path: PathBuf },
    #[error(
        "the transactions between {after:x} and {before:x} are missing in {}; use the data of another \
         server of the ensemble", path.display()
    )]
    MissingTransactions { path: PathBuf, after: i64, before: i64 },
    #[error("{} is corrupt: {reason}; use the data of another server of the ensemble", path.display())]
    Corrupt { path: PathBuf, reason: String },
}

/// Reads every znode of the cluster below `chroot` from the files of a stopped server.
///
/// `dir` is its `dataDir` or its `zoo.cfg`. In an ensemble, use the server that was stopped last.
pub fn read_data_dir(dir: &Path, chroot: &str) -> Result<ZnodeTree, DataDirError> {
    let (data, logs) = directories(dir)?;
    let snapshots = list_by_zxid(&data, "snapshot.")?;
    let log_files = list_by_zxid(&logs, "log.")?;
    match (snapshots.is_empty(), log_files.is_empty()) {
        (true, true) => return Err(DataDirError::NoData { path: dir.to_owned() }),
        (false, true) => return Err(DataDirError::NoLogs { path: logs }),
        _ => {}
    }
    let scope = ChrootScope::new(chroot);
    let mut replay = load_newest_snapshot(&snapshots, &scope)?;
    // Start with the log that contains the snapshot's zxid.
    let first = log_files.iter().rposition(|&(zxid, _)| zxid <= replay.zxid()).unwrap_or(0);
    for (_, path) in &log_files[first..] {
        replay_log(path, &mut replay)?;
    }
    Ok(replay.into_tree())
}

/// Returns the snapshot directory and the log directory.
fn directories(dir: &Path) -> Result<(PathBuf, PathBuf), DataDirError> {
    let inner = |path: PathBuf| {
        let version = path.join("version-2");
        if version.is_dir() { version } else { path }
    };
    if !dir.is_file() {
        return Ok((inner(dir.to_owned()), inner(dir.to_owned())));
    }
    let content = fs::read(dir).map_err(io_error(dir))?;
    let properties = Properties::parse(&dir.display().to_string(), &content)
        .map_err(|error| io_error(dir)(invalid(error.to_string())))?;
    let value = |key: &str| {
        let entry = properties.get(key)?;
        // A relative path depends on the server's working directory. The directory of zoo.cfg is the best
        // guess.
        Some(dir.parent().unwrap_or(Path::new(".")).join(entry.value.trim()))
    };
    let data = value("dataDir").ok_or_else(|| DataDirError::NoData { path: dir.to_owned() })?;
    let logs = value("dataLogDir").unwrap_or_else(|| data.clone());
    Ok((inner(data), inner(logs)))
}

/// Lists the files named `prefix` plus a hexadecimal zxid, sorted by zxid.
fn list_by_zxid(dir: &Path, prefix: &str) -> Result<Vec<(i64, PathBuf)>, DataDirError> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir).map_err(io_error(dir))? {
        let path = entry.map_err(io_error(dir))?.path();
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let number = name.strip_prefix(prefix).and_then(|rest| rest.split('.').next());
        if let Some(zxid) = number.and_then(|digits| i64::from_str_radix(digits, 16).ok()) {
            files.push((zxid, path));
        }
    }
    files.sort();
    Ok(files)
}

/// Loads the newest complete snapshot. Like ZooKeeper, it skips one that a killed server left unfinished.
/// Without any snapshot, the replay starts from an empty tree.
fn load_newest_snapshot(
    snapshots: &[(i64, PathBuf)],
    scope: &ChrootScope,
) -> Result<TxnReplay, DataDirError> {
    let mut corruption = None;
    for (zxid, path) in snapshots.iter().rev() {
        let mut replay = TxnReplay::new(scope.clone(), *zxid);
        let input = open(path).map_err(io_error(path))?;
        match decompress(path, input).and_then(|it| snapshot::read(it, |path, znode| replay.put(path, znode)))
        {
            Ok(()) => return Ok(replay),
            Err(error) => corruption = corruption.or(Some((path.clone(), error.to_string()))),
        }
    }
    match corruption {
        None => Ok(TxnReplay::new(scope.clone(), 0)),
        Some((path, reason)) => Err(DataDirError::Corrupt { path, reason }),
    }
}

fn replay_log(path: &Path, replay: &mut TxnReplay) -> Result<(), DataDirError> {
    let corrupt =
        |error: io::Error| DataDirError::Corrupt { path: path.to_owned(), reason: error.to_string() };
    let mut log = TxnLogReader::open(open(path).map_err(io_error(path))?).map_err(corrupt)?;
    while let Some(transaction) = log.next().map_err(corrupt)? {
        replay.apply(transaction).map_err(|ZxidGap { after, before }| DataDirError::MissingTransactions {
            path: path.parent().unwrap_or(path).to_owned(),
            after,
            before,
        })?;
    }
    Ok(())
}

fn open(path: &Path) -> io::Result<BufReader<File>> {
    Ok(BufReader::with_capacity(1 << 16, File::open(path)?))
}

/// Decompresses a snapshot according to its name (`zookeeper.snapshot.compression.method`).
fn decompress(path: &Path, file: BufReader<File>) -> io::Result<Box<dyn Read>> {
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("gz") => Ok(Box::new(BufReader::new(GzDecoder::new(file)))),
        Some("snappy") => Ok(Box::new(SnappyReader::open(file)?)),
        _ => Ok(Box::new(file)),
    }
}

fn io_error(path: &Path) -> impl Fn(io::Error) -> DataDirError {
    move |source| DataDirError::Io { path: path.to_owned(), source }
}

/// Validates the 16-byte header of a snapshot or log.
fn check_header(jute: &mut JuteReader<impl Read>, magic: i32) -> io::Result<()> {
    let (actual, version) = (jute.int()?, jute.int()?);
    jute.long()?;
    match (actual == magic, version) {
        (true, 2) => Ok(()),
        (true, version) => {
            Err(invalid(format!("its format version is {version}, but only version 2 is supported")))
        }
        (false, _) => Err(invalid("its magic number is wrong")),
    }
}

#[cfg(test)]
mod tests;
