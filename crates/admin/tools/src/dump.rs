//! `kastle log dump FILE...`: prints the contents of the files in a data directory.
//!
//! Segments and snapshots are streamed batch by batch, so memory use is bounded by the largest batch. A corrupt file is
//! printed as far as its batches can be found, and the first corruption is reported with its position. Secrets are hidden
//! unless `--show-secrets` is set.

mod batches;
mod indexes;
mod metadata;
mod small_files;

use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use model::escape_controls;

use crate::failure::{CommandResult, Failure};

#[derive(Args)]
pub struct Arguments {
    /// Segment, index, snapshot or checkpoint files.
    #[arg(required = true)]
    files: Vec<PathBuf>,
    /// Show batch headers only, without records.
    #[arg(long)]
    batches_only: bool,
    /// Show passwords and SCRAM credentials in metadata records.
    #[arg(long)]
    show_secrets: bool,
    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,
}

/// The type of a file, derived from its name and directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FileKind {
    /// Batches of client records.
    Records,
    /// Batches of cluster metadata.
    Metadata,
    OffsetIndex,
    TimeIndex,
    ProducerSnapshot,
    /// Lines of text, printed unchanged.
    Text,
}

impl FileKind {
    fn from_path(path: &Path) -> Option<Self> {
        let name = path.file_name()?.to_str()?;
        // Resolve a relative path, because the parent directory's name identifies a metadata segment.
        let full = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        let dir = full.parent().and_then(Path::file_name).and_then(|dir| dir.to_str()).unwrap_or_default();
        let is_metadata = dir.starts_with("__cluster_metadata-");
        let name = name.trim_end_matches(".deleted").trim_end_matches(".cleaned").trim_end_matches(".swap");
        Some(match name {
            "meta.properties" | "partition.metadata" | "quorum-state" | "leader-epoch-checkpoint" => {
                Self::Text
            }
            _ if name.ends_with("-checkpoint") => Self::Text,
            _ if name.ends_with(".checkpoint") || name.ends_with(".checkpoint.part") => Self::Metadata,
            _ if [".log", ".set-aside", ".segment"].iter().any(|suffix| name.ends_with(suffix)) => {
                if is_metadata {
                    Self::Metadata
                } else {
                    Self::Records
                }
            }
            _ if name.ends_with(".index") => Self::OffsetIndex,
            _ if name.ends_with(".timeindex") => Self::TimeIndex,
            _ if name.ends_with(".snapshot") => Self::ProducerSnapshot,
            _ => return None,
        })
    }
}

/// The output and its options.
struct DumpWriter<W> {
    writer: W,
    json: bool,
    with_records: bool,
    show_secrets: bool,
}

/// The reason why a dump ended early.
enum DumpError {
    /// The file is corrupt or of an unknown type.
    Corrupt(String),
    /// Reading the file or writing the output failed.
    Io(io::Error),
}

impl From<io::Error> for DumpError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl<W: Write> DumpWriter<W> {
    /// Prints one item, as text or as JSON.
    fn item(&mut self, indent: usize, text: &str, object: &serde_json::Value) -> Result<(), DumpError> {
        if self.json {
            writeln!(self.writer, "{}", escape_controls(&object.to_string()))?;
        } else {
            writeln!(self.writer, "{:indent$}{}", "", escape_controls(text))?;
        }
        Ok(())
    }
}

pub fn run(arguments: &Arguments) -> CommandResult {
    let stdout = io::stdout().lock();
    let mut out = DumpWriter {
        writer: BufWriter::new(stdout),
        json: arguments.json,
        with_records: !arguments.batches_only,
        show_secrets: arguments.show_secrets,
    };
    let mut failures = Vec::new();
    for file in &arguments.files {
        let outcome = dump(file, &mut out).and_then(|()| out.writer.flush().map_err(DumpError::Io));
        match outcome {
            Ok(()) => {}
            Err(DumpError::Io(error)) if error.kind() == io::ErrorKind::BrokenPipe => {
                return Err(Failure::rejected(""));
            }
            Err(DumpError::Io(error)) => {
                failures.push(format!("{}: {error}; check that the file is readable", file.display()))
            }
            Err(DumpError::Corrupt(reason)) => {
                failures.push(format!("{}: {reason}; the readable contents were printed", file.display()));
            }
        }
    }
    out.writer.flush().ok();
    if failures.is_empty() {
        return Ok(());
    }
    Err(Failure::rejected(format!("cannot dump {}", failures.join("\ncannot dump "))))
}

fn dump<W: Write>(path: &Path, out: &mut DumpWriter<W>) -> Result<(), DumpError> {
    let kind = FileKind::from_path(path).ok_or_else(|| {
        DumpError::Corrupt(
            "unrecognized file name (expected *.log, *.index, *.timeindex, *.checkpoint, ...)".to_owned(),
        )
    })?;
    if !out.json {
        writeln!(out.writer, "{}", path.display())?;
    }
    match kind {
        FileKind::Records => batches::dump(path, false, out),
        FileKind::Metadata => batches::dump(path, true, out),
        FileKind::OffsetIndex => indexes::dump_offset_index(path, out),
        FileKind::TimeIndex => indexes::dump_time_index(path, out),
        FileKind::ProducerSnapshot => small_files::dump_producer_snapshot(path, out),
        FileKind::Text => small_files::text(path, out),
    }
}

#[cfg(test)]
mod tests;
